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
_BUFFER = bytearray(256 * 1024)


class Drain(asyncio.BufferedProtocol):
    """Counts bytes and dropped connections in ``got``."""

    def __init__(self, got: Counter[str]) -> None:
        self._got = got

    def get_buffer(self, _sizehint: int) -> bytearray:
        """See :class:`asyncio.BufferedProtocol`."""
        return _BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        self._got["bytes"] += nbytes

    def connection_lost(self, _error: Exception | None) -> None:
        """See :class:`asyncio.BaseProtocol`."""
        self._got["dropped"] += 1


class Witness(Drain):
    """Also counts trades, of which all clients are sent the same."""

    _tail = b""

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        super().buffer_updated(nbytes)
        data = self._tail + _BUFFER[:nbytes]
        self._got["trades"] += data.count(_TRADE)
        self._tail = data[1 - len(_TRADE) :]


async def _follow(host: str, port: int, path: str, drain: Drain) -> asyncio.StreamWriter:
    reader, writer = await asyncio.open_connection(host, port, limit=2**24)
    writer.write(f"GET {path} HTTP/1.1\r\nHost: gateway\r\n{_UPGRADE}\r\n".encode())
    await reader.readuntil(b"\r\n\r\n")
    if path != _NODES:
        writer.write(_QUESTION)
        await reader.readuntil(b'"result":["')
    transport = cast("asyncio.Transport", writer.transport)
    # uvloop chooses how to read for a protocol when it begins to read.
    transport.pause_reading()
    transport.set_protocol(drain)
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
        clients.append(_follow(host, port, f"/stream?streams={names}", Drain(got) if number else Witness(got)))
    clients += [_follow(host, port, _NODES, Drain(got)) for _ in range(count)]
    # The first one makes the market known to the gateway.  A writer that is not kept would close its connection.
    writers = [await clients[0], *await asyncio.gather(*clients[1:])]
    while writers:
        await asyncio.to_thread(asking.recv)
        asking.send(got)


def main(address: str, symbol: str, count: int, asking: Connection) -> None:
    """Follow a market with ``count`` clients of each kind, and answer each message with what they have got so far."""
    host, port = address.split(":")
    run(_serve(host, int(port), symbol, count, asking))
