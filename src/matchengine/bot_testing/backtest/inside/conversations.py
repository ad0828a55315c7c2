"""Finds the requests and the responses in the bytes on a connection, whichever library has sent them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from itertools import cycle
from operator import xor
from typing import Final

#: With this header, the backtest lets a response arrive this many milliseconds of the market's time later.
DELAY_HEADER: Final = "X-Matchengine-Delay"

_DELAY: Final = re.compile(rf"(?i)\r\n{DELAY_HEADER}: *(\d+)".encode())
_CONTENT_LENGTH: Final = re.compile(rb"(?i)\r\ncontent-length: *(\d+)")
_CHUNKED: Final = re.compile(rb"(?i)\r\ntransfer-encoding: *chunked")
_END_OF_HEAD: Final = b"\r\n\r\n"
_LAST_CHUNK: Final = b"\r\n0\r\n\r\n"
#: The opcodes of WebSockets, and the sizes of their extended lengths (RFC 6455, section 5.2).
_TEXT: Final = 1
_CLOSE: Final = 8
_PING: Final = 9
_PONG: Final = 10
_LENGTH_BYTES: Final = {126: 2, 127: 8}
_MASK_BYTES: Final = 4


class Conversation:
    """With one of our servers, whose HTTP responses have a length, and whose WebSockets are not compressed."""

    def __init__(self) -> None:
        #: The requests without a complete response.
        self.in_flight = 0
        self.is_websocket = False
        #: Of the last response by HTTP.
        self.delay_ms = 0
        self._sent = bytearray()
        self._received = bytearray()
        self._has_body = True

    def sent(self, data: bytes) -> list[bytes]:
        """Note what the bot has sent; returns the requests that are now complete, without control frames."""
        self._sent += data
        if not self.is_websocket:
            request = self._take_request()
            self.in_flight += bool(request)
            return [request] if request else []
        frames = list(_take_frames(self._sent))
        self.in_flight += sum(opcode in (_TEXT, _PING, _CLOSE) for opcode, _ in frames)
        return [payload for opcode, payload in frames if opcode == _TEXT]

    def received(self, data: bytes) -> None:
        """Note what has arrived.  The response to a close frame is the end of the connection."""
        if not data:
            self.in_flight = 0
            return
        self._received += data
        if not self.is_websocket:
            self._take_response()
        if self.is_websocket:
            for opcode, payload in _take_frames(self._received):
                if self.in_flight and _is_response(opcode, payload):
                    self.in_flight -= 1

    def _take_request(self) -> bytes:
        """The first line and the body of a request by HTTP, once all of it is there."""
        head, has_head, body = bytes(self._sent).partition(_END_OF_HEAD)
        is_whole = self._sent.endswith(_LAST_CHUNK) if _CHUNKED.search(head) else len(body) >= _length_in(head)
        if not (has_head and is_whole):
            return b""
        self._sent.clear()
        self._has_body = not head.startswith(b"HEAD ")
        return head.partition(b"\r\n")[0] + b" " + body

    def _take_response(self) -> None:
        head_bytes = self._received.find(_END_OF_HEAD)
        if head_bytes < 0:
            return
        head = bytes(self._received[:head_bytes])
        size = head_bytes + len(_END_OF_HEAD) + (_length_in(head) if self._has_body else 0)
        if len(self._received) >= size:
            delay = _DELAY.search(head)
            self.delay_ms = int(delay[1]) if delay else 0
            self.is_websocket = head.startswith(b"HTTP/1.1 101")
            self.in_flight = 0
            del self._received[:size]


def _length_in(head: bytes) -> int:
    length = _CONTENT_LENGTH.search(head)
    return int(length[1]) if length else 0


def _take_frames(buffer: bytearray) -> Iterator[tuple[int, bytes]]:
    """Remove the complete frames, and yield their opcodes and payloads."""
    while len(buffer) >= 2:
        is_masked, length = divmod(buffer[1], 128)
        length_bytes = _LENGTH_BYTES.get(length, 0)
        if length_bytes:
            length = int.from_bytes(buffer[2 : 2 + length_bytes], "big")
        start = 2 + length_bytes + _MASK_BYTES * is_masked
        if len(buffer) < start + length:
            return
        payload = bytes(buffer[start : start + length])
        if is_masked:
            payload = bytes(map(xor, payload, cycle(buffer[start - _MASK_BYTES : start])))
        yield buffer[0] & 0x0F, payload
        del buffer[: start + length]


def _is_response(opcode: int, payload: bytes) -> bool:
    if opcode != _TEXT:
        return opcode == _PONG
    message = json.loads(payload)
    return isinstance(message, dict) and any(key in message for key in ("id", "error", "code"))
