"""The repair of journals in a simulated cluster: the nodes' own logic, with simulated calls between them."""

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, Final, Self

from matchengine.errors import StorageError
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.contracts.keeper import Job
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.coroutines import SimulatedResult
from matchengine.testing.simulator.simulated_disk import SimulatedWorker
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.timeline import MS
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal.block_files import DamageError
from matchengine.venue.journal.cursors import batches_after
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal_keeper import JournalKeeper
from matchengine.venue.journal_repair import JournalRepair
from matchengine.venue.journal_status import status_message
from matchengine.venue.server.drop_copy import batch_responses

_POLL_US: Final = 500 * MS
#: Small, so that a range takes several reads, between which anything may happen to either node.
_READ_BYTES: Final = 20_000


class JournalCopying:
    """Lets each node that lacks a range ask the other members for it, again and again."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._busy: set[SimulatedProcess] = set()
        cluster.timeline.after(_POLL_US, self._poll)

    def _poll(self) -> None:
        self._cluster.timeline.after(_POLL_US, self._poll)
        for host in self._cluster.hosts.values():
            process = host.process
            if process is not None and process.keeper is not None and not host.paused and process not in self._busy:
                process.enter(self._begin, process, process.keeper)

    def _begin(self, process: SimulatedProcess, keeper: JournalKeeper) -> None:
        if process.host.disk.has_rot:  # elsewhere it would only cost time
            keeper.journal.scrub()
        leader = self._cluster.leader()
        if not keeper.journal.view.wanted or leader is None or leader.process is None:
            return
        if self._cluster.network.reaches(leader.id, process.id):
            members = [server.id for server in leader.process.core.membership.latest.servers]
            self._busy.add(process)
            process.coroutines.start(self._copy(process, keeper, members))

    async def _copy(self, process: SimulatedProcess, keeper: JournalKeeper, members: Iterable[str]) -> None:
        cluster = self._cluster
        worker = SimulatedWorker(process, cluster.timeline, process.host.disk)

        async def write(job: Job) -> None:
            written = SimulatedResult[Any]()
            worker.write(partial(keeper.write, job), lambda failure: written.settle(failure or True))
            await written
            cluster.count("writes of journal repair")

        others = {name: cluster.hosts[name].process for name in members if name != process.id}
        stubs: dict[str, Any] = {name: _Stub(cluster, process, peer) for name, peer in others.items() if peer}
        try:
            await JournalRepair(keeper.journal, write, lambda stream, _timeout_s: stream).copy_from(stubs, len(others))
        except (StorageError, ValueError) as error:
            process.replica.stop(error)
        self._busy.remove(process)


class _Stub:
    """The Journal service of ``peer``, as ``caller`` reaches it; a call that fails raises TimeoutError."""

    def __init__(self, cluster: Cluster, caller: SimulatedProcess, peer: SimulatedProcess) -> None:
        assert peer.keeper is not None
        self._cluster, self._caller, self._peer = cluster, caller, peer
        self._journal: Journal = peer.keeper.journal

    async def Status(self, _request: object, **_options: object) -> pb.JournalStatus:  # noqa: N802
        return await self._call(lambda: status_message(self._journal, self._peer.replica.applied))

    async def Checkpoints(self, _request: object, **_options: object) -> pb.CheckpointsResponse:  # noqa: N802
        kept = await self._call(lambda: self._journal.view.checkpoints)
        listed = [pb.JournalCheckpoint(index=each.entry, exchange_time=each.time) for each in kept]
        return pb.CheckpointsResponse(checkpoints=listed)

    def Checkpoint(self, request: pb.CheckpointRequest) -> _Stream:  # noqa: N802
        def read(last: object) -> list[pb.CheckpointResponse] | Failure:
            with suppress(DamageError):
                chunks = self._journal.read_checkpoint(request.index) if last is None else ()
                return [pb.CheckpointResponse(data=chunk) for chunk in chunks]
            return Failure(TimeoutError())

        return _Stream(self._call, read)

    def Batches(self, request: pb.BatchesRequest) -> _Stream:  # noqa: N802
        def read(last: pb.BatchesResponse | None) -> list[pb.BatchesResponse]:
            after = request.after if last is None else last.index
            if after >= request.until:
                return []
            found = self._journal.read(batches_after, after, request.until, _READ_BYTES)
            assert found is not None
            return [*batch_responses(found, request, pb.BatchesResponse(index=after))]

        return _Stream(self._call, read)

    async def _call[T](self, serve: Callable[[], T | Failure]) -> T:
        network, timeline, caller, peer = self._cluster.network, self._cluster.timeline, self._caller, self._peer
        result = SimulatedResult[T]()

        def arrive() -> None:
            answers: list[T | Failure] = [Failure(TimeoutError())]
            if network.reaches(caller.id, peer.id) and network.reaches(peer.id, caller.id) and not peer.host.paused:
                peer.enter(lambda: answers.append(serve()))
            timeline.after(network.latency(peer.id, caller.id), caller.enter, result.settle, answers[-1])

        timeline.after(network.latency(caller.id, peer.id), arrive)
        return await result


class _Stream:
    """Responses, of which ``read(last)`` makes the next ones at the peer.

    It is no generator, because Python could not close that where it waits when its process ends.
    """

    def __init__(self, call: Callable[..., Any], read: Callable[[Any], object]) -> None:
        self._call, self._read = call, read
        self._unread: deque[object] = deque()
        self._last: object = None

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> object:
        if not self._unread:
            self._unread += await self._call(partial(self._read, self._last))
        if not self._unread:
            raise StopAsyncIteration
        self._last = self._unread.popleft()
        return self._last

    async def aclose(self) -> None:
        self._unread.clear()
