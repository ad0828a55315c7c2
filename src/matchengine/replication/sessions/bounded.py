"""The session rules of library level 1.

At level 0, one client can use up all sessions or all memory for answers, and a wrong clock can expire every session.
From level 1 on, the leader draws random session ids, the number of sessions per client name is limited, and expiry does
not depend on entry timestamps.  A session is evicted to make room for others only if its cached answers exceed
:attr:`SessionLimits.allowance`.  The table remembers the sessions that ended most recently, and why, except for those
that their clients closed.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum
from operator import itemgetter

import msgspec

from matchengine.replication.sessions.envelopes import LastEntry, SessionStatus, answered_at
from matchengine.replication.sessions.table import Session, SessionLimits, SessionTable


class EndReason(IntEnum):
    """Why a session ended without its client closing it.  The numbers are stored in snapshots."""

    EVICTED = 1
    EXPIRED = 2
    ENDED_BY_OPERATOR = 3


_STATUS = {
    EndReason.EVICTED: SessionStatus.EVICTED,
    EndReason.EXPIRED: SessionStatus.EXPIRED,
    EndReason.ENDED_BY_OPERATOR: SessionStatus.ENDED_BY_OPERATOR,
}


class Ending(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A session that was ended by the entry at ``index``; ``answer_bytes`` is the size of its cached answers then."""

    id: int
    number: int
    name: str
    reason: EndReason
    index: int
    answer_bytes: int


class BoundedTable(SessionTable):
    """The table from library level 1 on."""

    def __init__(self, limits: SessionLimits) -> None:
        super().__init__(limits)
        #: The number of sessions of each client name.
        self.names: dict[str, int] = {}
        #: The most recently ended sessions by id, oldest first, without those that their clients closed.
        self.endings: dict[int, Ending] = {}

    def adopt(self, table: SessionTable, index: int) -> None:
        """Take over the sessions of a level 0 table, and treat ``index`` as each session's last entry."""
        self.now = table.now
        self.answer_bytes = table.answer_bytes
        for session_id, session in table.sessions.items():
            session.last_entry = index
            self.add(session_id, session)

    def add(self, session_id: int, session: Session) -> None:
        """Add a session whose answers are counted in ``answer_bytes`` already."""
        self.sessions[session_id] = session
        self.names[session.name] = self.names.get(session.name, 0) + 1

    # --- reading ---------------------------------------------------------------------------

    def missing(self, session_id: int) -> SessionStatus:
        """The status for a session that is not open: why it ended, if that is remembered."""
        ending = self.endings.get(session_id)
        return SessionStatus.UNKNOWN_SESSION if ending is None else _STATUS[ending.reason]

    def room(self, name: str) -> SessionStatus:
        """OK if one more session of this name can be opened, otherwise the status of the refusal."""
        if self.names.get(name, 0) >= self.limits.sessions_per_name:
            return SessionStatus.TOO_MANY_OF_NAME
        return super().room(name)

    def is_full(self, session: Session) -> bool:
        """Whether the session must acknowledge answers first; at this level, other sessions' usage does not matter."""
        return self.is_full_with(len(session.answers), session.answer_bytes)

    def last_entries(self) -> Iterator[LastEntry]:
        """Every session with its last entry."""
        return (LastEntry(session_id, s.last_entry) for session_id, s in self.sessions.items())

    # --- changing --------------------------------------------------------------------------

    def open(self, session_id: int, name: str, index: int) -> tuple[SessionStatus, int]:
        """Open a session with this id if there is room; ID_TAKEN for 0 and the id of an open or remembered session."""
        if session_id == 0 or session_id in self.sessions or session_id in self.endings:
            return SessionStatus.ID_TAKEN, 0
        status = self.room(name)
        if status is not SessionStatus.OK:
            return status, 0
        self.add(session_id, Session(name, index, self.now))
        return status, session_id

    def close(self, session_id: int) -> SessionStatus:
        """Remove the session and its answers."""
        session = self.sessions.get(session_id)
        if session is not None:
            left = self.names.pop(session.name) - 1
            if left:
                self.names[session.name] = left
        return super().close(session_id)

    def end_all(self, index: int) -> int:
        """Close all sessions; returns how many."""
        return self._end_all(list(self.sessions.items()), index)

    def expire(self, idle_ns: int) -> int:
        """Do nothing: with expiry by timestamps, a leader with a wrong clock could end every session."""
        del idle_ns
        return 0

    def expire_sessions(self, idle: Iterable[LastEntry], index: int) -> int:
        """Close the sessions in ``idle`` whose last entry is still the one given; returns how many."""
        ended = 0
        for each in idle:
            session = self.sessions.get(each.session_id)
            # A newer last entry means that the client was active after the leader had found it idle.
            if session is not None and session.last_entry == each.entry:
                self._end(each.session_id, session, EndReason.EXPIRED, index)
                ended += 1
        return ended

    def end_number(self, number: int, index: int) -> int:
        """Close the session that was opened by the entry at index ``number``; returns how many were closed."""
        return self._end_all([(i, s) for i, s in self.sessions.items() if s.number == number], index)

    def end_named(self, name: str, index: int) -> int:
        """Close all sessions of this name; returns how many."""
        return self._end_all([(i, s) for i, s in self.sessions.items() if s.name == name], index)

    def _make_room(self, executing: Session) -> None:
        """Evict sessions that hold more than their allowance, until all cached answers fit or no such session is left.

        The session with the oldest unacknowledged answer goes first, because its client is the least likely to come
        back.  The ``executing`` session is spared, or its client could never see the new answer.
        """
        allowance = self.limits.allowance
        holders = [
            (answered_at(next(iter(s.answers.values()))), session_id)
            for session_id, s in self.sessions.items()
            if s.answer_bytes > allowance and s is not executing
        ]
        # The sort is stable, so ties stay in the order in which the sessions were opened, the same on all replicas.
        for _, session_id in sorted(holders, key=itemgetter(0)):
            if self.answer_bytes <= self.limits.answer_bytes:
                return
            self._end(session_id, self.sessions[session_id], EndReason.EVICTED, executing.last_entry)

    def _end_all(self, sessions: list[tuple[int, Session]], index: int) -> int:
        for session_id, session in sessions:
            self._end(session_id, session, EndReason.ENDED_BY_OPERATOR, index)
        return len(sessions)

    def _end(self, session_id: int, session: Session, reason: EndReason, index: int) -> None:
        self.note(Ending(session_id, session.number, session.name, reason, index, session.answer_bytes))
        self.close(session_id)

    def note(self, ending: Ending) -> None:
        """Remember why a session ended, and forget the oldest such record if there are too many."""
        self.endings[ending.id] = ending
        if len(self.endings) > self.limits.endings:
            del self.endings[next(iter(self.endings))]
