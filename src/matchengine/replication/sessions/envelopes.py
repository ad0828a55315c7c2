"""The bytes of a session's entries and of their answers.

Envelope of an entry (little-endian)::

    u8 version (1) | u8 kind | u16 reserved (0) | u64 session | u64 sequence | u64 acknowledged | payload

Answer::

    u8 version (1) | u8 status | u16 place | u64 value | payload

In the answer to OPEN, ``value`` is the new session's id.  In the answers to EXPIRE, EXPIRE_SESSIONS and END_SESSIONS,
it is the number of sessions that were closed.  In the answers to RAISE_LEVELS and COMMANDS, it is the entry's index.
In the answer to a command, it is the index of the entry that executed the command, or that answered it with LATE or
FORGOTTEN; for any other refusal it is 0.  ``place`` is the command's position within that entry, from 0; index and
place together order all executed commands.  In all other answers, ``place`` is 0.

From library level 1 on, the ``session`` of OPEN is the new session's id, a random number.  The payload of
EXPIRE_SESSIONS is pairs of u64: a session's id and the index of its last entry.  END_SESSIONS ends sessions at an
operator's request.  Its ``sequence`` is a session's number, the index of the entry that opened the session.  If that is
0, the payload is a client name, and all sessions with that name end.  At level 0, both of these kinds are MALFORMED.
EXPIRE belongs to level 0 and closes nothing from level 1 on.

COMMANDS carries the commands of several sessions, from library level 2 on; see :mod:`sessions.grouped`.
COMPRESSED_COMMAND, from library level 3 on, is a COMMAND whose payload is a block of :mod:`util.compression`.
From library level 4 on, a command of any kind may have an idempotency key; see :mod:`sessions.keyed`.
REPAIR_TIME, from that level on, sets the session table's time back to the entry's timestamp.
From library level 6 on, a command of any kind may have a deadline; see :mod:`sessions.deadlines`.
From that level on, it may instead consist of several requests; see :mod:`sessions.request_table`.

RAISE_LEVELS is the only envelope of version 2, so that a release from before feature levels stops at it instead of
treating it as malformed.  Its ``sequence`` is the library's level and its ``acknowledged`` the machine's.  Levels
are never lowered; the answer's payload has both as they are afterwards (see :data:`LEVELS`).  From library level 4 on,
its ``session`` is a random number, which becomes the identity of a cluster that has none.
"""

import struct
from collections.abc import Iterable
from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

import msgspec

from matchengine.replication.contracts.levels import Levels
from matchengine.replication.raft.types import MAX_ENTRY_BYTES
from matchengine.util.answers import Answer, behind, chunks_of
from matchengine.util.compression import compress, decompress, stated_size

VERSION: Final = 1
#: The envelope version of RAISE_LEVELS.
LEVELS_VERSION: Final = 2
ENVELOPE: Final = Struct("<BBHQQQ")
#: The size limit of a session's command, so that the command and its envelope fit into one entry.
MAX_COMMAND_BYTES: Final = MAX_ENTRY_BYTES - ENVELOPE.size
ANSWER: Final = Struct("<BBHQ")
#: The two levels in the answer to RAISE_LEVELS and in a snapshot: library, machine.
LEVELS: Final = Struct("<HH")
#: A session's id and the index of its last entry, in the payload of EXPIRE_SESSIONS.
LAST_ENTRY: Final = Struct("<QQ")
MAX_CLIENT_NAME_BYTES: Final = 64
#: Up to this size, appending a payload to its header is cheaper than keeping the two as separate chunks.
_SHORT: Final = 4096
#: Ids use all 64 bits.
MAX_SESSION_ID: Final = 2**64 - 1


class EnvelopeKind(IntEnum):
    """What an entry asks of the session table."""

    OPEN = 1
    COMMAND = 2
    CLOSE = 3
    KEEP_ALIVE = 4
    EXPIRE = 5
    RAISE_LEVELS = 6
    EXPIRE_SESSIONS = 7
    END_SESSIONS = 8
    COMMANDS = 9
    COMPRESSED_COMMAND = 10
    REPAIR_TIME = 11


class SessionStatus(IntEnum):
    """What became of an entry, a command or a request.  ``matchengine.v1.SessionStatus`` uses the same numbers."""

    OK = 1
    UNKNOWN_SESSION = 2
    SEQUENCE_GAP = 3
    ALREADY_ACKNOWLEDGED = 4
    SESSION_FULL = 5
    TOO_MANY_SESSIONS = 6
    MALFORMED = 7
    ID_TAKEN = 8
    TOO_MANY_OF_NAME = 9
    EVICTED = 10
    EXPIRED = 11
    ENDED_BY_OPERATOR = 12
    FORGOTTEN = 13
    LATE = 14
    KEY_USED = 15


#: This alias and ``_STATUSES`` are for the hot path.  Looking up an enum member by name is slower than a global,
#: and finding one by value is slower still.
SESSION_OK: Final = SessionStatus.OK
_COMPRESSED_START: Final = bytes((VERSION, EnvelopeKind.COMPRESSED_COMMAND))
_STATUSES: Final = {status.value: status for status in SessionStatus}


class LastEntry(NamedTuple):
    """A session and the index of its last entry."""

    session_id: int
    entry: int


class SessionCommand(msgspec.Struct, frozen=True, gc=False):
    """One command of a session.

    The client has received all answers up to the sequence number ``acknowledged``.  In the log, the top three bits of
    that field are flags; see :mod:`sessions.keyed`, :mod:`sessions.deadlines` and :mod:`sessions.request_table`.
    """

    session_id: int
    sequence: int
    acknowledged: int
    payload: bytes

    def envelope(self) -> bytes:
        """The entry that carries this command alone."""
        return command_envelope(self.session_id, self.sequence, self.acknowledged, self.payload)


class SessionAnswer(msgspec.Struct, frozen=True, gc=False):
    """A decoded answer; see the module's docstring for ``value`` and ``place``."""

    status: SessionStatus
    value: int
    payload: Answer
    place: int = 0


def open_envelope(client_name: str = "", session_id: int = 0) -> bytes:
    """The entry that opens a session.  From library level 1 on, ``session_id`` becomes its id and must not be 0."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.OPEN, 0, session_id, 0, 0) + client_name.encode()


def command_envelope(session_id: int, sequence: int, acknowledged: int, payload: bytes) -> bytes:
    """The entry that carries one command of a session."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.COMMAND, 0, session_id, sequence, acknowledged) + payload


def compressed_envelope(command: SessionCommand) -> bytes:
    """The entry that carries one command, compressed if that saves an eighth; from library level 3 on."""
    if len(command.payload) > MAX_COMMAND_BYTES:
        # Let the backend refuse it.  Compressed, it might fit into an entry, but no node would decompress it.
        return command.envelope()
    block = compress(command.payload)
    if len(block) > len(command.payload) * 7 // 8:
        return command.envelope()
    numbers = command.session_id, command.sequence, command.acknowledged
    return ENVELOPE.pack(VERSION, EnvelopeKind.COMPRESSED_COMMAND, 0, *numbers) + block


def decode_compressed(data: bytes) -> SessionCommand | None:
    """The command in a COMPRESSED_COMMAND entry; None if the payload is invalid, or expands beyond the limit."""
    _, _, _, session_id, sequence, acknowledged = ENVELOPE.unpack_from(data)
    try:
        return SessionCommand(session_id, sequence, acknowledged, decompress(data[ENVELOPE.size :], MAX_COMMAND_BYTES))
    except ValueError:
        return None


def expanded_size(data: bytes) -> int:
    """The decompressed size of the command in a COMPRESSED_COMMAND entry; 0 for any other entry."""
    return stated_size(data[ENVELOPE.size :]) if data.startswith(_COMPRESSED_START) else 0


def close_envelope(session_id: int) -> bytes:
    """The entry with which a client ends its session."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.CLOSE, 0, session_id, 0, 0)


def repair_time_envelope() -> bytes:
    """The entry that sets the session table's clock back to this entry's timestamp.

    The table's clock follows the timestamps in the log, so a leader whose clock was ahead leaves it in the future.
    """
    return ENVELOPE.pack(VERSION, EnvelopeKind.REPAIR_TIME, 0, 0, 0, 0)


def keep_alive_envelope(session_id: int) -> bytes:
    """The entry that shows that a session's client is alive."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.KEEP_ALIVE, 0, session_id, 0, 0)


def expire_sessions_envelope(idle: Iterable[LastEntry]) -> bytes:
    """The entry that ends the sessions in ``idle`` whose last entry is still the one given."""
    pairs = b"".join(LAST_ENTRY.pack(*each) for each in idle)
    return ENVELOPE.pack(VERSION, EnvelopeKind.EXPIRE_SESSIONS, 0, 0, 0, 0) + pairs


def end_session_envelope(number: int) -> bytes:
    """The entry with which an operator ends the session that was opened by the entry at index ``number``."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.END_SESSIONS, 0, 0, number, 0)


def end_named_envelope(client_name: str) -> bytes:
    """The entry with which an operator ends all sessions of clients with this name, which may be empty."""
    return ENVELOPE.pack(VERSION, EnvelopeKind.END_SESSIONS, 0, 0, 0, 0) + client_name.encode()


def raise_levels_envelope(levels: Levels, identity: int = 0) -> bytes:
    """The entry that raises the cluster's feature levels; every member must be able to execute them."""
    return ENVELOPE.pack(LEVELS_VERSION, EnvelopeKind.RAISE_LEVELS, 0, identity, levels.library, levels.machine)


def decode_answer(answer: Answer) -> SessionAnswer:
    """Decode an answer; raises ValueError if its header is malformed."""
    header = answer if isinstance(answer, bytes) else answer[0]
    try:
        version, status, place, value = ANSWER.unpack_from(header)
    except struct.error:
        raise ValueError(f"session answer: {len(header)} bytes are fewer than {ANSWER.size}") from None
    if version != VERSION:
        raise ValueError(f"session answer: version {version} is not {VERSION}")
    if status not in _STATUSES:
        raise ValueError(f"session answer: {status} is not a status")
    return SessionAnswer(_STATUSES[status], value, behind(answer, ANSWER.size), place)


def answered_at(answer: Answer) -> tuple[int, int]:
    """Where this answer's command was executed: the index of its entry, and its position within that entry."""
    _, _, place, value = ANSWER.unpack_from(chunks_of(answer)[0])
    return value, place


def encode_answer(status: SessionStatus, value: int = 0, payload: Answer = b"", place: int = 0) -> Answer:
    """Encode an answer; only a short payload is copied."""
    header = ANSWER.pack(VERSION, status, place, value)
    if isinstance(payload, bytes) and len(payload) <= _SHORT:
        return header + payload
    return (header, *chunks_of(payload))
