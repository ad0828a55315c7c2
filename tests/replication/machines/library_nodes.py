"""Clusters of the library's own nodes in this process, on loopback ports."""

import asyncio
from contextlib import suppress

from backend_nodes import ALONE, TIMING

from matchengine import Machine, MachineClient, Node, NodeConfig, NotLeaderError, RejectedError, query
from matchengine.cluster.processes import free_addresses
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.backup import fetch_backup
from matchengine.replication.client.nodes.channel_pool import Channels

TIMEOUT_S = 120


class Words(Machine[str, int]):
    """Counts words; rejects the empty one."""

    counts: dict[str, int] = {}

    def execute(self, word: str) -> int:
        if not word:
            raise RejectedError("a word has letters")
        self.counts[word] = self.counts.get(word, 0) + 1
        return self.counts[word]

    @query
    def count(self, word: str) -> int:
        return self.counts[word]


async def served_by(node):
    """The machine of a node, once it has a leader and serves reads."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            with suppress(NotLeaderError):
                await node.read_index()
                return node.machine
            await asyncio.sleep(0.01)


async def stop_without_snapshot(node):
    """Stop a node so that it leaves the log to replay, as a kill does."""

    async def skip():
        pass

    node._raft.group.take_last_snapshot = skip
    await node.stop()


async def back_up(node, path):
    """Do what ``matchengine backup`` does; returns ``path``."""
    channels = Channels()
    try:
        with path.open("wb") as file:
            await fetch_backup(Admin(channels), [node.config.address], file)
    finally:
        await channels.close()
    return path


class Cluster:
    """Nodes by id, which keep their addresses when they start again.  ``certificates`` has a directory for each."""

    def __init__(self, directory, ids, certificates=None):
        self.members = dict(zip(ids, free_addresses(len(ids)), strict=True))
        self.addresses = list(self.members.values())
        self.directory, self.certificates = directory, certificates
        self.nodes = {}
        self.changed = asyncio.Event()

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_error):
        await asyncio.gather(*(node.stop() for node in self.nodes.values()), return_exceptions=True)

    def client(self, name):
        return MachineClient(Words, self.addresses, tls=self.certificates / name, timeout_s=TIMEOUT_S)

    def make(self, name, machine=None, **more):
        more = (more or {"members": self.members}) | {"tls": self.certificates / name if self.certificates else ""}
        timing = TIMING if len(self.members) > 1 else ALONE
        config = NodeConfig(name, self.members[name], str(self.directory / name), timing=timing, **more)
        self.nodes[name] = node = Node(config, Words() if machine is None else machine)
        node.on_leadership(lambda _leading: self.changed.set())
        return node

    async def start(self, *names, machine=Words, **more):
        nodes = [self.make(name, machine(), **more) for name in names or self.members]
        await asyncio.gather(*(node.start() for node in nodes))
        return nodes

    async def stop(self):
        await asyncio.gather(*(node.stop() for node in self.nodes.values()))

    async def leader(self):
        """The node that leads, once one does."""
        async with asyncio.timeout(TIMEOUT_S):
            while not (leading := [node for node in self.nodes.values() if node.is_leader]):
                self.changed.clear()
                await self.changed.wait()
        return leading[0]
