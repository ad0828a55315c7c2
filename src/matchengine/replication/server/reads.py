"""The Reads service: runs a :class:`ingress.read_stream.ReadStream` on gRPC, with the node's own methods."""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final, cast

import grpc
from google.protobuf.message import DecodeError

from matchengine.errors import MatchEngineError, StoppedError
from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.admission.carried_call import CarriedCall, Carrier
from matchengine.replication.admission.guard import Guard
from matchengine.replication.admission.handlers import CallContext
from matchengine.replication.auth.method_roles import READS
from matchengine.replication.contracts.failures import is_served_as_predecessor
from matchengine.replication.contracts.reads import MAX_MESSAGE_BYTES, MAX_READS
from matchengine.replication.ingress.read_stream import ReadStream
from matchengine.replication.ingress.request_errors import InvalidArgumentError, OtherClusterError, UnsupportedError
from matchengine.replication.server.checks import require_at_most, unparsable
from matchengine.replication.server.errors import abort, failure_of
from matchengine.replication.transport.cluster_calls import not_of_cluster
from matchengine.replication.transport.local_reads import NotServedError, offering_local_reads
from matchengine.v1.reads_pb2 import ReadCall, ReadResult, ReadsRequest, ReadsResponse

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

SERVICE: Final = "matchengine.v1.Reads"
#: What a read counts against its client's rate of calls if it shares its message: about its share of the node's time.
_FURTHER_READ: Final = 0.1
#: A client in the node's own event loop has no certificate, and no connection to which limits would apply.
_LOCAL: Final = Carrier("", {}, ())

type _Stream = ReadStream[ReadCall, ReadResult]


class ReadsService:
    """See ``proto/matchengine/v1/reads.proto``; ``guard`` has the methods."""

    def __init__(self, node: RaftNode, guard: Guard) -> None:
        self._node = node
        self._guard = guard
        self._streams: set[_Stream] = set()

    async def stream(self, _requests: object, context: CallContext) -> None:
        """Serve reads, many at a time."""
        transport = _Transport(self._node, self._guard, context)
        stream = ReadStream(transport, asyncio.Event)
        self._streams.add(stream)
        reader = asyncio.create_task(stream.read())
        try:
            await stream.write()
        except MatchEngineError as error:
            await abort(context, error)
        finally:
            self._streams.remove(stream)
            for task in (reader, *transport.tasks):
                task.cancel()

    async def end_at_stop(self) -> None:
        """Runs until the node stops, and then ends the streams, for which the server would otherwise wait."""
        try:
            await asyncio.Event().wait()
        finally:
            for stream in self._streams:
                stream.end(StoppedError("the node was asked to stop"))


class _Transport:
    """See :class:`matchengine.replication.ingress.read_stream.ReadTransport`."""

    def __init__(self, node: RaftNode, guard: Guard, context: CallContext) -> None:
        self._node = node
        self._guard = guard
        self._context = context
        self._carrier = Carrier(context.peer(), context.auth_context(), context.invocation_metadata())
        #: How long the reads of the last message wait, because their client is ahead of its rate.
        self._wait_s = 0.0
        self.tasks: set[asyncio.Task[ReadResult]] = set()

    async def read(self) -> Sequence[ReadCall]:
        data = await self._context.read()
        if data is grpc.aio.EOF:
            return ()
        request, node = _parse(data), self._node
        _require_cluster(node, request.cluster_id, self._carrier)
        if client := CLIENT.get():
            self._wait_s = node.admission.calls.pace(client, 1 + (len(request.reads) - 1) * _FURTHER_READ)
        return request.reads

    async def write(self, results: Sequence[ReadResult]) -> None:
        await self._context.write(ReadsResponse(results=results, is_leader=self._node.is_leader))

    def serve(self, read: ReadCall, done: Callable[[ReadResult, int], None]) -> None:
        loop = asyncio.get_running_loop()
        task = loop.create_task(self._call(read, self._wait_s))
        deadline = loop.call_later(read.timeout_ms / 1000, task.cancel) if read.timeout_ms else None

        def ended(task: asyncio.Task[ReadResult]) -> None:
            self.tasks.remove(task)
            if deadline is not None:
                deadline.cancel()
            result = _result_of(read, task)
            done(result, result.ByteSize())

        self.tasks.add(task)
        task.add_done_callback(ended)

    def refusal(self, read: ReadCall, error: MatchEngineError) -> ReadResult:
        return _refused(read, error)

    async def _call(self, read: ReadCall, wait_s: float) -> ReadResult:
        if wait_s:
            await asyncio.sleep(wait_s)
        return await _call_method(self._guard, self._carrier, read)


async def _call_method(guard: Guard, carrier: Carrier, read: ReadCall) -> ReadResult:
    method = read.method
    handler = guard.handler(method) if method in READS else None
    if handler is None:
        return _refused(read, UnsupportedError(f"method: {method[:80]!r} is not a read of this node"))
    try:
        call: Any = CarriedCall(carrier, handler.request_deserializer(read.request))
    except DecodeError:
        return _refused(read, unparsable())
    try:
        response = await handler.stream_unary(None, call)
    except grpc.aio.AbortError:
        return _failed(read, call.code(), call.details, call.trailing_metadata)
    return ReadResult(id=read.id, response=handler.response_serializer(response))


def _require_cluster(node: RaftNode, cluster_id: str, carrier: Carrier) -> None:
    is_own = cluster_id in ("", node.cluster_id)
    if not is_own and not is_served_as_predecessor(cluster_id, carrier.metadata, node.group.predecessors):
        raise OtherClusterError(not_of_cluster(node.config.id, node.cluster_id, cluster_id))


def _refused(read: ReadCall, error: MatchEngineError) -> ReadResult:
    failure = failure_of(error)
    return _failed(read, failure.code, failure.text, failure.metadata())


def _result_of(read: ReadCall, task: asyncio.Task[ReadResult]) -> ReadResult:
    """The result of a task that has ended.  Its deadline cancels it, and so does the end of its stream."""
    if task.cancelled():
        return _failed(read, grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
    if (error := task.exception()) is not None:
        logger.error("%(method)s failed", {"method": read.method}, exc_info=error)
        return _failed(read, grpc.StatusCode.UNKNOWN, f"Unexpected {type(error)}: {error}")
    return task.result()


def _parse(data: bytes) -> ReadsRequest:
    # The size comes first: a few MiB of empty reads would take a multiple of that when parsed.
    require_at_most("request", len(data), MAX_MESSAGE_BYTES, "bytes")
    try:
        request = ReadsRequest.FromString(data)
    except DecodeError:
        raise unparsable() from None
    if not 0 < len(request.reads) <= MAX_READS:
        raise InvalidArgumentError(f"reads: {len(request.reads)} in one message are not from 1 to {MAX_READS}")
    return request


def _failed(read: ReadCall, code: grpc.StatusCode, text: str, metadata: Iterable[tuple[str, str]] = ()) -> ReadResult:
    return ReadResult(id=read.id, code=code.value[0], details=text, metadata=dict(metadata))


def add_reads(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve the reads of the node's other services on streams; not on a server without a guard, which finds them."""
    guard: Guard | None = getattr(server, "guard", None)
    if guard is None:
        return ()
    service = ReadsService(node, guard)
    node.run_until_stopped(service.end_at_stop())
    stream: Any = grpc.stream_stream_rpc_method_handler(service.stream, None, ReadsResponse.SerializeToString)
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, {"Stream": stream}),))
    return (SERVICE,)


def add_local_reads(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve the reads of clients in the node's own event loop without gRPC; only for a node without TLS."""
    guard: Guard = cast("Any", server).guard

    async def serve(method: str, request: Any, cluster_id: str) -> Any:
        handler = guard.unchecked_handler(method) if method in READS else None
        if handler is None or cluster_id != node.cluster_id:
            raise NotServedError
        try:
            return await handler.unary_unary(request, CarriedCall(_LOCAL, request))
        except grpc.aio.AbortError:
            raise NotServedError from None

    async def offer() -> None:
        with offering_local_reads(node.config.address, serve):
            await asyncio.Event().wait()

    node.run_until_stopped(offer())
    return ()
