"""Commands with a deadline, which are executed by that time or never; from library level 6 on.

Such a command sets the flag :data:`TIMED` in its ``acknowledged`` field, so it needs no new kind of envelope.  Its
payload begins as follows, ahead of any idempotency key::

    i64 the deadline, in nanoseconds since the epoch

Rules of this file.  A command is late if its entry's timestamp is after its deadline.  The session table's time is used
only for an entry without a timestamp, because that time moves only forward unless an operator repairs it.  If it were
always used, one timestamp from a fast clock would make every later command late.  A late command consumes its sequence
number, but not its idempotency key.  Each command in an entry has its own deadline and key.
"""

from struct import Struct
from typing import Final

from matchengine.replication.sessions.envelopes import SessionCommand
from matchengine.replication.sessions.request_table import TABLED, table_of

#: The bit in ``acknowledged`` that marks a command with a deadline.  No real acknowledgement is this large.
TIMED: Final = 1 << 62
_DEADLINE: Final = Struct("<q")
_LONG_AGO_NS: Final = -1


def with_deadline(command: SessionCommand, deadline_ns: int) -> SessionCommand:
    """Encode the deadline into the command, as it is stored in the log."""
    payload = _DEADLINE.pack(deadline_ns) + command.payload
    return SessionCommand(command.session_id, command.sequence, command.acknowledged | TIMED, payload)


def stand_in_for(command: SessionCommand) -> SessionCommand:
    """An empty command that is always late.  It uses up the sequence, or gets the answer to an earlier attempt."""
    acknowledged = command.acknowledged % TABLED  # without the flags
    return with_deadline(SessionCommand(command.session_id, command.sequence, acknowledged, b""), _LONG_AGO_NS)


def earliest_deadline(command: SessionCommand) -> int | None:
    """The command's deadline, or the earliest deadline in its request table; None if it has neither."""
    if command.acknowledged < TABLED:  # the lowest flag
        return None
    table = table_of(command)
    return _deadline_of(command) if table is None else min(table.deadlines)


def _deadline_of(command: SessionCommand) -> int | None:
    if not command.acknowledged & TIMED or len(command.payload) < _DEADLINE.size:
        return None
    deadline_ns: int = _DEADLINE.unpack_from(command.payload)[0]
    return deadline_ns


def split_deadline(command: SessionCommand) -> tuple[SessionCommand, int | None]:
    """The inverse of :func:`with_deadline`; a command without a deadline is returned unchanged, with None."""
    deadline_ns = _deadline_of(command)
    if deadline_ns is None:
        return command, None
    payload = command.payload[_DEADLINE.size :]
    return SessionCommand(command.session_id, command.sequence, command.acknowledged - TIMED, payload), deadline_ns
