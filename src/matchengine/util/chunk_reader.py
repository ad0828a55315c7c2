"""Reading values of known length from a sequence of chunks whose bounds mean nothing."""

from collections.abc import Iterable


class ChunkReader:
    """A cursor over ``chunks``.  Errors begin with ``what``, the name of the thing that is read."""

    def __init__(self, chunks: Iterable[bytes], what: str) -> None:
        self._chunks = iter(chunks)
        self._what = what
        self._chunk = b""
        self._at = 0

    def take(self, size: int) -> bytes:
        """The next ``size`` bytes; raises ValueError if there are fewer."""
        parts = []
        while size > len(self._chunk) - self._at:
            part = self._chunk[self._at :]
            parts.append(part)
            size -= len(part)
            self._chunk, self._at = self._next_chunk(size), 0
        parts.append(self._chunk[self._at : self._at + size])
        self._at += size
        return b"".join(parts)

    def require_end(self) -> None:
        """Raise ValueError if any bytes are left."""
        if self._at < len(self._chunk) or any(self._chunks):
            raise ValueError(f"{self._what}: continues after its end")

    def _next_chunk(self, missing: int) -> bytes:
        chunk = next(self._chunks, None)
        if chunk is None:
            raise ValueError(f"{self._what}: ends {missing} bytes too early")
        return chunk
