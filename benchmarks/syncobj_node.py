"""A node of PySyncObj with a journal: python -m benchmarks.syncobj_node DIRECTORY ADDRESSES NUMBER SETTING SECONDS

PySyncObj has no clients, so node 0 leads, runs the callers, and prints their figures.
"""

import asyncio
import json
import logging
import sys
from functools import partial

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated
from pysyncobj.batteries import ReplDict

from benchmarks.cluster import Plan
from benchmarks.flow import generated_flow
from benchmarks.stores import SYNCOBJ, measure
from matchengine.cli.loop import run

#: These keep the other nodes from standing for election.
_FOLLOWER = {"raftMinTimeout": 60, "raftMaxTimeout": 61, "connectionTimeout": 61}


class Values(ReplDict):
    @replicated
    def read(self, key: str) -> str:
        """``get`` reads the local copy, which may be stale; a read through the log is linearizable."""
        return self.get(key)


async def call(method, *arguments: str):
    """The result of a replicated method, which PySyncObj's thread reports."""
    loop = asyncio.get_running_loop()
    future = loop.create_future()
    method(*arguments, callback=lambda *outcome: loop.call_soon_threadsafe(future.set_result, outcome))
    result, failure = await future
    if failure != FAIL_REASON.SUCCESS:
        raise RuntimeError(f"a call of PySyncObj has failed with reason {failure}")
    return result


def main(directory: str, addresses: str, number: str, setting: str, seconds: str) -> None:
    # Only exceptions are shown: under load, followers log hundreds of lines about entries that they get again.
    logging.getLogger("pysyncobj.syncobj").addFilter(lambda record: record.exc_info)
    others = addresses.split(",")
    own, leads = others.pop(int(number)), number == "0"
    files = {"journalFile": f"{directory}/{number}.journal", "fullDumpFile": f"{directory}/{number}.dump"}
    settings = SyncObjConf(connectionRetryTime=0.1, **files, **SYNCOBJ[setting], **({} if leads else _FOLLOWER))
    values = Values()
    node = SyncObj(own, others, settings, [values])
    if leads:
        plan = Plan(generated_flow(0), seconds=float(seconds))
        print(json.dumps(run(measure(plan, partial(call, values.set), partial(call, values.read)))), flush=True)
    sys.stdin.read()
    node.destroy()


if __name__ == "__main__":
    main(*sys.argv[1:])
