"""Answers of any size: bytes, or a tuple of chunks that a node never joins.

Replicas may cut the chunks at different places; the bytes are equal.
"""

from collections.abc import Iterator
from typing import Final

#: A small answer is bytes, a large one is a tuple of chunks.
type Answer = bytes | tuple[bytes, ...]
#: For ``isinstance``, where a union would be made anew for every command.
ANSWER_TYPES: Final = (bytes, tuple)

#: Approximate maximum size of a chunk; smaller answers are not divided.
CHUNK_BYTES: Final = 1024 * 1024
#: The largest answer that can be sent in one message.
MAX_MESSAGE_BYTES: Final = 1024 * 1024 * 1024


def from_chunks(chunks: tuple[bytes, ...]) -> Answer:
    """The answer that consists of these chunks."""
    return chunks[0] if len(chunks) == 1 else chunks


def chunks_of(answer: Answer) -> tuple[bytes, ...]:
    """The chunks of an answer."""
    return (answer,) if isinstance(answer, bytes) else answer


def size_of(answer: Answer) -> int:
    """Length in bytes."""
    return len(answer) if isinstance(answer, bytes) else sum(map(len, answer))


def whole(answer: Answer) -> bytes:
    """The answer as one bytes object.  Use it for small answers, or if one message has to contain all of it."""
    return answer if isinstance(answer, bytes) else b"".join(answer)


def head(answer: Answer, size: int) -> bytes:
    """The first ``size`` bytes, or all if there are fewer."""
    return answer[:size] if isinstance(answer, bytes) else next(pieces(answer, size), b"")


def behind(answer: Answer, header: int) -> Answer:
    """The answer without its first ``header`` bytes, which must lie in the first chunk."""
    if isinstance(answer, bytes):
        return answer[header:]
    first = answer[0][header:]
    return (first, *answer[1:]) if first else from_chunks(answer[1:])


def pieces(answer: Answer, size: int, start: int = 0) -> Iterator[bytes]:
    """The bytes from ``start`` on, in pieces of ``size`` bytes, the last of which may be shorter.

    The pieces do not depend on the chunks.  The cost of a piece is proportional to its own length.
    """
    parts: list[bytes] = []
    missing = size
    for chunk in chunks_of(answer):
        if start >= len(chunk):
            start -= len(chunk)
            continue
        for at in _cuts(start, len(chunk), missing, size):
            part = chunk[start:at]
            parts.append(part)
            missing -= len(part)
            start = at
            if not missing:
                yield b"".join(parts)
                parts, missing = [], size
        start = 0
    if parts:
        yield b"".join(parts)


def divided(answer: Answer, sizes: tuple[int, ...]) -> list[Answer]:
    """Consecutive parts of an answer that has all of these bytes; a chunk that lies in one part is not copied."""
    if sizes == tuple(map(len, chunks_of(answer))):
        return list(chunks_of(answer))  # as usual with small parts, which are one chunk each
    chunks, chunk, at = iter(chunks_of(answer)), b"", 0
    found: list[Answer] = []
    for size in sizes:
        parts: list[bytes] = []
        missing = size
        while missing:
            if at == len(chunk):
                chunk, at = next(chunks), 0
                continue
            part = chunk[at : at + missing]  # the same object if it is the whole chunk
            parts.append(part)
            at += len(part)
            missing -= len(part)
        found.append(from_chunks(tuple(parts) or (b"",)))
    return found


def _cuts(start: int, end: int, first: int, size: int) -> Iterator[int]:
    """Where to cut ``start`` to ``end``: after ``first`` bytes, then every ``size``, and at the end."""
    yield from range(start + first, end, size)
    yield end
