"""A process that forwards connections, half a round trip late in each direction: relay.py MS FROM=TO ...

It needs no privileges, unlike netem.  It prints a line when it listens, and ends with its standard input.
"""

from __future__ import annotations

import asyncio
import selectors
import sys
from contextlib import closing, suppress
from functools import partial

_READ_BYTES = 2**20


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter, delay_s: float) -> None:
    def deliver(data: bytes) -> None:
        if not target.is_closing():
            target.write(data)

    with closing(target), suppress(OSError):
        while data := await source.read(_READ_BYTES):
            asyncio.get_running_loop().call_later(delay_s, deliver, data)
        await asyncio.sleep(delay_s)


async def _forward(target: str, delay_s: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    # Python 3.11 logs the handlers that are cancelled at the end.
    with closing(writer), suppress(OSError, asyncio.CancelledError):
        far_reader, far_writer = await asyncio.open_connection(*target.split(":"))
        await asyncio.gather(_copy(reader, far_writer, delay_s), _copy(far_reader, writer, delay_s))


async def main(round_trip_ms: float, routes: list[str]) -> None:
    for route in routes:
        address, target = route.split("=")
        await asyncio.start_server(partial(_forward, target, round_trip_ms / 2000), *address.split(":"))
    print(flush=True)
    await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    # With epoll, timers are rounded up to whole milliseconds.
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selectors.SelectSelector())) as runner:
        runner.run(main(float(sys.argv[1]), sys.argv[2:]))
