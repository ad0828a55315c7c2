"""Replicated state of the sessions between gateways and their clients, so that another gateway can take one over.

Rules of this file.  A gateway claims a session, which gives the session a new epoch.  The epoch is a fencing token:
a change can store sequence numbers only if it carries the current epoch.  Epochs are never reused, so a stale gateway
cannot continue a session that was removed and claimed again.  A change inside a batch of orders lists the orders that
belong to it.  They are executed if and only if the change is accepted, so orders and their sequence numbers take effect
together.  The exchange does not interpret these numbers.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import IntEnum
from struct import Struct, error
from typing import Final, NamedTuple

from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    answer_header,
    mark_not_granted,
    pack_batch_header,
)
from matchengine.exchange.layout import KIND_SESSIONS
from matchengine.exchange.levels import SCHEDULED_SESSIONS
from matchengine.exchange.types import MAX_INT64

MAX_GATEWAY_SESSIONS: Final = 4_096
MAX_NAME_BYTES: Final = 64

#: The short form of a :class:`GatewaySession`: ``epoch``, ``next_in``, ``next_out``, ``answered`` and ``reported``.
_SESSION: Final = Struct("<5Q")
#: The long form of a session, with ``began`` and ``cluster``.  If both are 0, changes and snapshots use the short
#: form, so that their bytes are the same at all levels.  An answer uses the long form if any of its sessions needs it.
_DATED_SESSION: Final = Struct("<7Q")
#: Added to the action of a change whose session is in the long form.
_DATED: Final = 0x80
#: The start of a packed change: its action, and the length of the session's name, which follows.
_HEAD: Final = Struct("<BB")
#: The first command record that belongs to a change, and how many there are.
_RECORDS: Final = Struct("<HH")
_COUNT: Final = Struct("<I")
#: The last epoch and the number of sessions in a snapshot.
_TABLE: Final = Struct("<QI")


class SessionAction(IntEnum):
    """What a change does to a session; the numbers are part of the layout."""

    #: Take the session over from any gateway that has it.  It is created if it does not exist and there is room.
    CLAIM = 1
    #: Store the sequence numbers, if the change carries the session's current epoch.
    STORE = 2
    #: Remove the session.
    FORGET = 3


class GatewaySession(NamedTuple):
    """A session between a gateway and its client.  All fields are 0 if there is none; a new one has only an epoch."""

    #: The epoch of the session's latest claim, from a counter that all sessions share.
    epoch: int = 0
    #: The sequence number of the client's first message that is not in the log.  The FIX gateway stores 2^63 - 1 here
    #: to require a reset of the numbers.
    next_in: int = 0
    #: The gateway has sent no message with this number or a higher one.
    next_out: int = 0
    #: The client has read the answers to all of its messages below this number.
    answered: int = 0
    #: How many reports of its account the client has read.
    reported: int = 0
    #: When the sequence numbers started, in nanoseconds since 1970; 0 if unknown.
    began: int = 0
    #: The id of the cluster in which the numbers were stored.  Restoring a backup gives the cluster a new id.
    cluster: int = 0

    @property
    def is_dated(self) -> bool:
        """Whether ``began`` or ``cluster`` is set, which needs the level :data:`SCHEDULED_SESSIONS`."""
        return bool(self.began or self.cluster)


_NO_SESSION: Final = GatewaySession()


class SessionChange(NamedTuple):
    """A change of the session ``name``; only STORE needs the epoch and the numbers."""

    action: SessionAction
    name: str
    session: GatewaySession = _NO_SESSION


#: A change inside a batch of orders: the first command record that belongs to it, how many do, and the change itself.
type OrderedChange = tuple[int, int, SessionChange]


def pack_changes(changes: Sequence[SessionChange]) -> bytes:
    """The batch that changes sessions without any orders."""
    return pack_batch_header(KIND_SESSIONS, len(changes)) + b"".join(map(_pack_change, changes))


def read_answer(answer: bytes) -> list[GatewaySession]:
    """The sessions in the answer to a batch of :func:`pack_changes`."""
    records, count = answer[ANSWER_HEADER_BYTES:], answer_header(answer).count
    form = _DATED_SESSION if len(records) == count * _DATED_SESSION.size else _SESSION
    return [GatewaySession(*numbers) for numbers in form.iter_unpack(records)]


def pack_ordered_changes(changes: Sequence[OrderedChange]) -> bytes:
    """Pack the session changes that follow the command records in a KIND_SESSION_ORDERS batch."""
    parts = [_RECORDS.pack(first, count) + _pack_change(change) for first, count, change in changes]
    return _COUNT.pack(len(parts)) + b"".join(parts)


def _pack_change(change: SessionChange) -> bytes:
    name, is_dated = change.name.encode(), change.session.is_dated
    return _HEAD.pack(change.action + _DATED * is_dated, len(name)) + name + _pack(change.session, is_dated=is_dated)


def _pack(session: GatewaySession, *, is_dated: bool) -> bytes:
    return _DATED_SESSION.pack(*session) if is_dated else _SESSION.pack(*session[:-2])


def _form_of(action: int, level: int) -> Struct:
    """The session's layout in a change.  Below feature level SCHEDULED_SESSIONS, _DATED makes the action invalid."""
    return _DATED_SESSION if action & _DATED and level >= SCHEDULED_SESSIONS else _SESSION


def is_session_name(name: str) -> bool:
    """Whether a session can have this name."""
    return 1 <= len(name) <= MAX_NAME_BYTES and name.isascii() and name.isprintable()


class GatewaySessions:
    """The sessions by their names; at most MAX_GATEWAY_SESSIONS.  ``last_epoch`` counts the accepted claims."""

    def __init__(self, sessions: Mapping[str, GatewaySession] = {}, last_epoch: int = 0) -> None:
        self._sessions = dict(sessions)
        self.last_epoch = last_epoch

    def all(self) -> dict[str, GatewaySession]:
        """All sessions, by name."""
        return dict(sorted(self._sessions.items()))

    def execute(self, batch: bytes, count: int, level: int) -> list[bytes] | None:
        """Apply the changes in a KIND_SESSIONS batch; returns the packed sessions, or None if it is malformed."""
        try:
            changes, end = _read_changes(batch, BATCH_HEADER_BYTES, count, level)
        except ValueError:
            return None
        if end != len(batch):
            return None
        sessions = [self._change(change) for change in changes]
        is_dated = any(session.is_dated for session in sessions)
        return [_pack(session, is_dated=is_dated) for session in sessions]

    def _change(self, change: SessionChange) -> GatewaySession:
        """Apply a change if it is accepted, and return the resulting session."""
        if change.action == SessionAction.FORGET:
            self._sessions.pop(change.name, None)
        elif change.action == SessionAction.CLAIM:
            self._claim(change.name)
        else:
            self._store(change)
        return self._sessions.get(change.name, _NO_SESSION)

    def _claim(self, name: str) -> None:
        # The limit applies only to new sessions: an existing session can always be taken over.
        if name in self._sessions or len(self._sessions) < MAX_GATEWAY_SESSIONS:
            self.last_epoch += 1
            self._sessions[name] = self._sessions.get(name, _NO_SESSION)._replace(epoch=self.last_epoch)

    def _store(self, change: SessionChange) -> bool:
        """Store the numbers if the change has the session's current epoch; returns whether they were stored."""
        session = self._sessions.get(change.name)
        if session is None or session.epoch != change.session.epoch:
            return False
        self._sessions[change.name] = change.session
        return True

    def screened(self, records: bytes, changes: Iterable[OrderedChange]) -> bytes:
        """Apply the session changes in a batch of orders, and return the batch's command records.

        The commands that belong to a refused change are marked for rejection with ACCOUNT_NOT_GRANTED.
        """
        refused = [(first, count) for first, count, change in changes if not self._store(change)]
        if not refused:
            return records
        marked = bytearray(records)
        for first, count in refused:
            mark_not_granted(marked, first * COMMAND_BYTES, count)
        return bytes(marked)

    # --- snapshots -------------------------------------------------------------------------

    def pack(self) -> bytes:
        """All sessions, in snapshot format."""
        changes = [SessionChange(SessionAction.STORE, *each) for each in sorted(self._sessions.items())]
        return _TABLE.pack(self.last_epoch, len(changes)) + b"".join(map(_pack_change, changes))


def read_sessions(take: Callable[[int], bytes], level: int) -> GatewaySessions:
    """Read the output of :meth:`GatewaySessions.pack`; ``take(n)`` reads n bytes.  ValueError for invalid data."""
    found: dict[str, GatewaySession] = {}
    last_epoch, count = _TABLE.unpack(take(_TABLE.size))
    if count > MAX_GATEWAY_SESSIONS or last_epoch > MAX_INT64:
        raise ValueError(f"snapshot: {count} sessions of gateways or their epoch {last_epoch} are out of bounds")
    last = ""
    for _ in range(count):
        head = take(_HEAD.size)
        data = head + take(head[1] + _form_of(head[0], level).size)
        try:
            change, _ = _read_change(data, 0, level)
        except ValueError as cause:
            raise ValueError(f"snapshot: a session of a gateway: {cause}") from cause
        # Equal states must have equal bytes, so the sessions have to be sorted by name.
        if change.name <= last or change.action != SessionAction.STORE or not 0 < change.session.epoch <= last_epoch:
            raise ValueError(f"snapshot: the gateway's session {change.name} is out of place or has no valid epoch")
        found[change.name] = change.session
        last = change.name
    return GatewaySessions(found, last_epoch)


def _read_change(data: bytes, at: int, level: int) -> tuple[SessionChange, int]:
    """Read the change at the offset ``at``; returns it and its end offset.  ValueError if it is malformed."""
    if len(data) - at < _HEAD.size:
        raise ValueError("it is cut off")
    action, length = _HEAD.unpack_from(data, at)
    start, form = at + _HEAD.size, _form_of(action, level)
    end = start + length + form.size
    # Latin-1 decodes any bytes.  Names that are not ASCII are refused below.
    name = data[start : start + length].decode("latin-1")
    if end > len(data) or not is_session_name(name):
        raise ValueError("it is cut off, or has no valid name")
    numbers = GatewaySession(*form.unpack_from(data, start + length))
    return SessionChange(SessionAction(action - _DATED * numbers.is_dated), name, numbers), end


def _read_changes(data: bytes, at: int, count: int, level: int) -> tuple[list[SessionChange], int]:
    """Read ``count`` changes; returns them and their end offset.  ValueError if any is missing or malformed."""
    changes: list[SessionChange] = []
    for _ in range(count):
        change, at = _read_change(data, at, level)
        changes.append(change)
    return changes, at


def split_session_orders(batch: bytes, count: int, level: int) -> tuple[bytes, list[OrderedChange], bytes]:
    """Split a KIND_SESSION_ORDERS batch into its ``count`` command records, session changes and text client ids.

    Raises ValueError for a malformed batch.
    """
    start, at = BATCH_HEADER_BYTES, BATCH_HEADER_BYTES + count * COMMAND_BYTES
    changes: list[OrderedChange] = []
    try:
        (missing,) = _COUNT.unpack_from(batch, at)
        end = at + _COUNT.size
        known = 0
        for _ in range(missing):
            first, records = _RECORDS.unpack_from(batch, end)
            change, end = _read_change(batch, end + _RECORDS.size, level)
            if not known <= first <= first + records <= count or change.action != SessionAction.STORE:
                raise ValueError("a change names records of another one or none, or does more than store numbers")
            known = first + records
            changes.append((first, records, change))
    except error as cause:
        raise ValueError("the changes are cut off") from cause
    return batch[start:at], changes, batch[end:]
