"""The cluster of a chaos run: each node's network namespace, disk, process, backend and certificate."""

import asyncio
import contextlib
import os
import shutil
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

import grpc

from matchengine.cluster.processes import PROGRAM, ChildProcess, node_command
from matchengine.errors import ClusterError, MatchEngineError
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder
from matchengine.replication.contracts.backend import BackendName
from matchengine.tools.chaos.certificates import Certificates
from matchengine.tools.chaos.clocks import HostClocks
from matchengine.tools.chaos.disks import SmallDisk
from matchengine.tools.chaos.monitor import MONITORING_PORT
from matchengine.tools.chaos.network import NetworkHost, inside
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.v1.journal_pb2 import JournalStatusRequest
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest, GetConfigurationResponse
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

PORT: Final = 50051
#: Few, so that a node that is away for a moment may need a snapshot.
TRAILING_ENTRIES: Final = 16
_POLL_S: Final = 0.05
_CHANGE_S: Final = 20.0
#: How long the operator waits for an answer.  Nodes and clients saturate a small machine, so a healthy node may need
#: more than the second after which a client would try another one.
_ANSWER_S: Final = 10.0
_VOTER: Final = GetConfigurationResponse.Server.VOTER
_NONVOTER: Final = GetConfigurationResponse.Server.NONVOTER


class Place:
    """Runs one node at a time.  If ``is_expected_up`` and the process has ended, the node ended by itself."""

    def __init__(
        self,
        number: int,
        host: NetworkHost,
        backend: BackendChoice,
        directory: Path,
        certificates: Certificates,
        *,
        is_voter: bool,
    ) -> None:
        self.name = f"n{number}"
        self.host = host
        self.address = f"{host.ip}:{PORT}"
        self.is_voter = is_voter
        self.is_expected_up = False
        self.is_busy = False
        self.process: ChildProcess | None = None
        self.disk = SmallDisk(directory, self.name)
        self.clocks = HostClocks(directory / f"{self.name}.clocks", may_be_suspended=False)
        self._backend = backend
        self._directory = directory
        self._certificates = certificates
        self._lives = 0

    @property
    def node_id(self) -> str:
        """The id of the current node, or ``""``."""
        return self.process.id if self.process is not None else ""

    def move_in(self, *, bootstrap: bool = False) -> None:
        """Start a new node with a new id and an empty data directory."""
        self._lives += 1
        node_id = f"{self.name}-{self._lives}"
        tls = self._certificates.node(node_id)
        data_dir = self.disk.place / node_id
        arguments = self._backend.arguments(node_id, self.address, data_dir, bootstrap=bootstrap, tls=tls)
        command = [*self._backend.program(self.clocks), *arguments, "--metrics", f"{self.host.ip}:{MONITORING_PORT}"]
        self.process = ChildProcess(node_id, inside(self.host, command), self._directory / f"{node_id}.log")
        self.start()

    def move_out(self) -> None:
        """Kill the node and wipe its disk."""
        if self.process is not None:
            self.kill()
            shutil.rmtree(self.disk.place / self.process.id, ignore_errors=True)
            self.process = None

    def start(self) -> None:
        """Start the process again."""
        assert self.process is not None
        self.process.start()
        self.is_expected_up = True

    def terminate(self) -> None:
        """SIGTERM."""
        assert self.process is not None
        self.is_expected_up = False
        if self.process.running:
            os.kill(self.process.pid, signal.SIGTERM)

    def kill(self) -> None:
        """SIGKILL."""
        self.is_expected_up = False
        if self.process is not None:
            self.process.kill()


class ChaosCluster:
    """All places, and the operations of an operator, whose certificate is in ``tls``."""

    def __init__(self, places: Sequence[Place], tls: str) -> None:
        self.places = places
        self.channels = Channels(tls)
        self.admin = Admin(self.channels)
        self._finder = LeaderFinder([place.address for place in places], self.channels)

    @property
    def addresses(self) -> list[str]:
        """The addresses of all places, with or without a node."""
        return [place.address for place in self.places]

    @property
    def inhabited(self) -> list[Place]:
        """Places with a node, whether it runs or not."""
        return [place for place in self.places if place.process is not None]

    async def start(self, size: int, timeout_s: float) -> None:
        """Found the cluster with the first node, and make the nodes of ``size`` places members."""
        for number, place in enumerate(self.places[:size]):
            place.move_in(bootstrap=number == 0)
        await self.settle(timeout_s)

    async def stop(self) -> None:
        """Kill all processes."""
        for place in self.places:
            place.kill()
        await self.channels.close()

    async def leader(self, timeout_s: float = _ANSWER_S) -> str:
        """The leader's address; raises NoLeaderError."""
        return await self._finder.find(timeout_s)

    async def voters(self) -> list[Place]:
        """Places of the nodes that the leader counts as voters."""
        members = await self._members()
        return [place for place in self.inhabited if members.get(place.node_id) == _VOTER]

    async def last_index(self) -> int:
        """The end of the leader's log; 0 if no leader answers."""
        with contextlib.suppress(grpc.aio.AioRpcError, MatchEngineError):
            return (await self.admin.status(await self.leader(), timeout_s=_ANSWER_S)).last_index
        return 0

    async def status(self, place: Place) -> StatusResponse | None:
        """The status of the node; None if it does not answer."""
        with contextlib.suppress(grpc.aio.AioRpcError):
            return await self.admin.status(place.address, timeout_s=_ANSWER_S)
        return None

    async def has_applied(self, place: Place, index: int) -> bool:
        """Whether the node answers, and has come so far."""
        status = await self.status(place)
        return status is not None and status.applied_index >= index

    async def has_whole_journal(self, place: Place) -> bool:
        """Whether the node answers, and misses no entries."""
        with contextlib.suppress(grpc.aio.AioRpcError):
            stub = JournalStub(self.channels.get(place.address))
            return not (await stub.Status(JournalStatusRequest(), timeout=_ANSWER_S)).missing
        return False

    async def settle(self, timeout_s: float) -> None:
        """Make the members exactly the existing nodes; raises ClusterError with the last failure in its first line."""
        last_failure = ""

        async def is_settled() -> bool:
            nonlocal last_failure
            try:
                return not await self._correct_a_member()
            except grpc.aio.AioRpcError as error:
                last_failure = f" (last failure: {error.code().name}: {error.details()})"
            except MatchEngineError as error:
                last_failure = f" (last failure: {error})"
            return False

        if not await _holds_within(timeout_s, is_settled):
            raise self._timed_out(f"all nodes are members{last_failure}", timeout_s)

    async def _correct_a_member(self) -> bool:
        """Add, promote or remove one member; returns False if all are right already."""
        leader = await self.leader()
        members = await self._members()
        wanted = {place.node_id: place for place in self.inhabited}
        for gone in members.keys() - wanted.keys():
            await self.admin.remove_server(leader, gone)
            return True
        for node_id, place in wanted.items():
            if members.get(node_id) != (_VOTER if place.is_voter else _NONVOTER):
                add = self.admin.add_voter if place.is_voter else self.admin.add_nonvoter
                await add(leader, node_id, place.address)
                return True
        return False

    async def change(self, call: Callable[[str], Awaitable[object]]) -> bool:
        """Call the leader, and retry until it succeeds; returns False after a timeout."""
        deadline = time.monotonic() + _CHANGE_S
        while time.monotonic() < deadline:
            with contextlib.suppress(grpc.aio.AioRpcError, MatchEngineError):
                await call(await self.leader())
                return True
            await asyncio.sleep(_POLL_S)
        return False

    async def until(self, what: str, check: Callable[[], Awaitable[bool]], timeout_s: float) -> None:
        """Poll ``check``; raises ClusterError with the nodes' last log lines after ``timeout_s``."""
        if not await _holds_within(timeout_s, check):
            raise self._timed_out(what, timeout_s)

    def _timed_out(self, what: str, timeout_s: float) -> ClusterError:
        return ClusterError(f"timed out after {timeout_s:g} s waiting until {what}{self.last_words()}")

    def last_words(self) -> str:
        """The end of every node's log."""
        processes = (place.process for place in self.inhabited if place.process is not None)
        return "".join(f"\n--- {process.id} ---\n{process.last_words()}" for process in processes)

    async def _members(self) -> dict[str, int]:
        """Suffrage by id, according to the leader."""
        stub = RaftAdminStub(self.channels.get(await self.leader()))
        found = await stub.GetConfiguration(GetConfigurationRequest(), timeout=_ANSWER_S)
        return {server.id: server.suffrage for server in found.servers}


async def _holds_within(timeout_s: float, check: Callable[[], Awaitable[bool]]) -> bool:
    try:
        async with asyncio.timeout(timeout_s):
            while not await check():  # noqa: ASYNC110 - other processes set no event
                await asyncio.sleep(_POLL_S)
    except TimeoutError:
        return False
    return True


@contextlib.asynccontextmanager
async def occupied(place: Place) -> AsyncIterator[None]:
    """Reserve the node, so that no other fault affects it."""
    place.is_busy = True
    try:
        yield
    finally:
        place.is_busy = False


# --- backend choice -------------------------------------------------------------------------


class BackendChoice:
    """Starts nodes on one backend."""

    def __init__(self, backend: BackendName) -> None:
        self.name = backend
        self._backend = backend

    def program(self, clocks: HostClocks) -> Sequence[str]:
        """The words before the arguments."""
        return clocks.program

    def arguments(self, node_id: str, address: str, data_dir: Path, *, bootstrap: bool, tls: str = "") -> list[str]:
        """The arguments for the first start and for every restart; ``tls`` is the directory of the certificate."""
        options = node_command(node_id, address, data_dir, bootstrap=bootstrap, engine=self._backend)[len(PROGRAM) :]
        options += ["--trailing-entries", str(TRAILING_ENTRIES), "--log", "json"]
        # Without certificates, the network is one of this run alone.
        return [*options, "--tls", tls] if tls else [*options, "--insecure"]


def backends_named(names: Sequence[str]) -> tuple[BackendChoice, ...]:
    """The backends with these names; raises ValueError for an unknown name."""
    for name in names:
        if name not in tuple(BackendName):
            raise ValueError(f"--engine {name!r} is not one of {', '.join(BackendName)}")
    return tuple(BackendChoice(BackendName(name)) for name in names)
