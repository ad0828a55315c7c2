"""The bytes of a session machine's snapshot: the session table, then the inner machine's chunks, in frames."""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from struct import Struct
from typing import Final

import msgspec

from matchengine.replication.contracts.levels import CLUSTER_IDENTITY, KEYED_COMMANDS, LASTING_IDS, SUCCESSION, Levels
from matchengine.replication.sessions.bounded import BoundedTable, Ending
from matchengine.replication.sessions.envelopes import ANSWER, LEVELS, MAX_SESSION_ID
from matchengine.replication.sessions.keyed import FirstAnswer, FirstAnswers, KeptAnswer, SharedAnswer
from matchengine.replication.sessions.lineage import Lineage
from matchengine.replication.sessions.table import LAST_STAMP, Session, SessionTable
from matchengine.util.answers import CHUNK_BYTES, Answer, chunks_of, pieces
from matchengine.util.chunk_reader import ChunkReader
from matchengine.util.decoded_types import prepared

_FRAME: Final = Struct("<BI")
_FRAME_SESSION: Final = 1
_FRAME_ANSWER: Final = 2
_FRAME_INNER: Final = 3
_FRAME_END: Final = 4
_FRAME_ENDING: Final = 5
_FRAME_FIRST_ANSWER: Final = 6
_FRAME_SHARED_ANSWER: Final = 7
#: Only after a recovery, from library level 9 on.
_FRAME_LINEAGE: Final = 8
#: From library level 10 on: the answers after this empty frame are those of old request ids.
_FRAME_OLD_IDS: Final = 9
_MAX_FRAME: Final = 64 * 1024 * 1024
#: At feature level 0.0, snapshots keep the format from before feature levels, so that older versions can read them.
_MAGIC: Final = b"MESS\x01"
_LEVELED_MAGIC: Final = b"MESS\x02"
_U64: Final = Struct("<Q")

type _Held = tuple[tuple[int, Answer], ...]


class _SessionRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A session of library level 0 in a snapshot; each of its answers follows in one or more frames."""

    id: int
    name: str
    last: int
    acknowledged: int
    last_active: int


class _BoundedRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A session in a snapshot, from library level 1 on."""

    id: int
    name: str
    last: int
    acknowledged: int
    number: int
    last_entry: int


def snapshot_chunks(
    table: SessionTable, first_answers: FirstAnswers, levels: Levels, lineage: Lineage, inner: Iterator[bytes]
) -> Iterator[bytes]:
    """The chunks of a snapshot of ``table`` and ``first_answers`` as they are now, and of the inner machine."""
    head = _head(table.now, levels)
    if levels.library >= CLUSTER_IDENTITY:
        head += _U64.pack(lineage.identity)
    if levels.library >= KEYED_COMMANDS:
        head += _U64.pack(first_answers.forgotten_ns)
    if lineage.predecessors:
        head += _frame(_FRAME_LINEAGE, msgspec.msgpack.encode(lineage))
    endings = list(table.endings.values()) if isinstance(table, BoundedTable) else []
    answers = _chunks_of_keys(list(first_answers.in_order), list(first_answers.old_ids))
    return _frames(head, endings, list(_frozen_sessions(table)), answers, inner)


class SessionSnapshotReader:
    """Reads a snapshot, the levels first; raises ValueError for anything but a session snapshot."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._reader = ChunkReader(chunks, "snapshot")
        self._now, self.levels = _read_head(self._reader)
        #: The cluster's identity, and after :meth:`read_into` also its predecessors.
        self.lineage = Lineage()
        if self.levels.library >= CLUSTER_IDENTITY:
            self.lineage = Lineage(*_U64.unpack(self._reader.take(_U64.size)))

    @contextmanager
    def read_into(self, table: SessionTable, first_answers: FirstAnswers) -> Generator[Iterator[bytes]]:
        """Fill ``table`` and ``first_answers``, and yield the inner machine's chunks.

        Both must be empty, and made for this snapshot's levels.
        """
        table.now = self._now
        has_keys = self.levels.library >= KEYED_COMMANDS
        if has_keys:
            (first_answers.forgotten_ns,) = _U64.unpack(self._reader.take(_U64.size))
        kind, body = _next_frame(self._reader)
        if kind == _FRAME_LINEAGE and self.levels.library >= SUCCESSION:
            self.lineage = _read_lineage(body, self.lineage.identity)
            kind, body = _next_frame(self._reader)
        kind, body = _read_sessions(self._reader, table, kind, body)
        if has_keys:
            kind, body = self._read_answers(first_answers, first_answers.add, kind, body)
        if kind == _FRAME_OLD_IDS and self.levels.library >= LASTING_IDS:
            kind, body = self._read_answers(first_answers, first_answers.add_old_id, *_next_frame(self._reader))
        inner = _inner_chunks(self._reader, (kind, body))
        yield inner
        deque(inner, maxlen=0)  # the inner machine may have left chunks unread, which must be valid as well
        self._reader.require_end()

    def _read_answers(
        self, first_answers: FirstAnswers, add: Callable[[KeptAnswer], None], kind: int, body: bytes
    ) -> tuple[int, bytes]:
        """Add the answers that begin with the given frame; returns the first frame after them."""
        while kind in (_FRAME_FIRST_ANSWER, _FRAME_SHARED_ANSWER):
            add(_read_kept_answer(kind, body, first_answers))
            kind, body = _next_frame(self._reader)
        return kind, body


def _frozen_sessions(table: SessionTable) -> Iterator[tuple[_SessionRecord | _BoundedRecord, _Held]]:
    bounded = isinstance(table, BoundedTable)
    for session_id, s in table.sessions.items():
        record: _SessionRecord | _BoundedRecord
        if bounded:
            record = _BoundedRecord(session_id, s.name, s.last, s.acknowledged, s.number, s.last_entry)
        else:
            record = _SessionRecord(session_id, s.name, s.last, s.acknowledged, s.last_active)
        yield record, tuple(s.answers.items())


def _frame(kind: int, body: bytes) -> bytes:
    return _FRAME.pack(kind, len(body)) + body


def _head(now: int, levels: Levels) -> bytes:
    if levels == Levels():
        return _MAGIC + _U64.pack(now)
    return _LEVELED_MAGIC + _U64.pack(now) + LEVELS.pack(levels.library, levels.machine)


def _read_head(reader: ChunkReader) -> tuple[int, Levels]:
    """Time and levels; raises ValueError for an unknown format."""
    magic = reader.take(len(_MAGIC))
    if magic not in (_MAGIC, _LEVELED_MAGIC):
        raise ValueError("snapshot: not from a session machine, or from a newer version")
    (now,) = _U64.unpack(reader.take(_U64.size))
    if magic == _MAGIC:
        return now, Levels()
    levels = Levels(*LEVELS.unpack(reader.take(LEVELS.size)))
    if levels == Levels():
        raise ValueError("snapshot: feature level 0.0 has the older format")
    return now, levels


def _frames(
    head: bytes,
    endings: list[Ending],
    sessions: list[tuple[_SessionRecord | _BoundedRecord, _Held]],
    first_answers: Iterator[bytes],
    inner: Iterator[bytes],
) -> Iterator[bytes]:
    yield head
    for ending in endings:
        yield _frame(_FRAME_ENDING, msgspec.msgpack.encode(ending))
    for record, answers in sessions:
        yield _frame(_FRAME_SESSION, msgspec.msgpack.encode(record))
        for sequence, answer in answers:
            for piece in pieces(answer, CHUNK_BYTES):
                yield _frame(_FRAME_ANSWER, _U64.pack(sequence) + piece)
    yield from first_answers
    for chunk in inner:
        for piece in pieces(chunk, CHUNK_BYTES):
            yield _frame(_FRAME_INNER, piece)
    yield _frame(_FRAME_END, b"")


def _chunks_of_keys(recent: list[KeptAnswer], old_ids: list[KeptAnswer]) -> Iterator[bytes]:
    yield from _chunks_of_answers(recent)
    if old_ids:
        yield _frame(_FRAME_OLD_IDS, b"")
        yield from _chunks_of_answers(old_ids)


def _chunks_of_answers(first_answers: list[KeptAnswer]) -> Iterator[bytes]:
    """Coalesce the frames into large chunks: there may be a million frames, and each chunk can cost a system call."""
    chunk = bytearray()
    for kept in first_answers:
        chunk += _frame_of_answer(kept)
        if len(chunk) >= CHUNK_BYTES:
            yield bytes(chunk)
            chunk.clear()
    if chunk:
        yield bytes(chunk)


def _frame_of_answer(kept: KeptAnswer) -> bytes:
    if isinstance(kept, SharedAnswer):
        return _frame(_FRAME_SHARED_ANSWER, msgspec.msgpack.encode(kept))
    fields = msgspec.structs.astuple(kept)
    # Omit the last fields if they have their defaults, because the records of lower levels lack them.
    if not kept.is_split:
        fields = fields[:-2] if kept.owner is None else fields[:-1]
    return _frame(_FRAME_FIRST_ANSWER, msgspec.msgpack.encode(fields))


def _next_frame(reader: ChunkReader) -> tuple[int, bytes]:
    """The kind and the body of the next frame."""
    kind, length = _FRAME.unpack(reader.take(_FRAME.size))
    if length > _MAX_FRAME:
        raise ValueError(f"snapshot: a frame of {length} bytes is above the limit of {_MAX_FRAME}")
    return kind, reader.take(length)


def _read_lineage(body: bytes, identity: int) -> Lineage:
    lineage = _decoded(body, Lineage)
    are_identities = all(0 < each < 2**64 for each in (*lineage.predecessors, lineage.forked_from))
    if lineage.identity != identity or not are_identities:
        raise ValueError("snapshot: the cluster's earlier identities are out of bounds, or those of another cluster")
    return lineage


def _read_sessions(reader: ChunkReader, table: SessionTable, kind: int, body: bytes) -> tuple[int, bytes]:
    """Fill the table, beginning with the given frame; returns the first frame after endings, sessions and answers."""
    while kind == _FRAME_ENDING and isinstance(table, BoundedTable):
        _read_ending(body, table)
        kind, body = _next_frame(reader)
    session: Session | None = None
    while kind == _FRAME_SESSION or (kind == _FRAME_ANSWER and session is not None):
        if kind == _FRAME_SESSION:
            session = _read_session(body, table)
        elif session is not None:
            _read_piece(body, session)
        kind, body = _next_frame(reader)
    _require_answers(table)
    table.answer_bytes = sum(session.answer_bytes for session in table.sessions.values())
    return kind, body


def _read_ending(body: bytes, table: BoundedTable) -> None:
    ending = _decoded(body, Ending)
    numbers = (ending.number, ending.index, ending.answer_bytes)
    if ending.id in table.endings or not _is_id(ending.id) or not _are_numbers(numbers):
        raise ValueError(f"snapshot: the end of session {ending.number} appears twice or has a number out of bounds")
    table.note(ending)


def _read_kept_answer(kind: int, body: bytes, first_answers: FirstAnswers) -> KeptAnswer:
    kept = _decoded(body, FirstAnswer) if kind == _FRAME_FIRST_ANSWER else _read_shared_answer(body, first_answers)
    is_valid = _are_numbers((kept.made_ns, kept.executed_ns)) and not _has_no_header(kept.answer)
    if not is_valid or not first_answers.are_unknown(kept.names):
        raise ValueError("snapshot: an idempotency key appears twice, has a time out of bounds, or has no answer")
    return kept


def _read_shared_answer(body: bytes, first_answers: FirstAnswers) -> SharedAnswer:
    shared = _decoded(body, SharedAnswer)
    if first_answers.divisible is None or not len(shared.names) == len(shared.owners) == len(shared.sizes):
        raise ValueError("snapshot: the answer to several requests does not fit their keys, or the state machine")
    return shared


def _read_session(body: bytes, table: SessionTable) -> Session:
    if isinstance(table, BoundedTable):
        return _read_bounded(_decoded(body, _BoundedRecord), table)
    record = _decoded(body, _SessionRecord)
    _require_record(record, (record.id, record.last, record.acknowledged, record.last_active), table)
    session = Session(record.name, record.id, record.last_active)
    session.last = record.last
    session.acknowledged = record.acknowledged
    table.sessions[record.id] = session
    return session


def _read_bounded(record: _BoundedRecord, table: BoundedTable) -> Session:
    _require_record(record, (record.last, record.acknowledged, record.number, record.last_entry), table)
    if not _is_id(record.id) or record.id in table.endings:
        raise ValueError(f"snapshot: session {record.number} has an id out of bounds, or of one that ended")
    session = Session(record.name, record.number, table.now)
    session.last = record.last
    session.acknowledged = record.acknowledged
    session.last_entry = record.last_entry
    table.add(record.id, session)
    return session


def _require_record(record: _SessionRecord | _BoundedRecord, numbers: tuple[int, ...], table: SessionTable) -> None:
    if record.id in table.sessions:
        raise ValueError(f"snapshot: session {record.id} appears twice")
    if not (_are_numbers(numbers) and record.acknowledged <= record.last):
        raise ValueError(f"snapshot: session {record.id} has a number out of bounds")


def _are_numbers(numbers: tuple[int, ...]) -> bool:
    return min(numbers) >= 0 and max(numbers) <= LAST_STAMP


def _is_id(session_id: int) -> bool:
    return 1 <= session_id <= MAX_SESSION_ID


def _decoded[R](body: bytes, kind: type[R]) -> R:
    try:
        return msgspec.msgpack.decode(body, type=prepared(kind))
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"snapshot: a session record cannot be read: {error}") from error


def _read_piece(body: bytes, session: Session) -> None:
    if len(body) < _U64.size:
        raise ValueError(f"snapshot: an answer of {len(body)} bytes has no sequence")
    (sequence,) = _U64.unpack_from(body)
    piece, before = body[_U64.size :], session.answers.get(sequence)
    session.answers[sequence] = piece if before is None else (*chunks_of(before), piece)
    session.answer_bytes += len(body) - _U64.size


def _require_answers(table: SessionTable) -> None:
    for session_id, session in table.sessions.items():
        first, end = session.acknowledged + 1, session.last + 1
        if len(session.answers) != end - first or list(session.answers) != list(range(first, end)):
            raise ValueError(f"snapshot: session {session_id} does not hold the answers {first} to {end - 1}")
        if isinstance(table, BoundedTable) and any(map(_has_no_header, session.answers.values())):
            raise ValueError(f"snapshot: session {session_id} holds an answer without the index of its entry")


def _has_no_header(answer: Answer) -> bool:
    return len(chunks_of(answer)[0]) < ANSWER.size


def _inner_chunks(reader: ChunkReader, first: tuple[int, bytes]) -> Iterator[bytes]:
    kind, body = first
    while kind == _FRAME_INNER:
        yield body
        kind, body = _next_frame(reader)
    if kind != _FRAME_END:
        raise ValueError(f"snapshot: unknown frame kind {kind}")
