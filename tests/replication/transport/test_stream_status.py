"""A stream that its peer refuses keeps the refusal, whenever a write meets its end."""

import asyncio
from contextlib import asynccontextmanager, suppress
from functools import partial

import grpc
import pytest

from matchengine.replication.transport.renewed_channel import RenewedChannel

REFUSAL = (grpc.StatusCode.RESOURCE_EXHAUSTED, "too many open calls")
#: Larger than the window of flow control, so the write is under way for as long as the server reads nothing.
MESSAGE = bytes(3 * 2**20)
MAX_ATTEMPTS = 200


@asynccontextmanager
async def refusing_server():
    """Yields a function that makes a channel to it."""

    async def refuse(_requests, context):
        await context.abort(*REFUSAL)

    methods = {
        "stream_stream": grpc.stream_stream_rpc_method_handler(refuse),
        "stream_unary": grpc.stream_unary_rpc_method_handler(refuse),
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("test", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield partial(grpc.aio.insecure_channel, f"127.0.0.1:{port}")
    finally:
        await server.stop(None)


async def status_after_writes(channel, kind, message):
    call = getattr(channel, kind)(f"/test/{kind}")()
    with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
        while True:
            await call.write(message)
    return await call.code(), await call.details()


@pytest.mark.parametrize("kind", ["stream_stream", "stream_unary"])
@pytest.mark.parametrize("message", [b"small", MESSAGE], ids=["small", "large"])
async def test_a_write_never_hides_the_refusal(kind, message):
    async with refusing_server() as make, RenewedChannel(make) as channel:
        assert {await status_after_writes(channel, kind, message) for _ in range(30)} == {REFUSAL}


async def test_grpc_itself_still_hides_it():
    """Otherwise ``stream_status.py`` can go."""
    async with refusing_server() as make, make() as channel:
        for _ in range(MAX_ATTEMPTS):
            if (status := await status_after_writes(channel, "stream_stream", b"small")) != REFUSAL:
                break
    assert status == (grpc.StatusCode.INTERNAL, "Internal error from Core")
