"""Command streams over gRPC: runs a :class:`ingress.request_stream.RequestStream` on asyncio."""

import asyncio
from collections.abc import Callable

import grpc
from google.protobuf.message import DecodeError

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.caller import REQUEST_MEMORY
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.ingress.contracts import CommandRequest, Commands
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.request_stream import RequestStream, message_bytes
from matchengine.replication.server.checks import unparsable
from matchengine.replication.server.errors import abort
from matchengine.replication.transport.bundles import BundledStream, BundleError
from matchengine.util.work_in_flight import wait_until_done


async def answer_stream[Q: CommandRequest, R](
    commands: Commands[Q, R],
    context: grpc.aio.ServicerContext[Q, R],
    memory_for: Callable[[Q], int] = message_bytes,
    **window: Callable[[Q], int],
) -> None:
    """Answer all requests of a stream; its first failure becomes the status of the call.

    For ``window`` see the keyword arguments of :class:`RequestStream`.
    """
    memory = REQUEST_MEMORY.get() or RequestMemory()
    bundled = BundledStream(context, asyncio.create_task, is_client=False, memory=memory)
    try:
        stream = RequestStream(commands, bundled, grpc.aio.EOF, asyncio.Event, memory, memory_for, **window)
        failure = await _failure_of(stream)
        await bundled.flush()
    finally:
        bundled.close()
    if failure is not None:
        await abort(context, failure)


async def _failure_of[Q: CommandRequest, R](stream: RequestStream[Q, R]) -> MatchEngineError | None:
    """Run the stream to its end."""
    try:
        await _run(stream)
    except MatchEngineError as error:
        return error
    except DecodeError:
        return unparsable()
    except BundleError as error:
        return InvalidArgumentError(str(error))
    return None


async def _run[Q: CommandRequest, R](stream: RequestStream[Q, R]) -> None:
    reader = asyncio.create_task(stream.read())
    try:
        await stream.write()
    finally:
        reader.cancel()
        stream.abandon()  # before the wait, during which the call may be cancelled
        await wait_until_done([reader])
