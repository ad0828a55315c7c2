"""A link on loopback with a long round trip and a limited rate, for tests and benchmarks.

It is a TCP proxy, so it needs no root, and loses nothing.  For lost packets, use the network of the chaos tool.
"""

import asyncio
import math
import time
from contextlib import closing, suppress
from typing import Self

#: Connections take turns with chunks of this size, so a heartbeat does not wait for all of another connection's data.
_CHUNK_BYTES = 16 * 1024
#: A direction may catch up by this much, or each late timer would lower its rate.
_CATCH_UP_S = 0.05


class Direction:
    """One direction of a link, whose rate all connections share."""

    def __init__(self, bytes_per_s: float) -> None:
        self.bytes_per_s = bytes_per_s
        self.carried_bytes = 0
        self._busy_until_s = 0.0

    async def transmit(self, size_bytes: int) -> None:
        """Return when these bytes have left, after those that came earlier."""
        start_s = max(self._busy_until_s, time.monotonic() - _CATCH_UP_S)
        self._busy_until_s = start_s + size_bytes / self.bytes_per_s
        self.carried_bytes += size_bytes
        await _sleep_until(self._busy_until_s)


class SlowLink:
    """Inside ``async with``, connections to ``address`` reach the server at ``target``.

    Start a node with ``--address LINK.address --listen LINK.target``.  The link runs on the caller's event loop.
    """

    def __init__(self, target: str, round_trip_s: float, bytes_per_s: float = math.inf) -> None:
        self.address = ""
        self.target = target
        self.round_trip_s = round_trip_s
        self.to_server = Direction(bytes_per_s)
        self.from_server = Direction(bytes_per_s)
        self._connections: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.address = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_error: object) -> None:
        self._server.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = asyncio.create_task(self._serve(reader, writer))
        self._connections.add(connection)
        connection.add_done_callback(self._connections.discard)
        connection.add_done_callback(lambda _: writer.transport.abort())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Loopback has accepted the connection at once, whereas TCP's handshake takes a round trip.
        await asyncio.sleep(self.round_trip_s)
        host, _, port = self.target.rpartition(":")
        with suppress(OSError):
            server_reader, server_writer = await asyncio.open_connection(host, port)
            with closing(server_writer):
                await asyncio.gather(
                    self._carry(reader, server_writer, self.to_server),
                    self._carry(server_reader, writer, self.from_server),
                )

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, direction: Direction) -> None:
        #: Chunks with their times of arrival.  An empty chunk is the end of the connection.
        in_flight = asyncio.Queue[tuple[float, bytes]]()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(_deliver(in_flight, writer))
            with suppress(OSError):
                while chunk := await reader.read(_CHUNK_BYTES):
                    await direction.transmit(len(chunk))
                    in_flight.put_nowait((time.monotonic() + self.round_trip_s / 2, chunk))
            in_flight.put_nowait((time.monotonic() + self.round_trip_s / 2, b""))


async def _deliver(in_flight: asyncio.Queue[tuple[float, bytes]], writer: asyncio.StreamWriter) -> None:
    while True:
        arrival_s, chunk = await in_flight.get()
        await _sleep_until(arrival_s)
        if not chunk:
            writer.close()
            return
        if not writer.is_closing():
            writer.write(chunk)


async def _sleep_until(time_s: float) -> None:
    await asyncio.sleep(time_s - time.monotonic())
