"""Pages and other WebSocket clients of a gateway, in one process.  They take all bytes, and do not parse them."""

from __future__ import annotations

import asyncio
from collections import Counter
from multiprocessing.connection import Connection
from typing import cast

from matchengine.cli.loop import run

#: What a page follows of a market, and what a program that wants everything does.
PAGE = ("depth20@100ms", "lastTrades", "ticker", "kline_1m")
PROGRAM = ("depth", "trade", "bookTicker")
#: Each page has a second connection, on which it is told the nodes.
_NODES = "/cluster"

_UPGRADE = (
    f"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
)
#: A frame with a request, which is answered when the streams of the address have begun.
_QUESTION = b'\x81\x9f\0\0\0\0{"method":"LIST_SUBSCRIPTIONS"}'
_TRADE = b'"e":"trade"'
_LOOK_S = 0.02
#: A ping of the gateway is 0x89, its length 4, and 4 bytes.  No text has the byte 4, so it is found without parsing.
_PING = b"\x89\x04"
_PING_BYTES = 6
_PONG = b"\x8a\x84\0\0\0\0"
#: What a connection has read is put behind so many of its earlier bytes, in case a ping or a mark was cut.
_TAIL = len(_TRADE) - 1
_BUFFER = bytearray(_TAIL + 256 * 1024)
_ROOM = memoryview(_BUFFER)[_TAIL:]


class Drain(asyncio.BufferedProtocol):
    """Counts bytes and dropped connections in ``got``, and answers pings."""

    def __init__(self, got: Counter[str], transport: asyncio.Transport) -> None:
        self._got = got
        self._transport = transport
        self._tail = bytearray(_TAIL)

    def get_buffer(self, _sizehint: int) -> memoryview:
        """See :class:`asyncio.BufferedProtocol`."""
        return _ROOM

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        self._got["bytes"] += nbytes
        end = _TAIL + nbytes
        _BUFFER[:_TAIL], at = self._tail, _TAIL - _PING_BYTES + 1
        # A search for one byte is many times quicker than one for two.
        while (at := _BUFFER.find(_PING[1], at + 1, end - 4)) >= 0:
            if _BUFFER[at - 1] == _PING[0]:
                self._transport.write(_PONG + _BUFFER[at + 1 : at + 5])
        self._tail = _BUFFER[nbytes:end]

    def connection_lost(self, _error: Exception | None) -> None:
        """See :class:`asyncio.BaseProtocol`."""
        self._got["dropped"] += 1


class Witness(Drain):
    """Also counts trades, of which all clients are sent the same."""

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        super().buffer_updated(nbytes)
        self._got["trades"] += _BUFFER.count(_TRADE, 0, _TAIL + nbytes)


async def _follow(host: str, port: int, path: str, kind: type[Drain], got: Counter[str]) -> asyncio.StreamWriter:
    reader, writer = await asyncio.open_connection(host, port, limit=2**24)
    writer.write(f"GET {path} HTTP/1.1\r\nHost: gateway\r\n{_UPGRADE}\r\n".encode())
    await reader.readuntil(b"\r\n\r\n")
    if path != _NODES:
        writer.write(_QUESTION)
        await reader.readuntil(b'"result":["')
    transport = cast("asyncio.Transport", writer.transport)
    # uvloop chooses how to read for a protocol when it begins to read.
    transport.pause_reading()
    transport.set_protocol(kind(got, transport))
    transport.resume_reading()
    return writer


async def _until_it_listens(host: str, port: int) -> None:
    while True:
        try:
            _, writer = await asyncio.open_connection(host, port)
        except ConnectionRefusedError:
            await asyncio.sleep(_LOOK_S)
        else:
            return writer.close()


async def _serve(host: str, port: int, symbol: str, count: int, asking: Connection) -> None:
    got = Counter[str]()
    await _until_it_listens(host, port)
    clients = []
    for number in range(2 * count):
        names = "/".join(f"{symbol}@{stream}" for stream in (PAGE if number % 2 else PROGRAM))
        clients.append(_follow(host, port, f"/stream?streams={names}", Drain if number else Witness, got))
    clients += [_follow(host, port, _NODES, Drain, got) for _ in range(count)]
    # The first one makes the market known to the gateway.  A writer that is not kept would close its connection.
    writers = [await clients[0], *await asyncio.gather(*clients[1:])]
    while writers:
        await asyncio.to_thread(asking.recv)
        asking.send(got)


def main(address: str, symbol: str, count: int, asking: Connection) -> None:
    """Follow a market with ``count`` clients of each kind, and answer each message with what they have got so far."""
    host, port = address.split(":")
    run(_serve(host, int(port), symbol, count, asking))
