"""Clusters of the library's own nodes in this process, on loopback ports."""

from __future__ import annotations

import asyncio

from matchengine import Machine, Node, NodeConfig, RejectedError, Timing, query
from matchengine.cluster.processes import free_addresses

TIMEOUT_S = 120
#: Quick to elect, and patient enough for a machine that does other things as well.
TIMING = Timing("test", 10, 50, 800, 800, 800, 10)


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


class Cluster:
    """Nodes by id; ``settings`` of each survive, so that one can be started again."""

    def __init__(self, directory, ids):
        self.members = dict(zip(ids, free_addresses(len(ids)), strict=True))
        self.addresses = list(self.members.values())
        self.directory = directory
        self.nodes = {}
        self.changed = asyncio.Event()

    def make(self, name, machine=None, **more):
        more = more or {"members": self.members}
        config = NodeConfig(name, self.members[name], str(self.directory / name), timing=TIMING, **more)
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
