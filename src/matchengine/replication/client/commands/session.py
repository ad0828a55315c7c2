"""A pipelined client session: each command is executed exactly once and in order, even if the leader changes.

When a stream breaks, the client cannot know which of its commands were executed.  So every command has a sequence
number, by which the cluster deduplicates it, and stays queued until its answer arrives.  Commands are written to the
leader's stream in sequence order, and answers arrive in the same order.  After a break, the queued commands are resent
to the next leader with the same sequence numbers.  If the session itself ends, its unanswered commands fail, and each
may or may not have been executed.

    state       event                                                next state
    IDLE        a caller needs the session                           CONNECTING
    CONNECTING  the cluster has opened it, and there is a stream     MEETING
    CONNECTING  the attempt fails, or nobody waits for it any more   IDLE
    MEETING     the leader has answered the client's first queries   OPEN
    MEETING     one of those queries fails                           IDLE
    OPEN        the cluster or the client ends the session           Ended
    Ended       a command or :meth:`ClientSession.renew` renews it   OPEN
    any         the client is closed                                 CLOSED
    CLOSED      a client that was never used is opened               IDLE

A session can also end while it opens.  If the attempt fails for that reason, the next state is IDLE.

Rule of this file.  No command gets a sequence number before the first session is open.  So a call that gives up before
then has no effect, and a failed attempt to open can start over.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from math import inf
from typing import Any, Final
from weakref import WeakValueDictionary

import grpc

from matchengine.errors import (
    MatchEngineError,
    NodeTooOldError,
    NoLeaderError,
    RefusedError,
    SessionClosedError,
    SessionExpiredError,
    SessionRefusedError,
    SessionRolledBackError,
    StoppedError,
    UnknownOutcomeError,
    WrongClusterError,
)
from matchengine.replication.client.commands.command_queue import CommandQueue, rolled_back
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.opening import Opening
from matchengine.replication.client.commands.session_calls import SessionCalls
from matchengine.replication.client.commands.slots import Slots
from matchengine.replication.client.commands.tickets import Ticket, Wire
from matchengine.replication.client.contracts import ATTEMPT_S, CommandStream
from matchengine.replication.client.nodes.connecting import cancellation_check, no_leader
from matchengine.replication.client.nodes.grpc_calls import Calls, failure
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.nodes.waiting import waiting
from matchengine.replication.transport.grpc_threads import require_grpc_threads

logger = logging.getLogger(__name__)


#: Opens the stream of a session to the node at an address.
type NewStream = Callable[["ClientSession[Any, Any]", Calls, str], CommandStream]
#: A command, and the function that gets each of its responses.
type Prepared[C] = tuple[C, Callable[[Any], None]]

TIMEOUT_S: Final = 10.0
#: The default limit for unanswered commands or batches, equal to the number of requests that a node reads ahead on a
#: stream.  With half this window, the node would sometimes sit idle between large batches.
WINDOW: Final = 64
#: The maximum number of sessions that open concurrently, per event loop and address list.  Each makes a connection, and
#: a thousand TLS handshakes at once would keep the leader from sending heartbeats.
_MAX_OPENING: Final = 128
_turns = WeakValueDictionary[tuple[asyncio.AbstractEventLoop, tuple[str, ...]], asyncio.Semaphore]()


class SessionState(Enum):
    """The life cycle of a :class:`ClientSession`; the head of this file has the transitions."""

    IDLE = auto()
    CONNECTING = auto()
    MEETING = auto()
    OPEN = auto()
    CLOSED = auto()


#: The states before the first session is open.
NOT_YET_OPEN: Final = (SessionState.IDLE, SessionState.CONNECTING, SessionState.MEETING)


@dataclass(slots=True)
class Ended:
    """The state of a session that has ended with ``error``, until a new one begins."""

    error: MatchEngineError
    #: Whether the error is a rollback of which no caller has been told yet.
    owes_news: bool


class ClientSession[C, A]:
    """One session with a cluster; at most ``window`` commands, or batches of them, may be unanswered.

    ``watch``, if set, is called after every write of commands to the stream, and after every response from it.
    ``new_stream`` opens a stream to the node at an address.  The first command opens the session, unless :meth:`open`
    has done so.

    With ``is_self_renewing``, the next command opens a new session after this one has ended, unless an operator has
    closed it.  Unanswered commands are never resent in the new session.

    With ``reports_gaps``, the next :meth:`submit` raises the session's error if the session ended with the last
    submitted command unanswered.  The caller may not have checked that command's future yet, and would otherwise
    continue in the new session unaware of the gap.

    ``before_commands`` is the last step of opening.  It must enforce its own timeout, and no command is sent until it
    has succeeded.
    """

    def __init__(
        self,
        wire: Wire[C, A],
        nodes: KnownNodes,
        *,
        name: str,
        window: int,
        new_stream: NewStream,
        timeout_s: float = TIMEOUT_S,
        is_self_renewing: bool = False,
        reports_gaps: bool = False,
        before_commands: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        if not 1 <= window <= 512:
            raise ValueError(f"window: {window} is not from 1 to 512")
        self.watch: Callable[[], None] | None = None
        #: Why the last stream failed.  Only streams that take time to open, such as binary order entry, set this.
        self.stream_failure = ""
        self.wire = wire
        self.state: SessionState | Ended = SessionState.IDLE
        self._is_self_renewing = is_self_renewing
        self._reports_gaps = reports_gaps
        self._before_commands = before_commands
        self._nodes = nodes
        self._new_stream = new_stream
        self._calls = SessionCalls(nodes, timeout_s, lambda: self.driver.known_addresses, self._end, name)
        self.driver: SessionDriver[C, Ticket[A]] = SessionDriver(
            nodes.given, self._calls, self, nodes.members, wire.command_bytes, self._calls.patience
        )
        self._slots = Slots(window, lambda: self.streams)
        #: How many commands in the queue are from :meth:`call`.  Binary order entry cannot carry them.
        self.queued_calls = 0
        self._opening = Opening(self._open)
        #: For ``reports_gaps``: the last submitted command while it has no answer, and the error that it got instead.
        self._last_submitted: Ticket[A] | None = None
        self._gap: MatchEngineError | None = None
        #: Set while there is a stream to the leader, and also once the session has ended, so that waiters wake up.
        self._has_leader = asyncio.Event()
        #: The number of callers that wait for a leader, or behind those that do.
        self._waiting_in_line = 0
        self._line_moves = asyncio.Event()
        self._has_had_calls = False
        #: The event loop in which this client was first used.
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def leader(self) -> str:
        """The address of the leader that was found last, or ``""``."""
        return self.driver.leader

    @property
    def streams(self) -> int:
        """How many streams have been opened so far."""
        return self.driver.streams

    @property
    def in_flight(self) -> int:
        """The number of commands on the current stream that have no answer yet."""
        return self.driver.commands.in_flight

    @property
    def acknowledged(self) -> int:
        """The sequence number of the last command whose answer has arrived."""
        return self.driver.commands.acknowledged

    @property
    def session_id(self) -> int:
        """The id that the cluster assigned to this session, or 0 before the session is open."""
        return self.driver.commands.session_id

    @property
    def has_stream(self) -> bool:
        """Whether a stream to the leader is ready for commands."""
        return self.state is SessionState.OPEN and self._has_leader.is_set()

    @property
    def is_needed(self) -> bool:
        """Whether the session has opened, a call has ever been registered, or a caller is waiting for the opening."""
        return self._opening.has_succeeded or self._has_had_calls or self._opening.has_waiters

    # --- opening and closing ---------------------------------------------------------------

    async def open(self, timeout_s: float) -> None:
        """Find the leader and open the session, if it is not open yet.

        Raises NoLeaderError, SessionRefusedError, WrongClusterError or NodeTooOldError, and the errors of
        :meth:`begin_call` and ``before_commands``.  If the session has ended and cannot be renewed, raises the error
        that ended it.
        """
        require_grpc_threads()
        self._begin_open()
        self._calls.timeout_s = timeout_s
        try:
            is_open = await self._opens_within(timeout_s)
        finally:
            # Clean up here, because a program need not close a client that failed to open.
            if not self.is_needed:
                await self._opening.abandon()
        if not is_open:
            raise await self._why_not_open(timeout_s)

    def _begin_open(self) -> None:
        # A program may close a client before it opens it, for example between two attempts.
        if self.state is SessionState.CLOSED and not self.is_needed:
            self.state = SessionState.IDLE
        self._require_usable()
        self._gap = None

    async def _opens_within(self, timeout_s: float) -> bool:
        try:
            async with asyncio.timeout(timeout_s):
                await self._opening.wait()
                self._renew_or_raise()
                if not self.session_id:
                    await self._until_connected()
        except TimeoutError:
            if self.state is not SessionState.MEETING:
                return False
            await self._opening.wait()  # the remaining queries have their own timeout
        return True

    async def _why_not_open(self, timeout_s: float) -> NoLeaderError:
        if self.session_id:
            text = f"no stream to the leader at {self.leader} within {timeout_s:g} s: {self.stream_failure}"
            return NoLeaderError(text)
        if self.leader:
            why = self._calls.open_failure or "it hangs, or a machine is overloaded"
            return NoLeaderError(f"the leader at {self.leader} has not opened a session within {timeout_s:g} s: {why}")
        return await no_leader(self._nodes.given, self._nodes.channels, timeout_s)

    async def _open(self) -> None:
        """Make one attempt to open.  It waits for a leader indefinitely, because each caller has its own timeout."""
        self._require_usable()
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._calls.timeout_s
        turn = _turns.setdefault((loop, self._nodes.given), asyncio.Semaphore(_MAX_OPENING))
        self._enter(SessionState.CONNECTING)
        try:
            with waiting(self._nodes.given, self._nodes.channels.cluster):
                async with turn:
                    # Replace the session of an earlier, failed attempt: it may have expired since.
                    self._calls.replaced_id = self.session_id or self._calls.replaced_id
                    self._begin_anew()
                    await self._until_connected()
                self._enter(SessionState.MEETING)
                left_s = max(deadline_s - loop.time(), ATTEMPT_S)
                await self.ask_leader(lambda leader: self._nodes.meet(leader, left_s))
            if self._before_commands is not None:
                await self._before_commands()
        except WrongClusterError, NodeTooOldError:
            self._stop()
            await self._close_unused_sessions()
            raise
        except BaseException:
            self._stop()
            raise
        if self.state is SessionState.MEETING:
            self.state = SessionState.OPEN

    def _enter(self, state: SessionState | Ended) -> None:
        """Go to the next state, unless the client was closed meanwhile."""
        if self.state is not SessionState.CLOSED:
            self.state = state

    async def _close_unused_sessions(self) -> None:
        self.driver.commands = CommandQueue()
        self._calls.replaced_id = 0
        await self._calls.close_sessions(self.leader)

    async def release(self) -> None:
        """After a failed :meth:`open`, close the connections and unbind the event loop, unless :attr:`is_needed`."""
        if not self.is_needed:
            await self._close_unused_sessions()
        if not self.is_needed:  # a call may have come meanwhile
            self._loop = None
            self._has_leader = asyncio.Event()  # the old one is bound to that loop
            await self._nodes.close()

    async def until_open(self) -> None:
        """Register a call that needs the session, and wait until it is open; raises the error if opening fails."""
        self.begin_call()
        await self._opening.wait()

    def forgo(self, reason: MatchEngineError) -> None:
        """Mark the client as open without opening a session at the cluster; every command then raises ``reason``."""
        self._begin_open()
        self._opening.has_succeeded = True
        self.driver.end(reason)

    def begin_call(self) -> None:
        """Register a call, so that :attr:`is_needed` stays true from now on.

        Raises RefusedError in another event loop, and StoppedError after :meth:`close`.
        """
        self._require_usable()
        self._has_had_calls = True

    def _require_usable(self) -> None:
        loop = asyncio.get_running_loop()
        if self._loop is not loop:
            require_grpc_threads()
            if self._loop is not None:
                raise RefusedError("the client was opened in another event loop; make a new one in each asyncio.run()")
            self._loop = loop
        if self.state is SessionState.CLOSED:
            raise StoppedError("the client was closed")

    async def close(self) -> None:
        """Fail the unanswered commands with StoppedError, and try for a limited time to end the session."""
        self.state = SessionState.CLOSED
        self.driver.end(StoppedError("the client was closed"))
        await self._opening.abandon()
        await self._calls.close()
        await self._calls.close_sessions(self.leader)

    # --- after the end of a session --------------------------------------------------------

    def renew(self) -> None:
        """Start opening a new session after a SessionExpiredError or a SessionClosedError, or after a refused renewal.

        Later commands wait for the new session, as they do for a new leader.
        """
        self._gap = None
        if not (isinstance(self.state, Ended) and self._opening.has_succeeded):
            return
        error = self.state.error
        was_renewal_refused = isinstance(error, SessionRefusedError) and self.streams and not self.session_id
        if isinstance(error, SessionExpiredError) or was_renewal_refused:
            self.begin_call()
            self.state = SessionState.OPEN
            self._begin_anew()

    def _begin_anew(self) -> None:
        self._has_leader.clear()
        self.driver.commands = CommandQueue()
        self.driver.begin()

    def _renew_or_raise(self) -> None:
        """If the session has ended, begin a new one where that is allowed, and otherwise raise the reason."""
        if isinstance(self.state, Ended) and self._may_renew(self.state):
            logger.warning("the session has ended, and a new one is opened: %(why)s", {"why": self.state.error})
            self._calls.replaced_id = self.session_id or self._calls.replaced_id
            self.state = SessionState.OPEN
            self._begin_anew()
        else:
            self._raise_if_over()

    def _may_renew(self, ended: Ended) -> bool:
        was_open = bool(self.streams)
        return self._is_self_renewing and was_open and not ended.owes_news and _allows_renewal(ended.error)

    async def _until_connected(self) -> None:
        await self._has_leader.wait()
        self._raise_if_over()

    def _raise_if_over(self) -> None:
        if isinstance(self.state, Ended):
            self.state.owes_news = False
            raise self.state.error
        if self.state is SessionState.CLOSED:
            raise StoppedError("the client was closed")

    # --- commands --------------------------------------------------------------------------

    async def submit(
        self, command: C, heard: Callable[[Any], None] | None = None, *, keeps: bool = True, deadline_s: float = inf
    ) -> asyncio.Future[A]:
        """Queue one command, after waiting for a slot in the window; the future gets its answer.

        ``heard``, if given, is called with every response unless the future is cancelled; a sliced answer has several.
        With ``keeps`` the future gets the joined responses, and otherwise only the last one.  With a ``deadline_s``, it
        also waits for a leader, and raises TooLateError if the answer would come after that time.
        """

        async def enqueue() -> Ticket[A]:
            await self._take_turn(deadline_s, needs_leader=deadline_s < inf)
            if self._gap is not None:
                gap, self._gap = self._gap, None
                raise gap
            ticket: Ticket[A] = Ticket(asyncio.get_running_loop().create_future(), heard, keeps=keeps)
            if self._reports_gaps:
                self._last_submitted = ticket
            self.driver.add(command, ticket)
            return ticket

        await self.until_open()
        return (await self._slots.fill(enqueue, deadline_s)).future

    async def submit_batch(
        self, take: Callable[[], Sequence[tuple[C, Ticket[A]]]], *, needs_leader: bool = True
    ) -> Ticket[A] | None:
        """Wait for one slot and for a leader, queue the commands from ``take()``, and return the last one's ticket.

        Once queued, these commands cannot be withdrawn.  So ``take`` runs as late as possible, and can omit the calls
        that were given up during the wait, or all of them.
        """

        async def enqueue() -> Ticket[A] | None:
            await self._take_turn(needs_leader=needs_leader)
            ticket = None
            for command, ticket in take():
                self.driver.add(command, ticket)
            return ticket

        await self.until_open()
        return await self._slots.fill(enqueue)

    async def submit_when_ready(self, prepare: Callable[[], Prepared[C] | None]) -> asyncio.Future[A] | None:
        """As :meth:`submit_batch`, for at most one command; the future gets its last response."""

        def take() -> list[tuple[C, Ticket[A]]]:
            if (prepared := prepare()) is None:
                return []
            command, heard = prepared
            return [(command, Ticket(asyncio.get_running_loop().create_future(), heard, keeps=False))]

        ticket = await self.submit_batch(take)
        return None if ticket is None else ticket.future

    async def call(self, command: C, on_queued: Callable[[bool], None], deadline_s: float = inf) -> A:
        """Queue the request of a unary method, and return its answer.  For ``deadline_s`` see :meth:`submit`.

        If the caller gives up while no node can have the command, the command is withdrawn.  Otherwise the session
        keeps retrying.  ``on_queued`` gets True when the command enters the queue, and False if it is withdrawn.
        """

        async def enqueue() -> Ticket[A]:
            await self._take_turn(deadline_s)
            ticket: Ticket[A] = Ticket(asyncio.get_running_loop().create_future(), None, keeps=False)
            ticket.on_end = (self._call_ended,)
            self.queued_calls += 1
            self.driver.add(command, ticket)
            on_queued(True)
            return ticket

        await self.until_open()
        ticket = await self._slots.fill(enqueue, deadline_s)
        try:
            return await ticket.future
        except asyncio.CancelledError:
            if self.driver.commands.withdraw(ticket):
                on_queued(False)
                ticket.end()
            raise

    def _call_ended(self) -> None:
        self.queued_calls -= 1

    async def _take_turn(self, deadline_s: float = inf, *, needs_leader: bool = True) -> None:
        """Return when the caller may queue its command.

        A caller that needs no leader must neither wait for one nor overtake others, so it takes the line along.
        """
        self._renew_or_raise()
        must_wait = needs_leader and not self.has_stream
        if must_wait or self._waiting_in_line:
            self._waiting_in_line += 1
            try:
                if must_wait:
                    await self._line_moves.wait()
                else:
                    self._move_line()
                    await asyncio.sleep(0)  # earlier callers have been woken, but have not run yet
            finally:
                self._waiting_in_line -= 1
            self._raise_if_over()
        if deadline_s < inf:
            self._slots.require_time(deadline_s, self._calls.timeout_s)

    def _move_line(self) -> None:
        self._line_moves.set()
        self._line_moves.clear()

    # --- calls to the leader without a sequence number -------------------------------------

    async def ask_leader[T](self, ask: Callable[[str], Awaitable[T]]) -> T:
        """Return the result of ``ask(address)`` for the leader; if another node takes over meanwhile, ask that node.

        ``ask`` must not change the cluster, must have its own timeout, and must not raise gRPC errors.
        """
        leader = self.leader
        while True:
            try:
                return await self._calls.while_leading(leader, ask(leader))
            except grpc.aio.AioRpcError as error:
                successor = failure(error).hint
            self.driver.moved_from(leader, successor)
            leader = successor

    async def call_leader[T](self, call: Callable[[str], Awaitable[T]]) -> T:
        """Wait for a leader, and make one ``call`` with its address.

        Commands may overtake the call.  Raises gRPC's errors, and the same errors as :meth:`submit`.
        """
        check_cancelled = cancellation_check()
        await self.until_open()
        self._renew_or_raise()
        await self._until_connected()
        leader = self.leader
        try:
            return await self._calls.while_leading(leader, call(leader))
        except grpc.aio.AioRpcError as error:
            hint = failure(error).hint
            # The call may just have been stuck behind the stream's commands.  Keep the stream in that case, because
            # a new stream would resend them all.
            is_stream_watched = hint == leader and self.in_flight > 0
            if error.code() is grpc.StatusCode.UNAVAILABLE and not is_stream_watched:
                self.driver.moved_from(leader, hint)
            raise
        except asyncio.CancelledError:
            check_cancelled()  # unless this task was cancelled, the call ended because its channel was closed
            raise StoppedError("the client was closed") from None

    # --- SessionOwner ----------------------------------------------------------------------

    def open_stream(self, address: str) -> CommandStream:
        """A stream to the node; its answers go to the driver."""
        return self._new_stream(self, self._calls, address)

    def session_opened(self) -> None:
        """Do nothing: the session has its id, but :meth:`open` also waits for a stream."""

    def session_over(self, error: MatchEngineError, tickets: list[Ticket[A]]) -> None:
        """Fail the unanswered commands in ``tickets`` with ``error``, because the session has ended."""
        is_unknown = isinstance(error, SessionExpiredError) and error.is_unexplained
        if is_unknown and self.acknowledged and self._calls.may_have_rolled_back:
            error = rolled_back("the cluster knows nothing of this session, so unless it expired long ago,")
        is_anyone_waiting = any(not ticket.future.done() for ticket in tickets)
        owes_news = isinstance(error, SessionRolledBackError) and not is_anyone_waiting
        self._enter(Ended(error, owes_news))
        if self._last_submitted in tickets:
            self._gap = error
        for ticket in tickets:
            ticket.fail(error)
            ticket.end()
        self._has_leader.set()
        self._move_line()

    def sliced(self, ticket: Ticket[A], response: Any) -> None:
        """Handle a slice of an answer other than the last."""
        ticket.take(self.wire, response, is_last=False)

    def answered(self, ticket: Ticket[A], response: Any) -> None:
        """Handle an answer, or its last slice, and complete the command."""
        if ticket is self._last_submitted:
            self._last_submitted = None  # the ticket would keep an arbitrarily large answer in memory
        if ticket.on_end:
            ticket.end()
            self._nodes.answered(self.driver.leader)
        try:
            ticket.take(self.wire, response, is_last=True)
        except Exception as error:
            # The command has left the queue, so the end of the session would not reach its caller.
            ticket.fail(self._calls.error_for(error))
            raise

    def conversing(self, *, on: bool) -> None:
        """Record that a stream to the leader has opened (``on``) or closed."""
        if on:
            self._has_leader.set()
            self._move_line()
        else:
            self._has_leader.clear()

    def _end(self, error: MatchEngineError) -> None:
        if not self.driver.is_over:
            self.driver.end(error)

    def _stop(self) -> None:
        self._enter(SessionState.IDLE)
        self.driver.stop()
        self._calls.cancel()


def _allows_renewal(ending: MatchEngineError) -> bool:
    """Whether a new session may be opened automatically after this error; not if an operator closed the old one."""
    if isinstance(ending, SessionClosedError):
        return not ending.is_by_operator
    return isinstance(ending, SessionExpiredError | SessionRefusedError | UnknownOutcomeError)
