"""The bytes of an entry that carries the commands of several sessions, and of its answer; from library level 2 on.

The payload of a COMMANDS envelope has a row for each command, then the commands without gaps (little-endian)::

    u64 session | u64 sequence | u64 acknowledged | u32 size

The ``sequence`` of the envelope is the number of commands; its other numbers are 0.  Commands of one session are in the
order in which the client sent them.

The payload of the answer has the size of each command's answer as u64, then these answers.  Each is complete, as if the
command had an entry of its own.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from struct import Struct
from typing import Final

from matchengine.replication.sessions.envelopes import (
    ANSWER,
    ENVELOPE,
    VERSION,
    EnvelopeKind,
    SessionCommand,
    SessionStatus,
)
from matchengine.util.answers import Answer, behind, chunks_of, divided, size_of

#: A command's session, sequence, acknowledgement and size.
COMMAND_ROW: Final = Struct("<QQQI")
#: An answer has 16 bits for the place of its command.
MAX_COMMANDS: Final = 2**16
_SIZE_BYTES: Final = 8


def commands_envelope(commands: Sequence[SessionCommand]) -> bytes:
    """The entry that carries these commands; a single one gets the envelope of a COMMAND, which is smaller."""
    if len(commands) == 1:
        return commands[0].envelope()
    rows = [COMMAND_ROW.pack(c.session_id, c.sequence, c.acknowledged, len(c.payload)) for c in commands]
    head = ENVELOPE.pack(VERSION, EnvelopeKind.COMMANDS, 0, 0, len(commands), 0)
    return b"".join((head, *rows, *(c.payload for c in commands)))


def decode_commands(data: bytes) -> list[SessionCommand] | None:
    """The commands of an entry of the kind COMMANDS; None if its numbers contradict each other."""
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
    """The answer to each of the ``count`` commands of an entry; that of a refused entry holds for all of them."""
    head = chunks_of(answer)[0]
    _, status, _, _ = ANSWER.unpack_from(head)
    if status != SessionStatus.OK:
        return [answer] * count
    sizes = struct.unpack_from(f"<{count}Q", head, ANSWER.size)
    return divided(behind(answer, ANSWER.size + count * _SIZE_BYTES), sizes)
