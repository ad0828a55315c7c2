"""A node on a backend in memory, served over loopback gRPC."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import grpc
import msgspec
import pytest
from feed_market import Market

from matchengine.errors import BusyError, MatchEngineError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.admission.guard import Guard
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import Done, EngineStatus, Failure, Outcome, Settle
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.host import feature_levels, group
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress import group_commit
from matchengine.replication.ingress.grouped_commands import GroupLimits
from matchengine.replication.raft.proposals import ChangeMembership
from matchengine.replication.raft.types import Configuration, Entry, Role, Server, Suffrage
from matchengine.replication.sessions import SessionMachine, raise_levels_envelope
from matchengine.replication.transport.grpc_endpoints import services_of
from matchengine.service import exchange_services, serve
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange
from matchengine.venue.server import node_exchange as order_endings
from memory_backend import MemoryBackend, MemoryLog


class Counter:
    """Adds up: a command is a decimal number, the answer the sum; a query is ``sum``."""

    def __init__(self) -> None:
        self.sum = 0

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        return [self._add(entry.data) for entry in entries]

    def _add(self, command: bytes) -> bytes:
        if command.isdigit():
            self.sum += int(command)
        return str(self.sum).encode()

    def query(self, request: bytes) -> bytes:
        if request != b"sum":
            raise ValueError(f"{request!r} is not b'sum'")
        return str(self.sum).encode()

    def snapshot(self) -> Iterator[bytes]:
        raise AssertionError("no test asks for it")

    def restore(self, chunks: Iterable[bytes]) -> None:
        raise AssertionError("no test asks for it")

    def state_hash(self) -> bytes:
        return b"hash of " + str(self.sum).encode()


class ServedBackend(MemoryBackend):
    """Notes what it is asked for.  Proposals are applied at once, unless ``hold`` is set."""

    def __init__(self, config: NodeConfig, node: ServedNode) -> None:
        super().__init__(MemoryLog(node.machine), config, node)
        self.log.index = 10
        self.hold = False
        self.held: list[tuple[bytes, Done]] = []
        self._held_more = asyncio.Event()
        self.fail_after: int | None = None
        self.failure: MatchEngineError = UnknownOutcomeError("leadership lost while committing log")
        self.proposed: list[bytes] = []
        self.extensions: list[bytes] = []
        self.calls: list[tuple[str, Any]] = []
        self.next_error: MatchEngineError | None = None
        self.looks = 0
        self.snapshot_index = 4
        self.last_contact_ms: int | None = 0
        self.servers = (
            Server("node1", "127.0.0.1:7001"),
            Server("node2", "127.0.0.1:7002"),
            Server("node3", "127.0.0.1:7003", Suffrage.NONVOTER),
        )
        self.configuration_index = 8

    @property
    def index(self) -> int:
        return self.log.index

    # --- proposals -------------------------------------------------------------------------

    def propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        self.proposed.append(data)
        self.extensions.append(extensions)
        if self.fail_after is not None and len(self.proposed) > self.fail_after:
            done(Failure(self.failure))
        elif self.hold:
            self.held.append((data, done))
            self._held_more.set()
        else:
            self.log.machine = self._listener.machine
            super().propose(data, done)

    async def wait_held(self, count: int) -> None:
        """Return once exactly ``count`` proposals are held; the test's time limit bounds it."""
        while len(self.held) != count:
            self._held_more.clear()
            await self._held_more.wait()

    def release(self, count: int | None = None) -> None:
        """Apply held proposals, oldest first."""
        due = self.held[:count]
        del self.held[:count]
        for data, done in due:
            super().propose(data, done)

    # --- operations ------------------------------------------------------------------------

    def read_index(self, done: Done) -> None:
        self._operation("verify", None, done, of_leader=True)

    def barrier(self, done: Done) -> None:
        self._operation("barrier", None, done)

    def change_membership(self, change: ChangeMembership, done: Done) -> None:
        self._operation("change", change, done)

    def transfer_leadership(self, target: str | None, done: Done) -> None:
        self._operation("transfer", target, done)

    def examine(self, look: Callable[[], Any], done: Settle[tuple[int, Any]]) -> None:
        self.looks += 1
        super().examine(look, done)

    def snapshot(self, done: Done) -> None:
        self._operation("snapshot", None, done)

    def _operation(self, name: str, argument: Any, done: Done, *, of_leader: bool = False) -> None:
        self.calls.append((name, argument))
        self._answer(done, self._succeed, of_leader=of_leader)

    def _succeed(self) -> Outcome:
        if self.next_error is not None:
            raise self.next_error
        return Outcome(self.index)

    def _status(self) -> EngineStatus:
        return msgspec.structs.replace(
            super()._status(),
            term=3,
            last_index=self.index + 2,
            last_term=3,
            commit_index=self.index + 1,
            snapshot_index=self.snapshot_index,
            snapshot_term=2,
            configuration=Configuration(self.servers),
            configuration_index=self.configuration_index,
            fsync_us=123.5,
            terms_seen=2,
            last_contact_ms=self.last_contact_ms,
        )


@pytest.fixture(autouse=True)
def imaginary_voters(monkeypatch):
    """The members of a backend in memory run nowhere, so a change of members does not wait for their answers."""
    monkeypatch.setattr(feature_levels, "require_majority", AsyncMock())


class ServedNode(RaftNode):
    """A node at the newest level with a backend in memory, whose services are on the test's own server."""

    def __init__(self, machine: StateMachine, clock=None) -> None:
        if isinstance(machine, SessionMachine):
            machine.apply([Entry(0, 0, data=raise_levels_envelope(machine.newest_levels))])
        super().__init__(NodeConfig("node1", "127.0.0.1:7001", Path("nowhere")), machine, clock=clock)
        self.engine = self.group.backend
        self.read_indexes = 0
        self.served_at = ""
        self.group.has_opened = True
        self.group.ask_read_index = self.ask_read_index
        self.group.clock.stamp_ns = self.group.clock.read_ns  # only a real start compares clocks
        self.lead(True)

    def __setattr__(self, name: str, value: Any) -> None:
        """What a test replaces in the node, it replaces in its group as well."""
        super().__setattr__(name, value)
        if name in ("config", "machine") and hasattr(self, "group"):
            setattr(self.group, name, value)

    def lead(self, leading: bool, leader_id: str = "node1", leader_address: str = "127.0.0.1:7001") -> None:
        """Start or cease to lead."""
        self.engine.become(Role.LEADER if leading else Role.FOLLOWER, leader_id, leader_address)

    async def read_index(self) -> int:
        self.read_indexes += 1
        return await super().read_index()

    async def ask_read_index(self, leader_address: str) -> int:
        return self.engine.index

    async def shutdown(self, linger_s: float) -> None:
        self.engine.calls.append(("shutdown", linger_s))
        self.engine._succeed()
        self.engine.stop(StoppedError("the node was asked to stop"))

    def stop_companions(self) -> None:
        """End what services run beside the node."""
        self._host._cancel_tasks()


@pytest.fixture(autouse=True)
def backend_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(group, "make_backend", lambda config, _machine, node, _links: ServedBackend(config, node))
    # A test decides when a held group ends.  The timer would part the commands behind it by chance.
    monkeypatch.setattr(group_commit, "MAX_WAIT_S", 3600)


@pytest.fixture
def node() -> ServedNode:
    """A node that leads and replicates a :class:`Counter`."""
    return ServedNode(SessionMachine(Counter()))


@pytest.fixture
def exchange_node(request) -> ServedNode:
    """A node that leads and replicates an exchange."""
    return ServedNode(SessionMachine(ExchangeStateMachine()), getattr(request, "param", None))


@pytest.fixture
def ungrouped(exchange_node: ServedNode) -> None:
    """Every command counts as large, and so gets an entry of its own, which a test can hold or fail."""
    exchange_node.group.commands._limits = GroupLimits(large_bytes=0)


Serving = Callable[..., AbstractAsyncContextManager[grpc.aio.Channel]]


@pytest.fixture
def serving() -> Serving:
    """``async with serving(node, *groups) as channel``: the groups and every node's own, on loopback."""

    @asynccontextmanager
    async def start(node: ServedNode, *groups: Any) -> AsyncIterator[grpc.aio.Channel]:
        server = grpc.aio.server()
        # The service for shared reads finds their methods through the guard.
        guard = Guard(None, node.admission.calls, node.admission.connections.calls)
        serve(*groups)(node, services_of(server, guard))
        node.served_at = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        await server.start()
        try:
            async with grpc.aio.insecure_channel(node.served_at) as channel:
                yield channel
        finally:
            node.stop_companions()
            await server.stop(None)

    return start


@pytest.fixture
def failing() -> Callable[..., Any]:
    """``await failing(call, code)``: the call must end with this status; returns (text, metadata)."""

    async def expect(call: Any, code: grpc.StatusCode) -> tuple[str, dict[str, str]]:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call
        assert caught.value.code() is code, caught.value
        return caught.value.details() or "", dict(iter(caught.value.trailing_metadata()))

    return expect


@pytest.fixture(params=["unknown", "not leader", "no quorum", "busy", "stopped"])
def transport_failure(request: pytest.FixtureRequest) -> tuple[MatchEngineError, grpc.StatusCode, str]:
    """An error of a node with the code and the reason that a client must see."""
    return {
        "unknown": (UnknownOutcomeError("leadership lost"), grpc.StatusCode.UNKNOWN, "unknown-outcome"),
        "not leader": (NotLeaderError("n2", "10.0.0.2:7"), grpc.StatusCode.UNAVAILABLE, "not-leader"),
        "no quorum": (NotLeaderError(), grpc.StatusCode.UNAVAILABLE, "no-quorum"),
        "busy": (BusyError("too many uncommitted bytes"), grpc.StatusCode.RESOURCE_EXHAUSTED, "busy"),
        "stopped": (StoppedError("the node has stopped"), grpc.StatusCode.UNAVAILABLE, "stopped"),
    }[request.param]


@pytest.fixture
def trading(serving: Serving, exchange_node: ServedNode) -> Callable[..., AbstractAsyncContextManager[Any]]:
    """``async with trading() as (client, reader)``: ACME, with a tick of 0.05 and a lot of 0.1."""

    @asynccontextmanager
    async def start() -> AsyncIterator[tuple[ExchangeClient, ExchangeReader]]:
        async with serving(exchange_node, exchange_services):
            here = [exchange_node.served_at]
            async with ExchangeClient(here) as client, ExchangeReader(here) as reader:
                await client.add_instrument("ACME", "0.05", "0.1")
                yield client, reader

    return start


@pytest.fixture
def make_node(exchange_node):
    """A function that makes one more node of an exchange at the newest level."""

    def make(exchange=None):
        return type(exchange_node)(SessionMachine(exchange or RecordedExchange()))

    return make


@pytest.fixture
def market(serving, make_node, monkeypatch):
    """``async with market() as (exchange, reader)``: the reader knows both nodes."""
    # Each node leads a log of its own, so it would end orders by time at another place than the other one.
    monkeypatch.setattr(order_endings, "_INTERVAL_S", 3600)

    @asynccontextmanager
    async def start(account=1):
        exchange = Market([make_node(), make_node()])
        async with AsyncExitStack() as stack:
            for node in exchange.nodes:
                await exchange.serve(node, serving)
                stack.push_async_callback(exchange.kill, node)
            addresses = [node.served_at for node in exchange.nodes]
            async with ExchangeReader(addresses, account=account, timeout_s=60) as reader:
                yield exchange, reader

    return start
