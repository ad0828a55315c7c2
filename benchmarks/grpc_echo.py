"""A server that returns every message, and a client for it; processes of their own, started by ``grpc_floor``.

Both use gRPC as a node does, with its options and its event loop, but messages are bytes and nothing reads them.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any

import grpc

from matchengine.cli.loop import run
from matchengine.replication.transport.grpc_endpoints import add_port, make_server, service_channel, services_of

_SERVICE = "bench.Echo"
_IN_FLIGHT = 64
#: A node has about as many methods, most of which are hardly ever called.
_OTHER_METHODS = 45


async def _unary(request: bytes, _context: Any) -> bytes:
    return request


async def _stream(_requests: Any, context: Any) -> None:
    while (request := await context.read()) is not grpc.aio.EOF:
        await context.write(request)


async def _serve(address: str, registration: str) -> None:
    """Serve until standard input ends; ``registration`` is "whole" or "methods"."""
    server = make_server()
    add_port(server, address)
    unary = grpc.unary_unary_rpc_method_handler(_unary)
    handlers = {"Unary": unary, "Stream": grpc.stream_stream_rpc_method_handler(_stream)}
    handlers |= {f"Other{number}": unary for number in range(_OTHER_METHODS)}
    # As in generated code.
    services = services_of(server) if registration == "whole" else server
    services.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(_SERVICE, handlers),))
    services.add_registered_method_handlers(_SERVICE, handlers)  # type: ignore[attr-defined]
    await server.start()
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)


async def _call(address: str) -> None:
    """For every line on standard input, ``CALL BYTES SECONDS``, send messages and print their number."""
    async with service_channel(address) as channel:
        await channel.channel_ready()
        print("ready", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            call, size, seconds = line.split()
            send = _send_unary if call == "unary" else _send_stream
            print(await send(channel, bytes(int(size)), time.perf_counter() + float(seconds)), flush=True)


async def _send_unary(channel: grpc.aio.Channel, message: bytes, until: float) -> int:
    call: Any = channel.unary_unary(f"/{_SERVICE}/Unary")

    async def one_after_another() -> int:
        count = 0
        while time.perf_counter() < until:
            await call(message)
            count += 1
        return count

    return sum(await asyncio.gather(*(one_after_another() for _ in range(_IN_FLIGHT))))


async def _send_stream(channel: grpc.aio.Channel, message: bytes, until: float) -> int:
    stream: Any = channel.stream_stream(f"/{_SERVICE}/Stream")()
    window = asyncio.Semaphore(_IN_FLIGHT)

    async def write() -> None:
        while time.perf_counter() < until:
            await window.acquire()
            await stream.write(message)
        await stream.done_writing()

    writing = asyncio.create_task(write())
    count = 0
    while await stream.read() is not grpc.aio.EOF:
        window.release()
        count += 1
    await writing
    return count


if __name__ == "__main__":
    role, *arguments = sys.argv[1:]
    run(_serve(*arguments) if role == "server" else _call(*arguments))
