"""The directory of a user's own machine opens whole, even without a description of its classes, and keeps its level."""

import subprocess
import sys

import pytest
from exchange_under_test import ENVIRONMENT, TIMEOUT_S
from stored_answers import unpack
from stored_machines import Ledger, running

from git_history import PREVIOUS, RELEASES, program_at
from matchengine.cluster.processes import free_addresses
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL, Levels

pytestmark = pytest.mark.ci

#: Adds a key, takes a snapshot if it is the first, adds the key again, and prints all keys.
PROGRAM = """
import asyncio, sys
import msgspec
from matchengine import Machine, Node, NodeConfig

address, key, change = sys.argv[1:]
added = [("ttl", int, 0)] if change == "default" else [("ttl", int)] if change == "required" else []
Put = msgspec.defstruct("Put", [("key", str), *added])

class Keys(Machine[Put, list[str]]):
    keys: list[str] = []

    def execute(self, command):
        self.keys.append(command.key)
        return self.keys

async def main():
    async with Node(NodeConfig("a", address, "data", bootstrap=True), Keys()) as node, node.client() as client:
        if len(await client.apply(Put(key))) == 1:
            await node.snapshot()
        print(*await client.apply(Put(key)), sep="")

asyncio.run(main())
"""


@pytest.mark.parametrize("release", ["0.2.0", "0.3.0"])
def test_a_directory_of_a_release_opens_and_is_protected_from_then_on(release, tmp_path, tmp_path_factory):
    (address,) = free_addresses(1)

    def run(key, change, **environment):
        command, place = [sys.executable, "-c", PROGRAM, address, key, change], {"cwd": tmp_path, "timeout": TIMEOUT_S}
        done = subprocess.run(command, **place, env=ENVIRONMENT | environment, capture_output=True, check=False)
        return (done.stderr if done.returncode else done.stdout).decode().strip()

    assert run("a", "", PYTHONPATH=str(program_at(RELEASES[release], tmp_path_factory))) == "aa"
    assert not (tmp_path / "data" / "classes.json").exists()
    assert run("b", "default") == "aabb"
    assert "Put.ttl is now required" in run("c", "required")


class LedgerWithNewLevel(Ledger):
    newest_level = 1


@pytest.mark.anyio
@pytest.mark.parametrize("release", ["0.4.0", PREVIOUS])
async def test_only_the_user_raises_the_level_of_a_stored_machine(release, tmp_path):
    unpack(RELEASES[release], tmp_path)
    async with running(tmp_path / "ledger-matchengine", LedgerWithNewLevel()) as (node, client):
        await client.query(Ledger.contents)
        await node._raft.feature_levels._raise_by_itself()
        upgrade = await node.upgrade()
    assert upgrade.before == Levels(NEWEST_LIBRARY_LEVEL, 0)
    assert upgrade.after == Levels(NEWEST_LIBRARY_LEVEL, 1)
