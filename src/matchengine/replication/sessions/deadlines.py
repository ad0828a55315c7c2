"""Commands with a deadline, which are executed by then or never; from library level 6 on.

Such a command has :data:`TIMED` in its ``acknowledged``, so it fits every envelope.  Before its idempotency key, if it
has one, its payload begins with::

    i64 the deadline, in nanoseconds since the epoch

Rules of this file.  A command is late if its entry is stamped after its deadline.  The stamp counts and not the time of
the sessions, because one stamp from a fast clock would otherwise make every later command late.  A late command uses up
its sequence, and leaves its key free.  Deadline and key belong to the command, so the commands of one entry each have
their own.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from matchengine.replication.sessions.envelopes import SessionCommand
from matchengine.replication.sessions.request_table import TABLED, table_of

#: No command that can be executed acknowledges this many answers.
TIMED: Final = 1 << 62
_DEADLINE: Final = Struct("<q")


def with_deadline(command: SessionCommand, deadline_ns: int) -> SessionCommand:
    """The command as the log has it."""
    payload = _DEADLINE.pack(deadline_ns) + command.payload
    return SessionCommand(command.session_id, command.sequence, command.acknowledged | TIMED, payload)


def earliest_deadline(command: SessionCommand) -> int | None:
    """The deadline of a command, or the earliest one of its requests; None if it has none."""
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
    """The arguments of :func:`with_deadline`; a command without a deadline stays as it is."""
    deadline_ns = _deadline_of(command)
    if deadline_ns is None:
        return command, None
    payload = command.payload[_DEADLINE.size :]
    return SessionCommand(command.session_id, command.sequence, command.acknowledged - TIMED, payload), deadline_ns
