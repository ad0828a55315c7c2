"""Clusters of the previous release, with a user's machine and the store, are upgraded while clients write."""

import asyncio
import json
import os
import subprocess
import sys
from contextlib import AsyncExitStack, suppress
from functools import partial

import grpc
import library_user
import pytest
from deployment import issue_certificates
from library_user import MACHINES, TIMEOUT_S, customer

from async_waiting import until
from git_history import PREVIOUS, RELEASES, ROOT, files_at
from go_programs import build
from matchengine import MatchEngineError, NodeConfig, restore
from matchengine.cluster.processes import free_addresses
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.backup import fetch_backup
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL

NAMES = "abc"
#: Between two writes or attempts, which leaves the machine to the nodes that start.
PAUSE_S = 0.1


async def insist(action, *arguments):
    """Repeat ``action`` until it succeeds; on a busy machine, a node may be starting or an election be under way."""
    what = f"{action.__qualname__}{arguments}"
    await until(partial(action, *arguments), what, pause_s=PAUSE_S, despite=(MatchEngineError, grpc.RpcError))


async def pause(event):
    with suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), PAUSE_S)


class Cluster:
    """What an operator does with one cluster.  Each method may be repeated, and returns whether it has succeeded."""

    def __init__(self, members, tls):
        self.members = members
        self.channels = Channels(tls)
        self.admin = Admin(self.channels)

    async def statuses(self, **options):
        return {name: await self.admin.status(address, **options) for name, address in self.members.items()}

    async def leader(self):
        return next((name for name, status in (await self.statuses()).items() if status.role == "leader"), None)

    async def let_lead(self, name):
        leader = await self.leader()
        if leader not in (None, name):
            await self.admin.transfer_leadership_to(self.members[leader], name, self.members[name])
        return leader == name

    async def agrees(self):
        hashes = {status.state_hash for status in (await self.statuses(state_hash=True)).values()}
        return len(hashes) == 1 and all(hashes)

    async def snapshot(self, name):
        await self.admin.snapshot(self.members[name])
        return True

    async def back_up(self, path):
        with path.open("wb") as file:
            await fetch_backup(self.admin, list(self.members.values()), file)
        return True

    async def is_at_newest_level(self):
        return all(status.active_levels.library == NEWEST_LIBRARY_LEVEL for status in (await self.statuses()).values())


class Writers:
    """Lets all clients write, and checks their results."""

    def __init__(self, *writes):
        self._writes = writes
        self.count = 0

    async def write(self):
        """Returns the keys of each client's result, in their order."""
        self.count += 1
        async with asyncio.timeout(TIMEOUT_S):
            results = [await write(self.count) for write in self._writes]
        assert results == [{"paid": (self.count + 1) // 2 * 0.5, "bills": self.count}] * len(results)
        return [list(result) for result in results]

    async def during(self, step):
        """Write until the coroutine ``step`` has ended, and once more."""
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(step)
            while not task.done():
                await self.write()
                await asyncio.wait([task], timeout=PAUSE_S)
        return await self.write()


async def end(process):
    process.stdin.close()
    assert await asyncio.wait_for(process.wait(), TIMEOUT_S) == 0


async def kill(process):
    with suppress(ProcessLookupError):
        process.kill()
    await process.communicate()


@pytest.mark.nightly
@pytest.mark.parametrize("engine", ["matchengine", "hashicorp"])
async def test_a_rolling_upgrade_keeps_answers_hashes_watches_and_locks(engine, tmp_path, tmp_path_factory, request):
    release = files_at(RELEASES[PREVIOUS], tmp_path_factory, "." if engine == "hashicorp" else "src")
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
        build(release / "build" / "engine", "./cmd/matchengine-hashicorp", module=release / "engines" / "hashicorp")
        release /= "src"
    addresses = iter(free_addresses(len(MACHINES) * len(NAMES)))
    members = {kind: {name: next(addresses) for name in NAMES} for kind in MACHINES}
    certificates = issue_certificates(tmp_path, NAMES)
    clusters = {kind: Cluster(each, certificates / "operator") for kind, each in members.items()}
    stack = AsyncExitStack()

    async def start(sources, role, *arguments):
        command = [sys.executable, library_user.__file__, role, json.dumps(arguments, default=str)]
        environment = {**os.environ, "PYTHONPATH": str(sources)}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*command, cwd=tmp_path, env=environment, **pipes)
        stack.push_async_callback(kill, process)
        return process

    async def in_both(action, *arguments):
        for cluster in clusters.values():
            await insist(action, cluster, *arguments)

    async def write_with_release(number):
        old_client.stdin.write(b"%d\n" % number)
        return json.loads(await old_client.stdout.readline())

    async def replace(name, leader):
        await end(nodes[name])
        nodes[name] = await start(ROOT / "src", "nodes", name, members, engine, certificates / name)
        await in_both(Cluster.let_lead, leader)

    async with stack:
        for cluster in clusters.values():
            stack.push_async_callback(cluster.channels.close)
        nodes = {name: await start(release, "nodes", name, members, engine, certificates / name) for name in NAMES}
        await in_both(Cluster.leader)
        old_client = await start(release, "client", "old", members, certificates / "ALICE")
        async with customer("new", members, certificates / "BOB") as write_with_today:
            writers = Writers(write_with_release, write_with_today)
            await writers.write()
            for kind, cluster in clusters.items():
                await insist(cluster.back_up, tmp_path / f"{kind}.backup")
            # So a starts from a snapshot of the release and the log after it, and b and c from the log alone.
            await in_both(Cluster.snapshot, "a")
            # A new node leads old ones, then an old node leads new ones.
            for name, leader in ("a", "a"), ("b", "c"), ("c", "b"):
                assert await writers.during(replace(name, leader)) == [["paid", "bills"]] * 2
                await in_both(Cluster.agrees)
            await writers.during(in_both(Cluster.is_at_newest_level))
            await in_both(Cluster.snapshot, "a")
            await writers.during(replace("a", "a"))
            await in_both(Cluster.agrees)
        await end(old_client)
        await asyncio.gather(*map(end, nodes.values()))

    restored = {kind: machine() for kind, machine in MACHINES.items()}
    for kind, machine in restored.items():
        restore(tmp_path / f"{kind}.backup", NodeConfig("d", "127.0.0.1:1", tmp_path / kind, engine=engine), machine)
    assert restored["bills"].accounts["old"] == library_user.Account([library_user.Status.PAID], 0.5)
    assert restored["store"].get("old/last").value == "1"
