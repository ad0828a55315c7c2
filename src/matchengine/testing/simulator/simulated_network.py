"""The simulated network: calls of peers and of clients, as bytes of the real wire format, late, lost or twice.

A call ends with an answer, with a refused connection, or by its deadline, which is checked with every tick of the
caller, as coarse as the caller's own clock.  Appends of one pair go through one stream: they keep their order
(unless reordering is among the faults) and end together when the stream breaks.

Deadlines are fixed, so calls fail sooner and more often than with the real transport, which Raft has to bear.  In a
wide area, the timeout decides whether anything arrives at all.  There a call has the timeout of the real transport, and
gets a deadline only when it is lost: TCP loses nothing without breaking the connection.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from matchengine.errors import StoppedError, StorageError
from matchengine.replication.contracts.storage import SnapshotSink
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    Request,
    RequestPreVote,
    RequestVote,
    Response,
    TimeoutNow,
)
from matchengine.replication.raft.pace import latest_answer_s
from matchengine.replication.raft.recall import PeerReport
from matchengine.replication.raft.settings import Timing
from matchengine.replication.raft.types import Server, ServerId, SnapshotMeta
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.transport import wire
from matchengine.testing.simulator.context import Context, Moment
from matchengine.testing.simulator.distant_connection import DistantConnection
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.links import Links
from matchengine.testing.simulator.report_call import ReportCall
from matchengine.testing.simulator.services import Reply, SimulatedServices
from matchengine.testing.simulator.simulated_process import ProcessObserver, SimulatedProcess
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.wire import raft_transport_pb2 as pb

#: The number of the class of deadlines that appends have.
_STREAM: Final = 1
_CALL_CLASSES: Final = 5
_PIECE: Final = 2 * 1024
_STALL_US: Final = 100 * MS
_GIVE_UP_US: Final = 10 * SECOND
_SILENCE_US: Final = 30 * SECOND
_SNAPSHOT_US: Final = 300 * SECOND
_PROBE_US: Final = 500 * MS
_BROKEN_US: Final = 5 * SECOND

_ENCODERS: Final[dict[type, Callable[[Any, Any], Any]]] = {
    AppendEntries: wire.encode_append_entries,
    RequestVote: wire.encode_request_vote,
    RequestPreVote: wire.encode_request_pre_vote,
    TimeoutNow: wire.encode_timeout_now,
    InstallSnapshot: lambda header, request: wire.encode_install_snapshot(header, request, request.snapshot.size),
}
_DECODERS: Final[dict[type, tuple[Callable[[bytes], Any], Callable[[Any], Request]]]] = {
    AppendEntries: (pb.AppendEntriesRequest.FromString, wire.decode_append_entries),
    RequestVote: (pb.RequestVoteRequest.FromString, wire.decode_request_vote),
    RequestPreVote: (pb.RequestPreVoteRequest.FromString, wire.decode_request_pre_vote),
    TimeoutNow: (pb.TimeoutNowRequest.FromString, wire.decode_timeout_now),
    InstallSnapshot: (pb.InstallSnapshotRequest.FromString, wire.decode_install_snapshot),
}
_RESPONSES: Final[dict[type, Callable[[bytes], Any]]] = {
    AppendEntries: pb.AppendEntriesResponse.FromString,
    RequestVote: pb.RequestVoteResponse.FromString,
    RequestPreVote: pb.RequestPreVoteResponse.FromString,
    TimeoutNow: pb.TimeoutNowResponse.FromString,
    InstallSnapshot: pb.InstallSnapshotResponse.FromString,
}


class SimulatedStream:
    """Stands for the appends of one pair where kinds of calls are told apart."""


class SimulatedCall:
    """A request in flight, on the caller's side."""

    __slots__ = (
        "connection",
        "deadline",
        "is_withdrawn",
        "kind",
        "leaves_at",
        "number",
        "outcome",
        "request",
        "sender",
        "sent_us",
        "settled",
        "size_bytes",
        "stream",
        "to",
    )

    def __init__(
        self, sender: SimulatedProcess, to: Server, request: Request, outcome: ReplyHandler, number: int
    ) -> None:
        self.sender = sender
        self.to = to
        self.request = request
        self.outcome = outcome
        self.number = number
        is_append = isinstance(request, AppendEntries) and not request.is_heartbeat
        self.kind: type = SimulatedStream if is_append else type(request)
        self.sent_us = sender.clock_us
        self.deadline = 0
        self.stream = 0
        self.settled = False
        #: Only in a wide area, like the attributes after it.
        self.connection: DistantConnection | None = None
        self.size_bytes = 0
        #: When the request's last byte leaves the caller.
        self.leaves_at = 0
        self.is_withdrawn = False

    def answered(self, data: bytes) -> None:
        """The response has arrived."""
        if not self.settled:
            if self.connection is not None:
                self.connection.answered(self, self.sender.clock_us)
            self.settled = True
            try:
                response = wire.decode_response(self.to.id, self.request, _RESPONSES[type(self.request)](data))
            except wire.WireError:
                self.outcome.unanswered()
            else:
                self._note(response)
                self.outcome.answered(response)

    def _note(self, response: Response) -> None:
        """Who took us for the leader of this term, and the newest of our requests that shows it."""
        if isinstance(response, AppendEntriesResponse) and isinstance(self.request, AppendEntries):
            heard, peer = self.sender.heard, self.to.id
            if response.term == self.request.term:
                heard[peer] = max(heard.get(peer, (0, 0)), (response.term, self.number))

    def unanswered(self) -> None:
        """The call has failed."""
        if not self.settled:
            self.settled = True
            self.outcome.unanswered()

    def abort(self) -> None:
        """See :class:`matchengine.testing.simulator.distant_connection.TimedCall`."""
        self.is_withdrawn = self.sender.context.timeline.now < self.leaves_at
        self.unanswered()


class Inbound:
    """See :class:`matchengine.replication.replica.contracts.InboundCall`."""

    __slots__ = ("_call", "_network", "_receiver", "_transfer", "sender", "sender_address", "settled")

    def __init__(
        self, network: SimulatedNetwork, call: SimulatedCall, receiver: SimulatedProcess, names: tuple[str, str]
    ) -> None:
        self._network = network
        self._call = call
        self._receiver = receiver
        self._transfer: SnapshotTransfer | None = None
        self.sender, self.sender_address = names
        self.settled = False

    def answer(self, response: Response) -> None:
        """See :class:`matchengine.replication.replica.contracts.InboundCall`."""
        if not self.settled:
            self.settled = True
            data = wire.encode_response(self._receiver.header, response).SerializeToString()
            self._network.answer(self._call, self._receiver, data, response)

    def fail(self, error: str) -> None:
        """See :class:`matchengine.replication.replica.contracts.InboundCall`."""
        if not self.settled:
            self.settled = True
            self._network.fail(self._call, self._receiver, error)

    def receive_snapshot(self, meta: SnapshotMeta, done: Callable[[str], None]) -> None:
        """See :class:`matchengine.replication.replica.contracts.InboundCall`."""
        self._transfer = SnapshotTransfer(self._network, self._call, self._receiver, meta, done)
        self._transfer.begin()


class _Caller:
    """The calls in flight of one process."""

    def __init__(self, process: SimulatedProcess) -> None:
        self.process = process
        #: Those with a deadline, by their classes of deadlines.
        self.calls = tuple(deque[SimulatedCall]() for _ in range(_CALL_CLASSES))
        #: Those in a wide area, by peer and kind.
        self.connections: dict[tuple[ServerId, type], DistantConnection] = {}


class SimulatedNetwork(Links):
    """Carries messages between machines, and between clients and machines."""

    def __init__(self, context: Context, observer: ProcessObserver) -> None:
        super().__init__(context)
        self._observer = observer
        #: The newest process of each server.
        self._callers: dict[ServerId, _Caller] = {}
        #: Numbers the append stream of each pair.
        self._streams: dict[tuple[str, str], int] = {}
        self._arrivals: dict[tuple[str, str], int] = {}
        self._deadlines = deadlines(context.timing)
        #: How many requests have been sent.
        self.requests = 0

    def hold_appends(self, source: str, target: str, until: int) -> None:
        """Appends that leave from now on arrive at ``until`` at the earliest."""
        self._arrivals[source, target] = max(until, self._arrivals.get((source, target), 0))

    @property
    def queued_until(self) -> int:
        """When the last request that waits for a link of a wide area leaves; it stays slow when the link gets fast."""
        return max(
            (each.free_at for caller in self._callers.values() for each in caller.connections.values()), default=0
        )

    # --- peers -----------------------------------------------------------------------------

    def send(self, sender: SimulatedProcess, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """Call a peer."""
        context, source, target = self.context, sender.id, to.id
        self.requests += 1
        call = SimulatedCall(sender, to, request, outcome, self.requests)
        self._observer.sent(sender, request)
        data = _ENCODERS[type(request)](sender.header, request).SerializeToString()
        if call.kind is SimulatedStream:
            call.stream = self._streams.get((source, target), 0)
        if context.trace.on:
            context.note(source, f"-> {target} {brief(request)}")
        if call.kind is not InstallSnapshot and self.distance_us(source, target):
            self._enqueue(call, data)
        else:
            self._set_deadline(call)
            self._leave(call, data)

    def _set_deadline(self, call: SimulatedCall) -> None:
        timeout, place = self._deadlines[call.kind]
        caller = self._caller(call.sender)
        call.deadline = call.sender.clock_us + timeout
        caller.calls[place].append(call)

    def _enqueue(self, call: SimulatedCall, data: bytes) -> None:
        """Let a request wait for its share of a link in a wide area."""
        timeline, target = self.context.timeline, call.to.id
        connections = self._caller(call.sender).connections
        if (target, call.kind) not in connections:
            silence_s = _silence_s(self.context.timing, call.kind)
            connections[target, call.kind] = DistantConnection(silence_s)
        call.connection = connections[target, call.kind]
        call.size_bytes = len(data)
        call.leaves_at = call.connection.add(call, timeline.now, self.transfer_us(call.sender.id, target, len(data)))
        timeline.at(call.leaves_at, self._leave, call, data)

    def _lose(self, call: SimulatedCall) -> None:
        if not call.deadline and not call.sender.ended:
            self._set_deadline(call)

    def _leave(self, call: SimulatedCall, data: bytes) -> None:
        if call.is_withdrawn or call.sender.ended:
            return
        context, source, target = self.context, call.sender.id, call.to.id
        if self.is_lost(source, target):
            self._lose(call)
            if call.kind is InstallSnapshot:
                context.timeline.after(_BROKEN_US, call.sender.enter, call.unanswered)
            return
        delay = self.latency(source, target)
        if call.kind is SimulatedStream and not self.weather.reordering:
            delay = self._in_order(source, target, delay)
        context.timeline.after(delay, self._arrive, call, data)
        if self.weather.duplication and self._chance.happens(self.weather.duplication):
            context.count("duplicate")
            later = self.latency(source, target) * self._chance.choice((1, 3, 30))
            context.timeline.after(delay + later, self._arrive, call, data)

    def _in_order(self, source: str, target: str, delay: int) -> int:
        """The delay of a message that must not arrive before those that were sent earlier."""
        now = self.context.timeline.now
        arrival = max(now + delay, self._arrivals.get((source, target), 0))
        self._arrivals[source, target] = arrival
        return arrival - now

    def _arrive(self, call: SimulatedCall, data: bytes) -> None:
        source, target = call.sender.id, call.to.id
        if call.stream and call.stream != self._streams.get((source, target), 0):
            return  # that stream is broken
        host = self.host_at(call.to.address)
        if host is None or host.process is None:
            if host is None or host.refuses:
                self._return(call, target, call.unanswered)
            elif type(call.request) is InstallSnapshot:  # the process sends nothing more, and the connection breaks
                self.context.timeline.after(_BROKEN_US, call.sender.enter, call.unanswered)
            else:
                self._lose(call)
            return
        if type(call.request) is InstallSnapshot:
            self.context.timeline.after(_PROBE_US, self._probe, call, host.process, 0)
        host.process.enter(self._receive, call, data, host.process)

    def _probe(self, call: SimulatedCall, receiver: SimulatedProcess, silent: int) -> None:
        """The connection of a long call breaks with its other end, or when nothing gets through for some seconds."""
        if call.settled:
            return
        source, target = call.sender.id, receiver.id
        is_open = self.reaches(source, target) and self.reaches(target, source)
        silent = 0 if is_open else silent + _PROBE_US
        if receiver.ended or silent >= _BROKEN_US:
            call.sender.enter(call.unanswered)
        else:
            self.context.timeline.after(_PROBE_US, self._probe, call, receiver, silent)

    def _receive(self, call: SimulatedCall, data: bytes, receiver: SimulatedProcess) -> None:
        parse, decode = _DECODERS[type(call.request)]
        message = parse(data)
        try:
            inbound = Inbound(self, call, receiver, wire.decode_header(message))
            request = decode(message)
        except wire.WireError as error:
            self.fail(call, receiver, str(error))
            return
        if address := inbound.sender_address:
            # Old versions of HashiCorp Raft announce no id.
            receiver.recalling.called_by(Server(inbound.sender or address, address))
        # A real node asks the leader for its outline, so a snapshot arrives one round trip later there.
        if isinstance(request, InstallSnapshot) and receiver.hint.is_contradicted_by(call.sender.hint):
            receiver.contradicted(f"the snapshot of {call.sender.id} is of another history")
        else:
            receiver.replica.receive(inbound, request)

    def ask_report(self, sender: SimulatedProcess, to: Server, done: Callable[[PeerReport | None], None]) -> None:
        """Ask a peer for its term, its last entry and its members."""
        ReportCall(self, sender, to, done).begin()

    def answer(self, call: SimulatedCall, receiver: SimulatedProcess, data: bytes, response: Response) -> None:
        """Bring a response back."""
        if self.context.trace.on:
            self.context.note(receiver.id, f"-> {call.sender.id} {response!r}".replace("Response", ""))
        self._observer.answered(receiver, call.sender.id, call.request, response)
        self._return(call, receiver.id, call.answered, data)

    def fail(self, call: SimulatedCall, receiver: SimulatedProcess, error: str) -> None:
        """Bring a failure back."""
        if self.context.trace.on:
            self.context.note(receiver.id, f"-> {call.sender.id} fails: {error}")
        self._return(call, receiver.id, call.unanswered)

    def _return(self, call: SimulatedCall, source: str, action: Callable[..., None], *args: object) -> None:
        target = call.sender.id
        if self.is_lost(source, target):
            self._lose(call)
            if type(call.request) is InstallSnapshot and not call.settled:  # sent again below us
                self.context.timeline.after(_PROBE_US, self._return, call, source, action, *args)
        else:
            self.context.timeline.after(self.latency(source, target), call.sender.enter, action, *args)

    def expire(self, sender: SimulatedProcess) -> None:
        """Fail the calls that have reached their deadline or their timeout."""
        now = sender.clock_us
        caller = self._caller(sender)
        for calls in caller.calls:
            while calls and (calls[0].settled or calls[0].deadline <= now):
                calls.popleft().unanswered()
        for connection in tuple(caller.connections.values()):
            connection.expire(now)

    def _caller(self, process: SimulatedProcess) -> _Caller:
        caller = self._callers.get(process.id)
        if caller is None or caller.process is not process:
            caller = self._callers[process.id] = _Caller(process)
        return caller

    def break_streams(self, source: str, target: str) -> None:
        """Break the append stream of this pair on both sides: everything in flight in it is lost."""
        self._streams[source, target] = self._streams.get((source, target), 0) + 1
        host = self.hosts.get(source)
        process = host.process if host is not None else None
        if process is None:
            return
        caller = self._caller(process)
        connection = caller.connections.get((target, SimulatedStream))
        if connection is not None:
            self.context.timeline.after(0, process.enter, connection.abort)
        broken = [c for c in caller.calls[_STREAM] if c.to.id == target and not c.settled]
        for call in broken:
            self.context.timeline.after(0, process.enter, call.unanswered)

    # --- services --------------------------------------------------------------------------

    def call(
        self,
        source: str,
        address: str,
        timeout: int,
        ask: Callable[[SimulatedServices, Reply], None],
        done: Reply,
    ) -> None:
        """See :class:`matchengine.testing.simulator.services.ServiceNetwork`."""
        ServiceCall(self, source, address, ask, done).begin(timeout)


class SnapshotTransfer:
    """The bytes of one snapshot on their way from a leader's store to a follower's."""

    def __init__(
        self,
        links: Links,
        call: SimulatedCall,
        receiver: SimulatedProcess,
        meta: SnapshotMeta,
        done: Callable[[str], None],
    ) -> None:
        self._links = links
        self._context = links.context
        self._call = call
        self._receiver = receiver
        self._meta = meta
        self._done = done
        self._sink: SnapshotSink | None = None
        self._stalled = 0
        self._left: deque[bytes] = deque()

    def begin(self) -> None:
        """Open both ends."""
        sender, request = self._call.sender, self._call.request
        assert isinstance(request, InstallSnapshot)
        if sender.ended:
            self._after(0, self._end, "the call has ended")
            return
        try:
            data = b"".join(sender.storage.snapshots.open(request.snapshot))
        except StorageError as error:
            sender.enter(self._call.unanswered)
            self._after(0, self._end, f"the call has ended: {error}")
            return
        self._context.traps.comes(Moment.SNAPSHOT_COMING, self._receiver.id)
        self._left.extend(data[at : at + _PIECE] for at in range(0, len(data), _PIECE))
        self._after(0, self._open)

    def _after(self, delay: int, action: Callable[..., None], *args: object) -> None:
        self._context.timeline.after(delay, self._receiver.enter, action, *args)

    def _open(self) -> None:
        try:
            self._sink = self._receiver.storage.snapshots.create(self._meta)
        except StorageError as error:
            self._end(str(error))
        else:
            self._next()

    def _next(self) -> None:
        """One more piece, unless the link or the sender is gone."""
        source, target = self._call.sender.id, self._receiver.id
        links = self._links
        if self._call.sender.ended or links.breaks_snapshot():
            self._end("the stream broke")
        elif not links.reaches(source, target):
            self._stall()
        elif self._left:
            piece = self._left.popleft()
            # The pieces follow each other without waiting for answers, so the distance counts only once, at the end.
            gap_us = links.latency(source, target) - links.distance_us(source, target)
            self._after(gap_us + links.transfer_us(source, target, len(piece)), self._write, piece)
        else:
            self._after(links.latency(source, target), self._commit)

    def _stall(self) -> None:
        self._stalled += _STALL_US
        if self._stalled == _GIVE_UP_US:
            self._call.sender.enter(self._call.unanswered)
        if self._stalled >= _SILENCE_US:
            self._end("the sender is silent")
        else:
            self._after(_STALL_US, self._next)

    def _write(self, piece: bytes) -> None:
        assert self._sink is not None
        if self._stalled >= _GIVE_UP_US:
            self._end("the call has ended")
            return
        self._stalled = 0
        try:
            self._sink.write(piece)
        except StorageError as error:
            self._end(str(error))
        else:
            self._next()

    def _commit(self) -> None:
        self._receiver.observer.installing(self._receiver, self._meta.index)
        assert self._sink is not None
        sink, self._sink = self._sink, None
        try:
            sink.commit()
        except StorageError as error:
            self._end(str(error))
        else:
            self._receiver.imagine()  # the log behind it is still the old one
            self._context.traps.comes(Moment.SNAPSHOT_DURABLE, self._receiver.id)
            self._end("")

    def _end(self, error: str) -> None:
        if self._sink is not None:
            sink, self._sink = self._sink, None
            self._abort(sink)
        self._done(error)

    def _abort(self, sink: SnapshotSink) -> None:
        try:
            sink.abort()
        except StorageError as error:
            if self._context.trace.on:
                self._context.note(self._receiver.id, f"a broken snapshot stays: {error}")


def deadlines(timing: Timing) -> dict[type, tuple[int, int]]:
    """What each kind of call may take in microseconds, and the number of its class of deadlines."""
    election = timing.election_timeout_ms * MS
    late = round(latest_answer_s(timing) * SECOND)
    return {
        RequestVote: (late, 0),
        RequestPreVote: (late, 0),
        SimulatedStream: (late, _STREAM),
        InstallSnapshot: (_SNAPSHOT_US, 2),
        AppendEntries: (2 * timing.heartbeat_timeout_ms * MS, 3),
        TimeoutNow: (election, 4),
    }


def _silence_s(timing: Timing, kind: type) -> float:
    """The first timeout of the real transport for a small call of this kind."""
    is_heartbeat = kind is AppendEntries
    return 2 * timing.heartbeat_timeout_ms / 1000 if is_heartbeat else latest_answer_s(timing)


def brief(request: Request) -> str:
    """A request in a few words."""
    if isinstance(request, AppendEntries):
        if request.is_heartbeat:
            return f"heartbeat t{request.term}"
        span = f"+{len(request.entries)}" if request.entries else ""
        before = f"{request.prev_log_index}/{request.prev_log_term}"
        return f"append t{request.term} {before}{span} commit {request.leader_commit}"
    if isinstance(request, InstallSnapshot):
        return f"snapshot t{request.term} {request.snapshot.index}/{request.snapshot.term}"
    if isinstance(request, RequestVote | RequestPreVote):
        kind = "vote?" if isinstance(request, RequestVote) else "pre-vote?"
        return f"{kind} t{request.term} {request.last_log_index}/{request.last_log_term}"
    return "timeout now"


# --- service call --------------------------------------------------------------------------


class ServiceCall:
    """One call of a service."""

    __slots__ = ("_ask", "_done", "_host", "_links", "_settled", "_source")

    def __init__(
        self,
        links: Links,
        source: str,
        address: str,
        ask: Callable[[SimulatedServices, Reply], None],
        done: Reply,
    ) -> None:
        self._links = links
        self._source = source
        self._host = links.host_at(address)
        self._ask = ask
        self._done = done
        self._settled = False

    def begin(self, timeout: int) -> None:
        """Send the question."""
        links, host = self._links, self._host
        timeline = links.context.timeline
        timeline.after(timeout, self._give_up)
        if host is not None and links.reaches(self._source, host.id):
            timeline.after(links.latency(self._source, host.id), self._arrive, host)

    def _arrive(self, host: SimulatedHost) -> None:
        services = host.services
        if services is not None:
            services.process.enter(self._ask, services, self._reply)
        elif host.refuses:
            self._return(host, None, StoppedError("connection refused"))

    def _reply(self, result: object, error: Exception | None) -> None:
        assert self._host is not None
        self._return(self._host, result, error)

    def _return(self, host: SimulatedHost, result: object, error: Exception | None) -> None:
        links = self._links
        if links.reaches(host.id, self._source):
            links.context.timeline.after(links.latency(host.id, self._source), self._settle, result, error)

    def _give_up(self) -> None:
        if not self._settled:
            self._settle(None, StoppedError("no answer in time"))

    def _settle(self, result: object, error: Exception | None) -> None:
        if not self._settled:
            self._settled = True
            self._done(result, error)
