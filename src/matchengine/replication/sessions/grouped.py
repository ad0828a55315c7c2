"""Group commit: one entry that carries the commands of several sessions; from library level 2 on.

Every entry has a fixed cost in replication, so the leader coalesces small commands into one entry.

The payload of a COMMANDS envelope has a row for each command, then the commands without gaps (little-endian)::

    u64 session | u64 sequence | u64 acknowledged | u32 size

The ``sequence`` of the envelope is the number of commands; its other numbers are 0.  Commands of one session are in the
order in which the client sent them.

The payload of the answer has the size of each command's answer as u64, then these answers.  Each is complete, as if the
command had an entry of its own.

Rules of this file.  The commands are executed in order.  Each is checked against its session only just before it runs,
because an earlier command in the entry may have evicted that session, or may have had the same sequence number.  The
division into steps never affects an answer.
"""

import struct
from collections.abc import Callable, Sequence
from struct import Struct
from typing import Final

from matchengine.replication.contracts.state_machine import Execution
from matchengine.replication.sessions.envelopes import (
    ANSWER,
    ENVELOPE,
    VERSION,
    EnvelopeKind,
    SessionCommand,
    SessionStatus,
    decode_compressed,
)
from matchengine.util.answers import Answer, behind, chunks_of, divided, from_chunks, size_of

#: A command's session, sequence, acknowledgement and size.
COMMAND_ROW: Final = Struct("<QQQI")
#: The most commands in one entry, because an answer has only 16 bits for its command's position in the entry.
MAX_COMMANDS: Final = 2**16
_SIZE_BYTES: Final = 8


def commands_envelope(commands: Sequence[SessionCommand]) -> bytes:
    """The entry that carries these commands; a single one gets the envelope of a COMMAND, which is smaller."""
    if len(commands) == 1:
        return commands[0].envelope()
    rows = [COMMAND_ROW.pack(c.session_id, c.sequence, c.acknowledged, len(c.payload)) for c in commands]
    head = ENVELOPE.pack(VERSION, EnvelopeKind.COMMANDS, 0, 0, len(commands), 0)
    return b"".join((head, *rows, *(c.payload for c in commands)))


def commands_in(data: bytes) -> list[SessionCommand]:
    """The commands in an entry of any kind, whether or not they were executed."""
    if len(data) < ENVELOPE.size:
        return []
    version, kind, _, session_id, sequence, acknowledged = ENVELOPE.unpack_from(data)
    if version != VERSION:
        return []
    if kind == EnvelopeKind.COMMAND:
        return [SessionCommand(session_id, sequence, acknowledged, data[ENVELOPE.size :])]
    if kind == EnvelopeKind.COMPRESSED_COMMAND and (command := decode_compressed(data)):
        return [command]
    return (decode_commands(data) or []) if kind == EnvelopeKind.COMMANDS else []


def decode_commands(data: bytes) -> list[SessionCommand] | None:
    """The commands of a COMMANDS entry; None if the entry is malformed."""
    _, _, _, no_session, count, nothing = ENVELOPE.unpack_from(data)
    start = ENVELOPE.size + count * COMMAND_ROW.size
    if no_session or nothing or not 0 < count <= MAX_COMMANDS or len(data) < start:
        return None
    commands = []
    for session_id, sequence, acknowledged, size in COMMAND_ROW.iter_unpack(data[ENVELOPE.size : start]):
        commands.append(SessionCommand(session_id, sequence, acknowledged, data[start : start + size]))
        start += size
    return commands if start == len(data) else None


def encode_answers(index: int, answers: Sequence[Answer]) -> tuple[bytes, ...]:
    """The answer of the entry at ``index``, in chunks; the answers to its commands are not copied."""
    sizes, chunks = [], []
    for answer in answers:
        if isinstance(answer, bytes):
            sizes.append(len(answer))
            chunks.append(answer)
        else:
            sizes.append(size_of(answer))
            chunks += answer
    return (ANSWER.pack(VERSION, SessionStatus.OK, 0, index) + struct.pack(f"<{len(sizes)}Q", *sizes), *chunks)


def split_answers(answer: Answer, count: int) -> list[Answer]:
    """Split an entry's answer among its ``count`` commands; if the entry was refused, each gets that refusal."""
    head = chunks_of(answer)[0]
    _, status, _, _ = ANSWER.unpack_from(head)
    if status != SessionStatus.OK:
        return [answer] * count
    sizes = struct.unpack_from(f"<{count}Q", head, ANSWER.size)
    return divided(behind(answer, ANSWER.size + count * _SIZE_BYTES), sizes)


# --- grouped execution ---------------------------------------------------------------------

#: Starts executing the command at the given position in the entry, or returns its answer at once.
type Begin = Callable[[SessionCommand, int], Answer | Execution]

#: The work budget of one step, in bytes of commands and answers: about 250 single orders, which take 1 to 2 ms.  Each
#: command is charged _COMMAND_BYTES extra for its fixed cost.
_STEP_BYTES: Final = 128 * 1024
_COMMAND_BYTES: Final = 256


class GroupedExecution:
    """The :class:`~matchengine.replication.contracts.state_machine.Execution` of the entry at ``index``.

    A step ends when its work budget is spent, when ``is_over()`` is true after a command, or when a command needs
    another step.  ``on_step`` is called at the end of every step.
    """

    __slots__ = ("_answers", "_begin", "_commands", "_index", "_is_over", "_on_step", "_running")

    def __init__(
        self,
        index: int,
        commands: Sequence[SessionCommand],
        begin: Begin,
        is_over: Callable[[], bool],
        on_step: Callable[[], None],
    ) -> None:
        self._index = index
        self._commands = commands
        self._begin = begin
        self._is_over = is_over
        self._on_step = on_step
        self._answers: list[Answer] = []
        #: The command that needs further steps.
        self._running: Execution | None = None

    def step(self) -> tuple[bytes, ...] | None:
        """Execute the next commands, or a part of one."""
        commands, answers, work = self._commands, self._answers, 0
        for place in range(len(answers), len(commands)):
            if work >= _STEP_BYTES or (work and self._is_over()):
                break
            command = commands[place]
            begun = self._begin(command, place) if self._running is None else self._running
            if isinstance(begun, bytes):
                answers.append(begun)
                work += _COMMAND_BYTES + len(command.payload) + len(begun)
            elif (answer := self._go_on_with(begun)) is not None:
                answers.append(answer)
                work += _COMMAND_BYTES + len(command.payload) + size_of(answer)
            else:
                break
        self._on_step()
        return encode_answers(self._index, answers) if len(answers) == len(commands) else None

    def _go_on_with(self, begun: tuple[bytes, ...] | Execution) -> Answer | None:
        """Run one step of the current command; returns its answer, or None if it needs another step."""
        if isinstance(begun, tuple):
            return begun
        chunks = begun.step()
        self._running = begun if chunks is None else None
        return None if chunks is None else from_chunks(chunks)
