"""One connection for binary order entry: bytes in, actions out, and a watchdog that drops it when idle or stuck.

Rules of this file.  Requests are proposed as they arrive and answered strictly in their order, large answers in slices.
Nothing more is read while too much is unanswered, and nothing more is written while the client does not read.  The
first failure is answered in its turn and ends the connection; requests behind it are not read.
"""

from __future__ import annotations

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
    """Requests of one connection that may be ``unanswered``, and their bytes; at either bound nothing more is read.

    No more requests are taken in one turn, because some are answered at once: a flood of them must not keep the node
    from its heartbeats.  Larger answers come in slices of ``slice_bytes``.
    """

    unanswered: int = 64
    unanswered_bytes: int = 1024 * 1024
    slice_bytes: int = SLICE_BYTES


CONNECTION_LIMITS: Final = OrderConnectionLimits()


class OrderEntry(Protocol):
    """What a connection needs from its node.  Callbacks may come before the call returns."""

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

        ``session_id`` is that of the connection, or 0.
        """
        ...

    def describe(self, error: Exception) -> ErrorFrame:
        """What the client receives for ``error``."""
        ...


class Link(Protocol):
    """The transport of one connection."""

    def write(self, data: bytes) -> None:
        """Send; the owner calls :meth:`OrderConnection.pause_writing` when the client does not keep up."""
        ...

    def pause_reading(self) -> None:
        """Deliver nothing more for now."""
        ...

    def resume_reading(self) -> None:
        """Deliver again."""
        ...

    def finish(self) -> None:
        """End the connection when everything is sent; what still arrives is dropped."""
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
        """The node's callback.  It must not raise: a fault at one client would stop the node."""
        self.result = result
        try:
            self._connection.settled(self)
        except Exception as error:  # noqa: BLE001 - as above
            self._connection.crash(error)


class OrderConnection:
    """The server's end of one connection.

    ``caller`` is the identity in the client's certificate, ``""`` without one.  ``session_id`` is 0 without an open
    session.  ``is_over`` after the last frame was written.  ``memory`` holds the requests without an answer.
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
        #: The session is about to change, on which the meaning of the next frames depends.
        self._is_changing = False
        self._is_paused = False
        #: The next requests are taken in a later turn.
        self._is_resting = False
        self._is_writable = True
        #: The next slice is written in a later turn.
        self._is_due = False
        #: Nothing more is read: a failure waits for its turn, or the connection is over.
        self._is_closing = False

    # --- reading ---------------------------------------------------------------------------

    def received(self, data: bytes) -> None:
        """Take the next bytes of the client."""
        if self._is_closing:
            return
        self._reader.feed(data)
        if not self._is_paused:
            self._read()

    def _read(self) -> None:
        """Take the frames that have arrived, as far as the bounds allow."""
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
        """Take the next frames; returns whether only the end of the turn keeps it from taking more."""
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
        """The transport has ended.  Orders that were proposed still take effect."""
        self.is_over = self._is_closing = True
        self._reader = FrameReader(MAX_REQUEST_LENGTH)  # its bytes must not wait for the garbage collector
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
        """The client does not keep up: answers wait where they are, in the session table."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """The client has caught up."""
        self._is_writable = True
        if not self._is_due:
            self._answer()

    def settled(self, request: _Unanswered) -> None:
        """``request`` has its result."""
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
            # One slice a turn: a client that reads fast must not keep the node from its heartbeats.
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
            self.session_id = 0  # any other status than OK says that the session had ended before
        elif reply.status == SessionStatus.OK:
            self.session_id = reply.session_id

    def _end(self, error: Exception) -> None:
        self._link.write(self._node.describe(error).encode())
        self.lost()
        self._link.finish()


def _reports(orders: Orders, reply: SessionAnswer, size: int) -> Iterator[ReportsFrame]:
    """The answer in slices of ``size`` bytes, which are made one by one."""
    for data, position, more in slices(orders, reply, size=size):
        yield ReportsFrame(orders.sequence, reply.status, reply.value, reply.place, position, more, data)


# --- connection watchdog -------------------------------------------------------------------

#: Time without an open session, in seconds.
MAX_IDLE_S: Final = 10.0
#: Time in which a client that has bytes to read must read some, in seconds.
MAX_STUCK_S: Final = 10.0
#: Time in which a client must close a connection that the node has ended, in seconds.
MAX_FAREWELL_S: Final = 2.0


class ConnectionWatchdog:
    """Checks one connection periodically; it was made at ``now_s``, by a clock that is never set."""

    def __init__(self, connection: OrderConnection, now_s: float) -> None:
        self._connection = connection
        self._unsent_bytes = 0
        self._read_at_s = now_s
        self._used_at_s = now_s
        self._ended_at_s: float | None = None

    def check(self, now_s: float, unsent_bytes: int, *, has_open_session: bool) -> str:
        """Why the connection must be dropped at once, or ``""``; ``unsent_bytes`` wait for the client to read."""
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
