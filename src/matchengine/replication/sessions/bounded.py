"""The session rules of library level 1.

Compared with level 0: the leader chooses session ids, the sessions of one client name are bounded, and expiry does not
depend on the stamps of entries.  A session is closed to make room for others only if it holds more than its allowance.
Which sessions have ended, and why, is remembered.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from operator import itemgetter

import msgspec

from matchengine.replication.sessions.envelopes import LastEntry, SessionStatus, answered_at
from matchengine.replication.sessions.table import Session, SessionLimits, SessionTable


class EndReason(IntEnum):
    """Why a session was ended by others than its client; the numbers are in snapshots."""

    EVICTED = 1
    EXPIRED = 2
    ENDED_BY_OPERATOR = 3


_STATUS = {
    EndReason.EVICTED: SessionStatus.EVICTED,
    EndReason.EXPIRED: SessionStatus.EXPIRED,
    EndReason.ENDED_BY_OPERATOR: SessionStatus.ENDED_BY_OPERATOR,
}


class Ending(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A session that was ended by the entry at ``index``; ``answer_bytes`` is what it held then."""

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
        #: The sessions that ended last, by id, the oldest end first.
        self.endings: dict[int, Ending] = {}

    def adopt(self, table: SessionTable, index: int) -> None:
        """Take over the sessions of a table of level 0, with the entry at ``index`` as the last one of each."""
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
        """Whether the session must acknowledge answers first; what others hold does not matter at this level."""
        return self.is_full_with(len(session.answers), session.answer_bytes)

    def last_entries(self) -> Iterator[LastEntry]:
        """Every session with its last entry."""
        return (LastEntry(session_id, s.last_entry) for session_id, s in self.sessions.items())

    # --- changing --------------------------------------------------------------------------

    def open(self, session_id: int, name: str, index: int) -> tuple[SessionStatus, int]:
        """Open a session with this id, which must not be in use or that of a remembered session."""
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
        """Do nothing: a leader with a wrong clock could end every session by its stamps."""
        del idle_ns
        return 0

    def expire_sessions(self, idle: Iterable[LastEntry], index: int) -> int:
        """Close the sessions in ``idle`` whose last entry is still the one given; returns how many."""
        ended = 0
        for each in idle:
            session = self.sessions.get(each.session_id)
            # Otherwise the client was heard after the leader had proposed this entry.
            if session is not None and session.last_entry == each.entry:
                self._end(each.session_id, session, EndReason.EXPIRED, index)
                ended += 1
        return ended

    def end_number(self, number: int, index: int) -> int:
        """Close the session that the entry ``number`` opened; returns how many."""
        return self._end_all([(i, s) for i, s in self.sessions.items() if s.number == number], index)

    def end_named(self, name: str, index: int) -> int:
        """Close all sessions of this name; returns how many."""
        return self._end_all([(i, s) for i, s in self.sessions.items() if s.name == name], index)

    def _make_room(self, executing: Session) -> None:
        """Close sessions that hold more than their allowance, until all answers fit.

        The one whose oldest answer has waited longest goes first: its client is the least likely to come back.  The one
        that has just executed stays, or its client could never see the answer.
        """
        allowance = self.limits.allowance
        holders = [
            (answered_at(next(iter(s.answers.values()))), session_id)
            for session_id, s in self.sessions.items()
            if s.answer_bytes > allowance and s is not executing
        ]
        # Sessions that hold the same answer stay in the order of their opening, so all replicas have the same order.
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
        """Remember why a session ended, and forget the oldest end if there are too many."""
        self.endings[ending.id] = ending
        if len(self.endings) > self.limits.endings:
            del self.endings[next(iter(self.endings))]
