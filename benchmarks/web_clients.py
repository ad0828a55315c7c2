"""Pages and other WebSocket clients of a gateway, in one process.  They take all bytes, and do not parse them.

Its arguments are the gateway, a symbol, and how many clients there are of each kind.
For each line on standard input, the process prints what they have got so far, as JSON.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import sys
from collections import Counter
from typing import cast

from matchengine.cli.loop import run

#: What a page follows of a market, and what a program that wants everything does.
PAGE = ("depth20@100ms", "trade", "ticker", "kline_1m")
PROGRAM = ("depth", "trade", "bookTicker")

_UPGRADE = (
    f"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
)
#: A frame with a request, which is answered when the streams of the address have begun.
_QUESTION = b'\x81\x9f\0\0\0\0{"method":"LIST_SUBSCRIPTIONS"}'
_TRADE = b'"e":"trade"'
#: The end of the frame with which the gateway closes a connection at a gap.
_GAP = b" has a gap"
_BUFFER = bytearray(256 * 1024)


class Drain(asyncio.BufferedProtocol):
    """Counts bytes and dropped connections in ``got``."""

    def __init__(self, got: Counter[str]) -> None:
        self._got = got
        self._last = b""
        self.gap = asyncio.Event()

    def get_buffer(self, _sizehint: int) -> bytearray:
        """See :class:`asyncio.BufferedProtocol`."""
        return _BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        self._got["bytes"] += nbytes
        self._last = (self._last + _BUFFER[max(nbytes - len(_GAP), 0) : nbytes])[-len(_GAP) :]
        if self._last == _GAP:
            self._got["gaps"] += 1
            self.gap.set()

    def connection_lost(self, _error: Exception | None) -> None:
        """See :class:`asyncio.BaseProtocol`."""
        self._got["dropped"] += self._last != _GAP


class Witness(Drain):
    """Also counts trades, of which all clients are sent the same."""

    _tail = b""

    def buffer_updated(self, nbytes: int) -> None:
        """See :class:`asyncio.BufferedProtocol`."""
        super().buffer_updated(nbytes)
        data = self._tail + _BUFFER[:nbytes]
        self._got["trades"] += data.count(_TRADE)
        self._tail = data[1 - len(_TRADE) :]


def _request(path: str, headers: str = "") -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: gateway\r\n{headers}\r\n".encode()


async def _follow(host: str, port: int, names: str, drain: Drain) -> asyncio.StreamWriter:
    reader, writer = await asyncio.open_connection(host, port, limit=2**24)
    writer.write(_request(f"/stream?streams={names}", _UPGRADE))
    await reader.readuntil(b"\r\n\r\n")
    writer.write(_QUESTION)
    await reader.readuntil(b'"result":["')
    transport = cast("asyncio.Transport", writer.transport)
    # uvloop chooses how to read for a protocol when it begins to read.
    transport.pause_reading()
    transport.set_protocol(drain)
    transport.resume_reading()
    return writer


async def _follow_after_gaps(host: str, port: int, names: str, drain: Drain, writer: asyncio.StreamWriter) -> None:
    """Connect again, as pages and programs do: clients that stayed away would cost nothing."""
    while await drain.gap.wait():
        drain.gap.clear()
        writer.close()
        writer = await _follow(host, port, names, drain)


async def _watch_cluster(host: str, port: int, count: int) -> None:
    """Each page asks for the nodes once a second."""
    connect = asyncio.get_running_loop().create_connection
    pages: dict[int, asyncio.Transport] = {}
    for number in itertools.cycle(range(count)):
        if number not in pages or pages[number].is_closing():
            pages[number], _ = await connect(asyncio.Protocol, host, port)
        pages[number].write(_request("/cluster"))
        await asyncio.sleep(1 / count)


async def _main(address: str, symbol: str, count: str) -> None:
    host, port = address.split(":")
    got = Counter[str]()
    clients = []
    for number in range(2 * int(count)):
        names = "/".join(f"{symbol}@{stream}" for stream in (PAGE if number % 2 else PROGRAM))
        client = (host, int(port), names, Drain(got) if number else Witness(got))
        clients.append(asyncio.create_task(_follow_after_gaps(*client, await _follow(*client))))
    watching = asyncio.create_task(_watch_cluster(host, int(port), int(count)))
    while await asyncio.to_thread(sys.stdin.readline):
        for failed in filter(asyncio.Task.done, clients):
            await failed
        print(json.dumps(got), flush=True)
    watching.cancel()


if __name__ == "__main__":
    run(_main(*sys.argv[1:]))
