"""The ``ExchangeClient`` of a release, for nodes that are too old for today's.

As a process, this file makes the calls that arrive on its standard input, one pickle on each line.
"""

import asyncio
import os
import pickle
import subprocess
import sys
from contextlib import asynccontextmanager
from enum import IntEnum

TIMEOUT_S = 120


class ReleasedClient:
    """Has the methods of the client in ``process``; only one may be called at a time."""

    def __init__(self, process):
        self.account = 1
        self._process = process

    def __getattr__(self, method):
        async def call(*arguments, **options):
            # A release may lack the class of today's BUY and SELL.
            arguments = [int(each) if isinstance(each, IntEnum) else each for each in arguments]
            self._process.stdin.write(line_of((self.account, method, arguments, options)))
            line = await self._process.stdout.readline()
            assert line, f"the released client has failed in {method}"
            return value_in(line)

        return call


def line_of(value):
    return pickle.dumps(value).hex().encode() + b"\n"


def value_in(line):
    return pickle.loads(bytes.fromhex(line.decode()))


@asynccontextmanager
async def released_client(sources, addresses, tls):
    """An open client of the release with these ``sources``."""
    environment = {**os.environ, "PYTHONPATH": str(sources)}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    process = await asyncio.create_subprocess_exec(sys.executable, __file__, tls, *addresses, env=environment, **pipes)
    try:
        yield ReleasedClient(process)
    except BaseException:
        if process.returncode is None:
            process.kill()
        raise
    finally:
        process.stdin.close()
        await process.communicate()
    assert process.returncode == 0


async def serve(tls, *addresses):
    # The one place where every release up to 0.11.0 has it.
    from matchengine.client.exchange import ExchangeClient

    options = {"tls": tls} if tls else {}  # 0.1.0 lacks the argument
    async with ExchangeClient(addresses, timeout_s=TIMEOUT_S, **options) as client:
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            client.account, method, arguments, options = value_in(line)
            sys.stdout.buffer.write(line_of(await getattr(client, method)(*arguments, **options)))
            sys.stdout.buffer.flush()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
