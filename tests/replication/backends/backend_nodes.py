"""Nodes on either backend, in this process and on loopback ports of their own."""

import asyncio
import hashlib
from collections.abc import Iterable, Iterator, Sequence

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.errors import NotLeaderError
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.settings import Timing
from matchengine.replication.raft.types import NO_DEBT, Entry, Role
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.replication.sessions import SessionMachine
from matchengine.service import core_services, exchange_services, serve
from matchengine.venue.exchange_machine import RecordedExchange

TIMEOUT_S = 60
#: Quick to elect, and patient enough for a machine that does other things as well.
TIMING = Timing("test", 10, 50, 800, 800, 800, 10)
#: For voters that must keep their leader, also if the machine stands still for a few seconds.
STEADY = Timing("test", 10, 50, 4000, 4000, 4000, 10)
#: The only voter cannot lose an election.
ALONE = Timing("test", 10, 20, 100, 100, 100, 10)


class Journal:
    """Keeps every command with its index; the answer is how many there are.  ``ballast`` makes its snapshots large."""

    def __init__(self, ballast: bytes = b"") -> None:
        self.entries: list[tuple[int, bytes]] = []
        self.seen: list[Entry] = []
        self.ballast = ballast
        self.restores = 0
        self.poison = b""

    @property
    def commands(self) -> list[bytes]:
        return [command for _, command in self.entries]

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        return [self._apply(entry) for entry in entries]

    def _apply(self, entry: Entry) -> bytes:
        if self.poison and entry.data == self.poison:
            raise ValueError("poison")
        self.seen.append(entry)
        self.entries.append((entry.index, entry.data))
        return b"%d" % len(self.entries)

    def snapshot(self) -> Iterator[bytes]:
        head = b"".join(b"%d %s\n" % (index, command.hex().encode()) for index, command in self.entries) + b"\n"
        ballast = self.ballast
        return iter([head, *(ballast[start : start + 1_000_000] for start in range(0, len(ballast), 1_000_000))])

    def restore(self, chunks: Iterable[bytes]) -> None:
        head, _, self.ballast = b"".join([b"\n", *chunks]).partition(b"\n\n")  # also if there is no entry
        lines = (line.split() for line in head.splitlines()[1:])
        self.entries = [(int(index), bytes.fromhex(command.decode())) for index, command in lines]
        self.restores += 1

    def state_hash(self) -> bytes:
        return hashlib.sha256(b"".join(self.snapshot())).digest()


class Nodes:
    """Starts nodes on ``engine``, and stops what still runs at the end of ``async with``."""

    def __init__(self, directory, engine="matchengine"):
        self.directory = directory
        self.engine = engine
        self.timing = TIMING
        self.running: list[RaftNode] = []

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_error):
        await self.stop()

    def make(self, name="a", *, machine=None, services=core_services, address=None, **more):
        settings = {"timing": self.timing, "engine": self.engine} | more
        config = NodeConfig(name, address or free_addresses(1)[0], self.directory / name, **settings)
        return RaftNode(config, machine if machine is not None else Journal(), [services])

    async def start(self, name="a", **more):
        node = self.make(name, **more)
        self.running.append(node)
        await node.start()
        return node

    async def led(self, name="a", **more):
        """A node that leads a cluster of its own, or the one that it was in alone."""
        node = await self.start(name, bootstrap=True, **more)
        if node.config.engine == "matchengine":
            replica = node.group.backend.replica
            # A write that is pending during these ticks would look like a slow disk.
            core = replica.core
            await until(lambda: core.debt == NO_DEBT and not core.writes.number_of_vote(), pause_s=0.001)
            for _ in range(2 * self.timing.heartbeat_timeout_ms // self.timing.tick_ms):
                if replica.status().role is Role.FOLLOWER:
                    replica.tick()  # instead of waiting for the timeout
        await leads(node)
        return node

    async def join(self, leader, name, kind=ChangeKind.ADD_VOTER, **more):
        node = await self.start(name, **more)
        await leader.change_membership(ChangeMembership(kind, name, node.config.address))
        return node

    async def stop(self):
        await asyncio.gather(*(node.stop() for node in self.running), return_exceptions=True)


def of_exchange(services=exchange_services, **settings):
    """The arguments for a node of an exchange."""
    return {"machine": SessionMachine(RecordedExchange(1, **settings)), "services": serve(services)}


def with_order_entry():
    """The same with a port for binary order entry."""
    return of_exchange() | {"order_entry": free_addresses(1)[0]}


async def reads(node):
    """A linearizable read, begun again while no leader is known: a busy machine may cost it its place."""
    while True:
        try:
            return await node.read_index()
        except NotLeaderError:
            await asyncio.sleep(0.01)


async def leads(node):
    await until(lambda: node.is_leader)


def small(entries):
    return SnapshotPolicy(entries=entries)
