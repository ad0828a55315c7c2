"""A node in a user's program is a guest there."""

import os
import subprocess
import sys

import pytest

from matchengine.cluster.processes import free_addresses

pytestmark = pytest.mark.ci

PROGRAM = """
import asyncio, ctypes, gc, logging, os, resource, signal, sys

def settings():
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    return {
        "switch interval": sys.getswitchinterval(),
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), gc.callbacks[:]),
        "logging": [
            (each.name, each.level, each.filters[:], each.handlers[:])
            for each in loggers
            if isinstance(each, logging.Logger) and not each.name.startswith("grpc.")
            if each.level or each.filters or any(type(handler) is not logging.NullHandler for handler in each.handlers)
        ],
        "gRPC's log": logging.getLogger("grpc._cython.cygrpc").filters[:],
        "files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "malloc": looked_up[:],
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "environment": dict(os.environ),
    }

async def main():
    before = settings()
    from matchengine import Machine, Node, NodeConfig

    class Echo(Machine[str, str]):
        def execute(self, command):
            return command

    node = Node(NodeConfig("a", sys.argv[1], sys.argv[2], bootstrap=True), Echo())
    if sys.argv[3] == "run":
        running = asyncio.create_task(node.run())
    else:
        await node.start()
    async with node.client() as client:
        assert await client.apply("x") == "x"
    print(*(name for name, value in settings().items() if value != before[name]), sep="\\n")
    print(*(name for name in sys.modules if name.startswith(EXCHANGE)), sep="\\n")
    await node.stop()

EXCHANGE = ("matchengine.exchange", "matchengine.venue", "matchengine.gateways", "matchengine.v1.exchange")
looked_up = []
sys.addaudithook(lambda event, given: event == "ctypes.dlsym" and given[1] == "mallopt" and looked_up.append(given[1]))
resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
asyncio.run(main())
"""


def traces(directory, how):
    """The settings that a node changes in a new process, and the modules of the exchange that it loads."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}
    command = [sys.executable, "-c", PROGRAM, *free_addresses(1), str(directory), how]
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True, timeout=60)
    return set(done.stdout.splitlines()) - {""}


def test_a_started_node_loads_nothing_of_the_exchange_and_changes_nothing_global(tmp_path):
    assert traces(tmp_path, "start") == set()


def test_a_node_that_runs_as_the_process_tunes_it(tmp_path):
    assert traces(tmp_path, "run") >= {"switch interval", "collector", "gRPC's log", "files", "signals"}
