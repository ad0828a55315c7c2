"""One connection for binary order entry: bytes in, actions out, and a watchdog that drops it when idle or stuck.

Rules of this file.  Requests are proposed as they arrive and answered strictly in order, large answers in slices.
Reading stops while too many requests are unanswered, and writing stops while the client does not read.  The first
failure is reported after all earlier answers and ends the connection; later requests are not read.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle
from matchengine.replication.ingress.order_frames import (
    MAX_REQUEST_LENGTH,
    ORDERS_FIELD_BYTES,
    ClientFrame,
    Close,
    ErrorFrame,
    FrameReader,
    FrameType,
    KeepAlive,
    Open,
    Orders,
    ReportsFrame,
    Resume,
    SessionReply,
    decode_request,
)
from matchengine.replication.ingress.request_errors import IdleConnectionError, InvalidArgumentError
from matchengine.replication.ingress.slices import SLICE_BYTES, slices
from matchengine.replication.sessions import SessionAnswer, SessionStatus, decode_answer


class OrderConnectionLimits(NamedTuple):
    """The limits of one connection.  Reading stops at ``unanswered`` open requests, or at ``unanswered_bytes``.

    ``unanswered`` also limits the requests that are read in one turn of the event loop.  Some requests are answered at
    once, and a flood of those must not delay the node's heartbeats.  An answer above ``slice_bytes`` is sent in slices.
    """

    unanswered: int = 64
    unanswered_bytes: int = 1024 * 1024
    slice_bytes: int = SLICE_BYTES


CONNECTION_LIMITS: Final = OrderConnectionLimits()


class OrderEntry(Protocol):
    """What a connection needs from its node.  A callback may be called before the method returns."""

    def check(self, session_id: int, orders: Orders) -> None:
        """Raise InvalidArgumentError for orders that must not get into the log."""
        ...

    def propose(self, session_id: int, orders: Orders, done: Done) -> None:
        """Propose the orders as a command of the session."""
        ...

    def ask(
        self, request: Open | Resume | KeepAlive | Close, session_id: int, caller: str, done: Settle[SessionReply]
    ) -> None:
        """Open, resume, keep alive or close a session for ``caller``.

        ``session_id`` is the connection's current session, or 0 if it has none.
        """
        ...

    def describe(self, error: Exception) -> ErrorFrame:
        """The frame that reports ``error`` to the client."""
        ...


class Link(Protocol):
    """The transport of one connection."""

    def write(self, data: bytes) -> None:
        """Send ``data``; if the client falls behind, the owner calls :meth:`OrderConnection.pause_writing`."""
        ...

    def pause_reading(self) -> None:
        """Stop delivering the client's bytes."""
        ...

    def resume_reading(self) -> None:
        """Resume delivering the client's bytes."""
        ...

    def finish(self) -> None:
        """Close the connection once everything is sent, and discard any further input."""
        ...

    def soon(self, action: Callable[[], None]) -> None:
        """Call ``action`` after other connections have had their turn."""
        ...

    def crash(self, error: Exception) -> None:
        """Log an internal error, and drop the connection."""
        ...


class _Unanswered:
    """A request whose answer is not complete; ``result`` is None until there is one."""

    __slots__ = ("_connection", "request", "result", "size", "slices")

    def __init__(self, connection: OrderConnection, request: ClientFrame | None, size: int) -> None:
        self._connection = connection
        self.request = request
        self.size = size
        self.result: Outcome | SessionReply | Failure | None = None
        #: The rest of a large answer that is being written.
        self.slices: Iterator[ReportsFrame] | None = None

    def settle(self, result: Outcome | SessionReply | Failure) -> None:
        """Take the result from the node.  Never raises, because an error on one connection would stop the node."""
        self.result = result
        try:
            self._connection.settled(self)
        except Exception as error:  # noqa: BLE001 - as above
            self._connection.crash(error)


class OrderConnection:
    """The server's end of one connection.

    ``caller`` is the identity in the client's certificate, or ``""`` without one.  ``session_id`` is 0 unless a session
    is open.  ``is_over`` is true once the last frame is written or the transport is lost.  ``memory`` counts the bytes
    of the unanswered requests.
    """

    def __init__(self, node: OrderEntry, link: Link, limits: OrderConnectionLimits = CONNECTION_LIMITS) -> None:
        self.caller = ""
        self.memory = RequestMemory()
        self.session_id = 0
        self.is_over = False
        self._node = node
        self._link = link
        self._limits = limits
        self._reader = FrameReader(MAX_REQUEST_LENGTH)
        self._unanswered: deque[_Unanswered] = deque()
        self._unanswered_bytes = 0
        #: A session is being opened, resumed or closed.  Later frames wait, because their meaning depends on it.
        self._is_changing = False
        self._is_paused = False
        #: This turn's limit on requests is reached, so reading continues in a later turn.
        self._is_resting = False
        self._is_writable = True
        #: The next slice is scheduled for a later turn.
        self._is_due = False
        #: Reading has stopped for good: a failure is queued behind earlier answers, or the connection is over.
        self._is_closing = False

    # --- reading ---------------------------------------------------------------------------

    def received(self, data: bytes) -> None:
        """Process the next bytes from the client."""
        if self._is_closing:
            return
        self._reader.feed(data)
        if not self._is_paused:
            self._read()

    def _read(self) -> None:
        """Process the frames that have arrived, as far as the limits allow."""
        was_paused, self._is_paused = self._is_paused, False
        try:
            self._is_resting = self._take_some()
        except MatchEngineError as error:
            self.fail(error)
        if self._is_closing:
            return
        if self._is_resting:
            self._link.soon(self._rested)
        self._is_paused = self._must_wait
        if self._is_paused and not was_paused:
            self._link.pause_reading()
        elif was_paused and not self._is_paused:
            self._link.resume_reading()

    def _take_some(self) -> bool:
        """Process the next frames; returns True if only the limit for one turn has stopped it."""
        for _ in range(self._limits.unanswered):
            if self._must_wait or self._is_closing or (frame := self._reader.next()) is None:
                return False
            self._take(*frame)
        return not self._must_wait

    def _rested(self) -> None:
        self._is_resting = False
        self._read_on()

    def _read_on(self) -> None:
        """Read again if nothing prevents it any more."""
        if self._is_paused and not self._must_wait and not self._is_closing:
            self._read()

    @property
    def is_changing_session(self) -> bool:
        """Whether the client waits for the node to open, resume or close a session."""
        return self._is_changing

    @property
    def _must_wait(self) -> bool:
        return (
            self._is_changing
            or self._is_resting
            or len(self._unanswered) >= self._limits.unanswered
            or self._unanswered_bytes >= self._limits.unanswered_bytes
        )

    def _take(self, kind: int, body: bytes) -> None:
        request = decode_request(kind, body)
        if isinstance(request, Orders):
            self._require_session(kind, is_open=True)
            self._propose(request)
            return
        self._require_session(kind, is_open=not isinstance(request, Open | Resume))
        self._is_changing = not isinstance(request, KeepAlive)
        self._node.ask(request, self.session_id, self.caller, self._add(request, len(body)).settle)

    def _propose(self, orders: Orders) -> None:
        self._node.check(self.session_id, orders)
        self._node.propose(self.session_id, orders, self._add(orders, ORDERS_FIELD_BYTES + len(orders.batch)).settle)

    def _require_session(self, kind: int, *, is_open: bool) -> None:
        if bool(self.session_id) is is_open:
            return
        name = FrameType(kind).name
        if is_open:
            raise InvalidArgumentError(f"{name}: this connection has no session; open or resume one first")
        raise InvalidArgumentError(f"{name}: this connection has a session already; close it first")

    def _add(self, request: ClientFrame | None, size: int) -> _Unanswered:
        self.memory.hold(size)
        unanswered = _Unanswered(self, request, size)
        self._unanswered.append(unanswered)
        self._unanswered_bytes += size
        return unanswered

    def fail(self, error: Exception) -> None:
        """End the connection with ``error``, after the answers to all requests that were read."""
        if not self._is_closing:
            self._is_closing = True
            self._add(None, 0).settle(Failure(error))

    def lost(self) -> None:
        """Clean up after the transport has closed.  Orders that were proposed still take effect."""
        self.is_over = self._is_closing = True
        self._reader = FrameReader(MAX_REQUEST_LENGTH)  # frees the buffer while the client may still be connected
        self._unanswered.clear()
        self._release(self._unanswered_bytes)

    def _release(self, size: int) -> None:
        self._unanswered_bytes -= size
        self.memory.release(size)

    def crash(self, error: Exception) -> None:
        """End the connection because of an internal error."""
        self.lost()
        self._link.crash(error)

    # --- writing ---------------------------------------------------------------------------

    def pause_writing(self) -> None:
        """Stop writing because the client has fallen behind.  Answers stay in the session table, and are not copied."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """Resume writing, because the client has caught up."""
        self._is_writable = True
        if not self._is_due:
            self._answer()

    def settled(self, request: _Unanswered) -> None:
        """Write the answer to ``request``, which has just got its result, unless an earlier request is unanswered."""
        if self._unanswered and self._unanswered[0] is request:
            self._answer()

    def _answer(self) -> None:
        """Write the answers that are due, in the order of the requests."""
        unanswered = self._unanswered
        while self._is_writable and unanswered and (result := unanswered[0].result) is not None:
            if isinstance(result, Failure):
                self._end(result.error)
                return
            try:
                is_complete = self._write(unanswered[0], result)
            except MatchEngineError as error:
                self._end(error)
                return
            if not is_complete:
                return
            self._release(unanswered.popleft().size)
        self._read_on()

    def _write(self, first: _Unanswered, result: Outcome | SessionReply) -> bool:
        """Write the next frame of the answer to ``first``; returns whether it was the last one."""
        if isinstance(result, Outcome):
            return self._write_reports(first, result)
        self._change_session(first.request, result)
        self._link.write(result.encode())
        return True

    def _write_reports(self, first: _Unanswered, outcome: Outcome) -> bool:
        if first.slices is None:
            orders, answer = first.request, outcome.result
            assert isinstance(orders, Orders)
            first.slices = _reports(orders, decode_answer(answer), self._limits.slice_bytes)
        part = next(first.slices)
        self._link.write(part.encode())
        if part.more:
            # Only one slice per turn, so that a client that reads fast cannot delay the node's heartbeats.
            self._is_due = True
            self._link.soon(self._go_on)
        return not part.more

    def _go_on(self) -> None:
        self._is_due = False
        self._answer()

    def _change_session(self, request: ClientFrame | None, reply: SessionReply) -> None:
        if isinstance(request, KeepAlive):
            return
        self._is_changing = False
        if isinstance(request, Close):
            self.session_id = 0  # a status other than OK means that the session had already ended
        elif reply.status == SessionStatus.OK:
            self.session_id = reply.session_id

    def _end(self, error: Exception) -> None:
        self._link.write(self._node.describe(error).encode())
        self.lost()
        self._link.finish()


def _reports(orders: Orders, reply: SessionAnswer, size: int) -> Iterator[ReportsFrame]:
    """The answer as frames of at most ``size`` bytes of data, each built only when it is needed."""
    for data, position, more in slices(orders, reply, size=size):
        yield ReportsFrame(orders.sequence, reply.status, reply.value, reply.place, position, more, data)


# --- connection watchdog -------------------------------------------------------------------

#: How long a connection may stay without an open session.
MAX_IDLE_S: Final = 10.0
#: How long a client may read nothing while bytes are waiting for it.
MAX_STUCK_S: Final = 10.0
#: How long a client has to close a connection that the node has ended.
MAX_FAREWELL_S: Final = 2.0


class ConnectionWatchdog:
    """Checks one connection periodically.  ``now_s`` is the time at which it was opened, on a monotonic clock."""

    def __init__(self, connection: OrderConnection, now_s: float) -> None:
        self._connection = connection
        self._unsent_bytes = 0
        self._read_at_s = now_s
        self._used_at_s = now_s
        self._ended_at_s: float | None = None

    def check(self, now_s: float, unsent_bytes: int, *, has_open_session: bool) -> str:
        """The reason to drop the connection at once, or ``""``.  The client has yet to read ``unsent_bytes``."""
        if not unsent_bytes or unsent_bytes != self._unsent_bytes:
            self._unsent_bytes, self._read_at_s = unsent_bytes, now_s
        if now_s - self._read_at_s >= MAX_STUCK_S:
            return f"its client has read nothing for {MAX_STUCK_S:g} s, and {unsent_bytes} bytes wait for it"
        if self._connection.is_over:
            if self._ended_at_s is None:
                self._ended_at_s = now_s
            is_late = now_s - self._ended_at_s >= MAX_FAREWELL_S
            return f"its client has not closed it within {MAX_FAREWELL_S:g} s of its end" if is_late else ""
        if has_open_session or self._connection.is_changing_session:
            self._used_at_s = now_s
        elif now_s - self._used_at_s >= MAX_IDLE_S:
            self._connection.fail(IdleConnectionError(f"no session was open for {MAX_IDLE_S:g} s"))
        return ""
