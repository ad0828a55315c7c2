"""Events as frames of WebSockets.  A server's frames have no mask, so all clients get the same bytes."""

from __future__ import annotations

from collections.abc import Iterable
from operator import add
from typing import Final

import msgspec

#: A whole message of text (RFC 6455, section 5.2).
_TEXT: Final = 0x81
#: In the place of a length: it follows in 2 or in 8 bytes.
_LONG: Final = 126
_VERY_LONG: Final = 127

_encode: Final = msgspec.json.Encoder().encode


def text_frame(text: bytes) -> bytes:
    """The frame of a message in UTF-8."""
    return _head(len(text)) + text


def _head(size: int) -> bytes:
    if size < _LONG:
        return b"%c%c" % (_TEXT, size)
    mark, width = (_LONG, 2) if size < 2**16 else (_VERY_LONG, 8)
    return b"%c%c%b" % (_TEXT, mark, size.to_bytes(width))


class StreamEvents:
    """Events of one stream, which are encoded once, and framed once for each form in which clients want them.

    ``gap`` is a text for clients if events are missing at this place.
    """

    def __init__(self, events: Iterable[object], gap: str = "") -> None:
        self.gap = gap
        self.texts = list(map(_encode, events))
        self._frames: dict[bytes, bytes] = {}

    def frames(self, opening: bytes = b"") -> bytes:
        """A frame for each event.  ``opening`` begins an object whose last value is the event."""
        frames = self._frames.get(opening)
        if frames is None:
            closing = b"}" if opening else b""
            # Thousands of trades have only a few sizes.
            sizes = list(map(len, self.texts))
            heads = {size: _head(len(opening) + size + len(closing)) + opening for size in set(sizes)}
            frames = self._frames[opening] = closing.join([*map(add, map(heads.get, sizes), self.texts), b""])
        return frames
