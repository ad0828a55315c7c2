"""Binary order entry of a simulated process: the node's end of its connections."""

from collections import deque
from collections.abc import Callable
from typing import Final

from matchengine.errors import BusyError, MatchEngineError, NotLeaderError, RefusedError
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.ingress.order_connection import OrderConnection, OrderConnectionLimits
from matchengine.replication.ingress.order_frames import (
    Close,
    ErrorCode,
    ErrorFrame,
    KeepAlive,
    Open,
    Orders,
    ReportsFrame,
    Resume,
    SessionReply,
    decode_response,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.session_requests import CommandNode, SessionRequests, propose_checked
from matchengine.replication.sessions import SessionCommand
from matchengine.testing.simulator.invariants import PROGRESS
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.timeline import SECOND

#: Small, because simulated clients have few and short commands in flight.
_LIMITS: Final = OrderConnectionLimits(unanswered=4, unanswered_bytes=600, slice_bytes=250)
#: What the client's machine takes before the connection has to wait.
_UNREAD_BYTES: Final = 400
#: How long a connection may do nothing although it could.
_IDLE_US: Final = SECOND


class SimulatedOrderEntry:
    """The port for binary order entry of one process."""

    def __init__(self, process: SimulatedProcess, node: CommandNode, requests: SessionRequests) -> None:
        self.process = process
        self.node = node
        self.requests = requests
        #: Those that are open, the oldest first.
        self.connections: list[ServerConnection] = []

    def tick(self) -> None:
        """A tick has passed."""
        for connection in self.connections:
            connection.poll()

    def send_away(self) -> None:
        """End all connections, because this node does not lead any more."""
        for connection in tuple(self.connections):
            connection.send_away(self.departure())

    def departure(self) -> NotLeaderError:
        """Why clients have to go to another node."""
        state = self.process.replica.soft_state
        return NotLeaderError(state.leader_id, state.leader_address)


class _Request:
    """Orders, with their sequence, or another request, as 0; and whether there is a result."""

    __slots__ = ("has_result", "sequence")

    def __init__(self, sequence: int) -> None:
        self.sequence = sequence
        self.has_result = False


class ServerConnection:
    """The node's end of one connection of the client ``caller``.

    It is what :class:`ingress.order_connection.OrderConnection` needs on both sides, and sees to it that
    answers go out in their order and without delay.  ``send`` carries bytes to the client, whose machine calls
    :meth:`taken` when they were read, and ``end`` says that nothing follows.
    """

    def __init__(
        self, port: SimulatedOrderEntry, caller: str, send: Callable[[bytes], None], end: Callable[[], None]
    ) -> None:
        self._port = port
        self._process = port.process
        self._send = send
        self._end = end
        self._unread_bytes = 0
        self._is_full = False
        self._is_reading = True
        #: What has arrived since the connection reads no more.
        self._arrived = b""
        #: The requests without a complete answer.
        self._owed: deque[_Request] = deque()
        self._busy_at = 0
        self._connection = OrderConnection(self, self, _LIMITS)
        self._connection.caller = caller
        port.connections.append(self)

    # --- the client's machine --------------------------------------------------------------

    def received(self, data: bytes) -> None:
        """The client's bytes have arrived.  As in TCP, they never pass those that wait to be read."""
        if self._is_reading and not self._arrived:
            self._connection.received(data)
        else:
            self._arrived += data

    def taken(self, size: int) -> None:
        """The client has read this many bytes."""
        self._unread_bytes -= size
        if self._is_full and self._unread_bytes < _UNREAD_BYTES // 2:
            self._is_full = False
            self._connection.resume_writing()

    def lost(self) -> None:
        """The client has closed the connection."""
        self._connection.lost()
        if self in self._port.connections:
            self._port.connections.remove(self)

    # --- the process -----------------------------------------------------------------------

    def poll(self) -> None:
        """Fail if the connection could go on, and has not done so for some time."""
        now = self._process.clock_us
        # A later request may be refused while the first one waits for a disk; its answer has to wait as well.
        could_write = bool(self._owed) and self._owed[0].has_result and not self._is_full
        could_read = bool(self._arrived) and not self._owed
        if self._connection.is_over or not (could_write or could_read):
            self._busy_at = now
        elif now - self._busy_at > _IDLE_US:
            self._process.context.fail(PROGRESS, f"{self._process.id} forgets a connection that owes {self._sequences}")

    def send_away(self, error: MatchEngineError) -> None:
        """End the connection after the answers to what was read."""
        self._connection.fail(error)

    # --- OrderEntry ------------------------------------------------------------------------

    def check(self, session_id: int, orders: Orders) -> None:
        """See :class:`ingress.order_connection.OrderEntry`; simulated clients send what may be logged."""

    def propose(self, session_id: int, orders: Orders, done: Done) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        command = SessionCommand(session_id, orders.sequence, orders.acknowledged, orders.batch)
        request = _Request(orders.sequence)
        self._owed.append(request)

        def settled(outcome: Outcome | Failure) -> None:
            request.has_result = True
            done(outcome)

        propose_checked(self._port.node, self._process.sessions, command, settled)

    def ask(
        self, request: Open | Resume | KeepAlive | Close, session_id: int, caller: str, done: Settle[SessionReply]
    ) -> None:
        """See :class:`ingress.order_connection.OrderEntry`; clients open and keep sessions over gRPC."""
        assert isinstance(request, Resume)
        del session_id
        owed = _Request(0)
        self._owed.append(owed)
        self._process.coroutines.start(self._resume(owed, request.session_id, done), caller)

    async def _resume(self, owed: _Request, session_id: int, done: Settle[SessionReply]) -> None:
        result: SessionReply | Failure
        try:
            if not self._port.node.is_leader:
                raise self._port.departure()
            result = SessionReply(session_id, await self._port.requests.resume(session_id))
        except MatchEngineError as error:
            result = Failure(error)
        owed.has_result = True
        done(result)

    def describe(self, error: Exception) -> ErrorFrame:
        """See :class:`matchengine.replication.ingress.order_connection.OrderEntry`."""
        is_final = isinstance(error, RefusedError | InvalidArgumentError) and not isinstance(error, BusyError)
        return ErrorFrame(ErrorCode.REFUSED if is_final else ErrorCode.UNKNOWN_OUTCOME, "", str(error))

    # --- Link ------------------------------------------------------------------------------

    def write(self, data: bytes) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`; every call brings one frame."""
        self._note(data)
        self._send(data)
        self._unread_bytes += len(data)
        if not self._is_full and self._unread_bytes > _UNREAD_BYTES:
            self._is_full = True
            self._process.context.count("connections full")
            self._connection.pause_writing()

    def _note(self, frame: bytes) -> None:
        """Take an answer off the books."""
        self._busy_at = self._process.clock_us
        response = decode_response(frame[4], frame[5:])
        if isinstance(response, ErrorFrame):
            return
        sequence, more = (response.sequence, response.more) if isinstance(response, ReportsFrame) else (0, False)
        if sequence != self._owed[0].sequence:
            self._process.context.fail(
                PROGRESS, f"{self._process.id} answers {sequence} on a connection that owes {self._sequences}"
            )
        if not more:
            self._owed.popleft()

    @property
    def _sequences(self) -> list[int]:
        return [request.sequence for request in self._owed]

    def pause_reading(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._is_reading = False
        self._process.context.count("connections paused")

    def resume_reading(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._is_reading = True
        self.soon(self._read_on)

    def _read_on(self) -> None:
        if self._is_reading and self._arrived:
            data, self._arrived = self._arrived, b""
            self._connection.received(data)

    def finish(self) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._end()

    def soon(self, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`."""
        self._process.context.timeline.after(0, self._process.enter, action)

    def crash(self, error: Exception) -> None:
        """See :class:`matchengine.replication.ingress.order_connection.Link`; such a fault ends the run."""

        def fail() -> None:
            raise error

        self._process.context.timeline.after(0, fail)
