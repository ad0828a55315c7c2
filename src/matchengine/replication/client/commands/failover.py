"""Keeps one session at the leader: finds it, opens the session and a stream, and starts again when the leader changes.

It retries without a limit; only an answer of the cluster or the owner ends the session.  There is no IO and no clock,
so the simulator runs the same code.

    state       event                                              next state
    searching   a node leads                                       opening, or conversing if there is a session
    opening     the session is open                                conversing
    opening     the call failed, or the id is taken                pausing
    conversing  the stream failed, or the node is silent too long  pausing
    conversing  another node leads                                 conversing, with that one
    conversing  a call of its own finds that the leader has moved  pausing
    pausing     a random time has passed                           searching
    any         the cluster refuses the session, or it is stopped  over

Each change of state begins an attempt, and callbacks of earlier attempts are ignored.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from matchengine.errors import MatchEngineError, SessionRefusedError
from matchengine.replication.client.commands.command_queue import (
    TIMEOUT_S,
    CommandQueue,
    MovedError,
    ProgressTimeout,
    Suspicion,
    check_status,
    ending_of,
    status_name,
)
from matchengine.replication.client.contracts import (
    ATTEMPT_S,
    CallFailure,
    CommandStream,
    Opened,
    SessionOwner,
    SessionWorld,
    SliceBounds,
)
from matchengine.replication.client.nodes.leader_search import LeaderSearch, pause_s
from matchengine.replication.client.nodes.patience import Patience
from matchengine.replication.sessions import SessionStatus
from matchengine.util.link_timeout import LinkTimeout

KEEP_ALIVE_S: Final = 15.0


class SessionDriver[C, T]:
    """Drives one session, whose commands are in ``commands``.

    ``leader`` is the address of the last known leader, ``streams`` the number of streams so far.  ``is_over`` after the
    end of the session.  It looks for the leader at ``addresses`` and at the ``members()`` that its owner has learned.
    ``size_of`` returns the bytes of a command.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        cluster: SessionWorld,
        owner: SessionOwner[T],
        members: Callable[[], Sequence[str]] = tuple,
        size_of: Callable[[Any], int] = len,
        patience: Patience | None = None,
    ) -> None:
        self._patience = patience or Patience(ATTEMPT_S)
        self.commands: CommandQueue[C, T] = CommandQueue()
        self.leader = ""
        self.streams = 0
        self._cluster = cluster
        self._owner = owner
        self._search = LeaderSearch(addresses, cluster, members=members)
        self._size_of = size_of
        #: How long ``leader`` may be silent.
        self._link = LinkTimeout(TIMEOUT_S)
        self._stream: CommandStream | None = None
        self._progress_before_stream = 0
        #: The number of the current attempt; callbacks of earlier ones are ignored.
        self._attempt = 0
        #: Increases when the session begins or stops, which ends the earlier keep-alives.
        self._life = 0
        self.is_over = False

    # --- the owner's side ------------------------------------------------------------------

    @property
    def is_conversing(self) -> bool:
        """Whether there is a stream to a leader."""
        return self._stream is not None

    @property
    def has_stream_answered(self) -> bool:
        """Whether there is a stream, and an answer has come on it."""
        return self.is_conversing and self.commands.progress > self._progress_before_stream

    @property
    def known_addresses(self) -> tuple[str, ...]:
        """Where it looks for the leader."""
        return self._search.known_addresses

    def begin(self) -> None:
        """Find the leader and open the session, if it is not open yet."""
        self.is_over = False
        self._life += 1
        self._keep_alive(self._life, self.commands.acknowledged)
        self._turn()
        self._search.begin(self._found)

    def stop(self) -> None:
        """Stop everything."""
        self.is_over = True
        self._life += 1
        self._turn()

    def add(self, command: C, ticket: T) -> None:
        """Queue a command."""
        self.commands.add(command, ticket)
        self.write()

    def write(self) -> None:
        """Have the stream write what it can of the queue."""
        if self._stream is not None:
            self._stream.write()

    def end(self, error: MatchEngineError) -> None:
        """End the session with this error."""
        self.stop()
        self._owner.session_over(error, self.commands.give_up())

    def moved_from(self, leader: str, hint: str) -> None:
        """A single call to ``leader`` has failed; ``hint`` is the address of another leader, if the node sent it."""
        if self._stream is not None and self.leader == leader:
            self._search_again(hint)

    # --- the stream's side -----------------------------------------------------------------

    def take(
        self, stream: CommandStream, sequence: int, status: int, response: Any, part: SliceBounds | None = None
    ) -> None:
        """Take a response from ``stream``."""
        if stream is not self._stream:
            return
        try:
            ticket, is_last = self.commands.answered(sequence, status, part)
        except MovedError:
            self._search_again("")
        except MatchEngineError as error:
            self.end(error)
        else:
            deliver = self._owner.answered if is_last else self._owner.sliced
            deliver(ticket, response)

    def failed(self, stream: CommandStream, failure: CallFailure) -> None:
        """``stream`` has ended."""
        if stream is not self._stream:
            return
        if failure.may_retry:
            self._search_again(failure.hint)
        else:
            self.end(SessionRefusedError(failure.text))

    # --- from one leader to the next -------------------------------------------------------

    def _turn(self) -> int:
        """End the current attempt; returns the number of the next one."""
        self._attempt += 1
        self._search.stop()
        stream, self._stream = self._stream, None
        if stream is not None:
            self.commands.stream_ended()
            stream.cancel()
        return self._attempt

    def _search_again(self, hint: str) -> None:
        self._search.hint(hint)
        attempt = self._turn()

        def search() -> None:
            if self._attempt == attempt:
                self._search.begin(self._found)

        self._cluster.later(pause_s(self._cluster.jitter()), search)

    def _found(self, address: str) -> None:
        if address != self.leader:
            self._link = LinkTimeout(TIMEOUT_S)
            self._patience.forget()
        self.leader = address
        if self.commands.session_id:
            self._owner.session_opened()
            self.open_stream()
        else:
            self._open()

    def _open(self) -> None:
        attempt = self._turn()

        def done(result: Opened | CallFailure) -> None:
            if self._attempt == attempt:
                self._opened(result)

        self._cluster.open_session(self.leader, done)

    def _opened(self, result: Opened | CallFailure) -> None:
        if isinstance(result, CallFailure):
            if result.may_retry:
                self._search_again(result.hint)
            else:
                self.end(SessionRefusedError(f"session: {result.text}"))
        elif result.status == SessionStatus.ID_TAKEN:
            self._search_again("")
        elif result.status == SessionStatus.ENDED_BY_OPERATOR:  # the session that this one was to replace
            self.end(ending_of(result.status))
        elif result.status != SessionStatus.OK:
            self.end(SessionRefusedError(f"session: {result.detail or status_name(result.status)}"))
        else:
            self.commands.session_id = result.session_id
            self._owner.session_opened()
            self.open_stream()

    def open_stream(self) -> None:
        """Open a stream to the leader, in place of the present one.  Unanswered commands are written again."""
        attempt = self._turn()
        self.streams += 1
        self._progress_before_stream = self.commands.progress
        self._stream = self._owner.open_stream(self.leader)
        self._stream.write()
        in_flight_bytes = partial(self.commands.in_flight_bytes, self._size_of)
        self._start_watchdog(attempt, ProgressTimeout(ATTEMPT_S, self.commands.progress, self._link, in_flight_bytes))

    # --- silence ---------------------------------------------------------------------------

    def _start_watchdog(self, attempt: int, timeout: ProgressTimeout) -> None:
        """Leave a silent node that owes answers: at once if it no longer leads, otherwise after more time."""
        self._cluster.later(ATTEMPT_S, lambda: self._check_progress(attempt, timeout))

    def _check_progress(self, attempt: int, timeout: ProgressTimeout) -> None:
        if self._attempt != attempt:
            return
        silent_s = timeout.silent_s
        suspicion = timeout.check(self.commands.in_flight, self.commands.progress)
        if suspicion is Suspicion.GONE or (suspicion is Suspicion.SILENT and self.leader in self._search.not_leading):
            self._search_again("")
            return
        if suspicion is Suspicion.NONE:
            self._patience.heard_after(silent_s + ATTEMPT_S if silent_s else 0.0)
            self._search.stop()
        elif not self._search.is_on and timeout.silent_s >= self._patience.wait_s:
            self._search.begin(partial(self._found_meanwhile, timeout))
        self._start_watchdog(attempt, timeout)

    def _found_meanwhile(self, timeout: ProgressTimeout, address: str) -> None:
        if address == self.leader:
            self._patience.heard_after(timeout.silent_s)
        else:
            self._found(address)

    # --- keeping the session ---------------------------------------------------------------

    def _keep_alive(self, life: int, acknowledged: int) -> None:
        """Send a keep-alive whenever there was no answer for some time."""

        def check() -> None:
            if self._life != life:
                return
            if self.commands.acknowledged == acknowledged and self._stream is not None:
                self._send_keep_alive()
            self._keep_alive(life, self.commands.acknowledged)

        self._cluster.later(KEEP_ALIVE_S, check)

    def _send_keep_alive(self) -> None:
        attempt = self._attempt

        def done(result: int | CallFailure) -> None:
            if self._attempt == attempt:
                self._keep_alive_answered(result)

        self._cluster.keep_alive(self.leader, self.commands.session_id, done)

    def _keep_alive_answered(self, result: int | CallFailure) -> None:
        if isinstance(result, CallFailure):
            # With waiting commands, their own timeout decides.  Without any, only this call shows that the node no
            # longer leads, and the session would expire at the new leader.
            if result.may_retry and not self.commands:
                self._search_again(result.hint)
            return
        try:
            check_status(0, result)
        except MatchEngineError as error:
            self.end(error)
