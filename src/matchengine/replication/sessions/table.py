"""The table of open sessions, with the rules of library level 0; the rules of level 1 are in ``bounded.py``."""

from typing import Final

import msgspec

from matchengine.replication.contracts.levels import KEY_SHARES, LASTING_IDS, SESSION_RULES
from matchengine.replication.sessions.envelopes import SESSION_OK, SessionStatus
from matchengine.util.answers import Answer, size_of

#: The latest time that a snapshot can hold.  Timestamps are clamped to it, as a leader's clock may be arbitrarily
#: wrong.
LAST_STAMP: Final = 2**63 - 1


class SessionLimits(msgspec.Struct, frozen=True):
    """Limits on the session table.  They are replicated behaviour, so a level's limits never change."""

    sessions: int = 4096
    #: How many answers, and how many bytes, a session may cache before its client has to acknowledge some.
    answers_per_session: int = 1024
    answer_bytes_per_session: int = 32 * 1024 * 1024
    #: The bytes of cached answers in all sessions together.  At library level 0, each session may still cache one
    #: answer beyond this limit.  From level 1 on, sessions that hold more than :attr:`allowance` are evicted to make
    #: room.
    answer_bytes: int = 128 * 1024 * 1024
    #: From level 1 on: sessions per client name, so that a client that opens sessions in a loop cannot take them all.
    sessions_per_name: int = 1024
    #: From level 1 on: how many ended sessions are remembered, with the reason.
    endings: int = 4096
    #: From level 4 on: the largest answer that is cached for an idempotency key, and the total bytes for all keys.
    first_answer_bytes: int = 256 * 1024
    first_answers_bytes: int = 32 * 1024 * 1024
    #: From level 8 on: the eviction of expired keys, which runs whenever an answer is cached, stops after this many
    #: keys.  None for no limit.
    aged_keys_at_once: int | None = None
    #: From level 10 on: the further bytes for request ids that are older than all other keys.
    old_ids_bytes: int = 0

    @property
    def allowance(self) -> int:
        """The bytes of cached answers that a session may hold without ever being evicted.

        It is chosen so that ``answer_bytes`` suffices for every session's allowance plus one session's
        ``answer_bytes_per_session``.
        """
        return max(0, self.answer_bytes - self.answer_bytes_per_session) // self.sessions


#: The limits of library level 0, and the limits of levels 1 to 7.  The latter leave room for three answers of 176 MB,
#: which is the size of the answer to a sweep of 1,000,000 orders.
LIMITS: Final = (SessionLimits(), SessionLimits(answer_bytes=512 * 1024 * 1024))
#: The limits from level 8 on.  A single caller may fill seven eighths of the cache of idempotency keys.  An order with
#: a request id and three reports takes about 780 bytes there, so that is enough for a minute at 5,000 orders a second.
#: Evicting that many keys at once would pause every node, hence ``aged_keys_at_once``.
_WITH_KEY_SHARES: Final = msgspec.structs.replace(
    LIMITS[SESSION_RULES], first_answers_bytes=256 * 1024 * 1024, aged_keys_at_once=4096
)
_WITH_LASTING_IDS: Final = msgspec.structs.replace(_WITH_KEY_SHARES, old_ids_bytes=32 * 1024 * 1024)


def limits_at(library_level: int) -> SessionLimits:
    """The limits of a library level."""
    if library_level >= LASTING_IDS:
        return _WITH_LASTING_IDS
    if library_level >= KEY_SHARES:
        return _WITH_KEY_SHARES
    return LIMITS[min(library_level, SESSION_RULES)]


class Session:
    """One client's session.  ``answers`` caches the unacknowledged answers by sequence number, in ascending order.

    ``number`` is the index of the entry that opened the session, and ``last`` is the highest sequence number that its
    commands have consumed.  At library level 0, expiry uses ``last_active``, the log's time at the session's last
    entry.  From level 1 on it uses ``last_entry``, the index of that entry.
    """

    __slots__ = (
        "acknowledged",
        "answer_bytes",
        "answers",
        "last",
        "last_active",
        "last_entry",
        "name",
        "number",
    )

    def __init__(self, name: str, number: int, now: int) -> None:
        self.name = name
        self.number = number
        self.last = 0
        self.acknowledged = 0
        self.last_active = now
        self.last_entry = number
        self.answers: dict[int, Answer] = {}
        self.answer_bytes = 0

    def acknowledge(self, sequence: int) -> int:
        """Drop the answers up to ``sequence``; returns the bytes freed."""
        freed = 0
        while self.acknowledged < sequence and self.acknowledged < self.last:
            self.acknowledged += 1
            freed += size_of(self.answers.pop(self.acknowledged))
        self.answer_bytes -= freed
        return freed

    def held_beyond(self, acknowledged: int) -> tuple[int, int]:
        """The number and total bytes of the answers that would remain after acknowledging ``acknowledged``."""
        kept = [size_of(answer) for sequence, answer in self.answers.items() if sequence > acknowledged]
        return len(kept), sum(kept)


class SessionTable:
    """All open sessions.  ``now`` is the highest entry timestamp, in nanoseconds, since time was last set back."""

    def __init__(self, limits: SessionLimits) -> None:
        self.limits = limits
        self.now = 0
        self.sessions: dict[int, Session] = {}
        #: Bytes of the answers of all sessions.
        self.answer_bytes = 0

    # --- reading ---------------------------------------------------------------------------

    def missing(self, session_id: int) -> SessionStatus:
        """The status for a session that is not open."""
        del session_id  # this level does not remember ended sessions
        return SessionStatus.UNKNOWN_SESSION

    def room(self, name: str) -> SessionStatus:
        """OK if one more session of this name can be opened, otherwise the status of the refusal."""
        del name  # this level has no bound per name
        full = len(self.sessions) >= self.limits.sessions
        return SessionStatus.TOO_MANY_SESSIONS if full else SessionStatus.OK

    def is_full(self, session: Session) -> bool:
        """Whether a session that holds answers must acknowledge some before it may execute another command."""
        beyond_all = self.answer_bytes >= self.limits.answer_bytes
        return beyond_all or self.is_full_with(len(session.answers), session.answer_bytes)

    def is_full_with(self, answers: int, answer_bytes: int) -> bool:
        """Whether a session with this many answers and bytes is full, regardless of what others hold."""
        limits = self.limits
        return answers >= limits.answers_per_session or answer_bytes >= limits.answer_bytes_per_session

    # --- changing --------------------------------------------------------------------------

    def open(self, session_id: int, name: str, index: int) -> tuple[SessionStatus, int]:
        """Open a session, whose id is the index of the entry that opens it."""
        del session_id
        status = self.room(name)
        if status is not SessionStatus.OK:
            return status, 0
        self.sessions[index] = Session(name, index, self.now)
        return status, index

    def keep_alive(self, session_id: int, index: int) -> SessionStatus:
        """Note that the session's client is alive."""
        session = self.sessions.get(session_id)
        if session is None:
            return self.missing(session_id)
        session.last_active = self.now
        session.last_entry = index
        return SessionStatus.OK

    def close(self, session_id: int) -> SessionStatus:
        """Remove the session and its answers."""
        session = self.sessions.pop(session_id, None)
        if session is None:
            return self.missing(session_id)
        self.answer_bytes -= session.answer_bytes
        return SessionStatus.OK

    def end_all(self, index: int) -> int:
        """Close all sessions, at the entry with this index; returns how many."""
        del index  # this level does not remember ended sessions
        ended = list(self.sessions)
        for session_id in ended:
            self.close(session_id)
        return len(ended)

    def expire(self, idle_ns: int) -> int:
        """Close every session idle for longer than ``idle_ns`` of log time; returns how many there were."""
        idle = [i for i, s in self.sessions.items() if self.now - s.last_active > idle_ns]
        for session_id in idle:
            self.close(session_id)
        return len(idle)

    def admit(self, session: Session, index: int, sequence: int, acknowledged: int) -> SessionStatus | Answer:
        """Decide on the command at ``index``: OK to execute it now, its first answer if it is a retry, or a refusal."""
        # Even a refused command shows that the client is alive, and its acknowledgement counts.
        session.last_active = self.now
        session.last_entry = index
        if acknowledged > session.acknowledged:
            self.answer_bytes -= session.acknowledge(acknowledged)
        if sequence <= session.acknowledged:
            return SessionStatus.ALREADY_ACKNOWLEDGED
        if sequence <= session.last:
            return session.answers[sequence]
        if sequence != session.last + 1:
            # An earlier command was lost.  Executing this one would break the order in which the client sent them.
            return SessionStatus.SEQUENCE_GAP
        # A session with no cached answers may always execute a command, so that other sessions cannot starve it.
        return SessionStatus.SESSION_FULL if session.answers and self.is_full(session) else SESSION_OK

    def keep(self, session: Session, answer: Answer) -> Answer:
        """Keep the answer to the session's next command, and return it."""
        session.last += 1
        session.answers[session.last] = answer
        size = size_of(answer)
        session.answer_bytes += size
        self.answer_bytes += size
        if self.answer_bytes > self.limits.answer_bytes:
            self._make_room(session)
        return answer

    def _make_room(self, executing: Session) -> None:
        """Do nothing.  Library level 0 evicts no sessions; it refuses further commands (see :meth:`is_full`)."""
