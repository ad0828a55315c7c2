"""The RaftTransport service: passes the calls of peers to the Raft core and returns its responses."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from typing import Any, Final, NoReturn

import grpc
from google.protobuf.message import DecodeError, Message

from matchengine.replication.admission.handlers import CallContext
from matchengine.replication.auth.identity import node_name
from matchengine.replication.raft.messages import Request
from matchengine.replication.replica.contracts import InboundCall
from matchengine.replication.transport.inbound import CreateSink, PeerCall, SnapshotCall
from matchengine.replication.transport.strict import strict
from matchengine.replication.transport.wire import (
    WireError,
    decode_append_entries,
    decode_header,
    decode_install_snapshot,
    decode_request_pre_vote,
    decode_request_vote,
    decode_timeout_now,
    encode_response,
    make_header,
)
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportServicer, add_RaftTransportServicer_to_server

#: Handles a peer's request, and responds later through the call.
type Handler = Callable[[InboundCall, Request], None]
#: Returns the node id in a caller's certificate.
type FindCaller = Callable[[CallContext], str]

#: Limit for the unanswered requests of one pipeline; reading pauses above it.
_MAX_OUTSTANDING: Final = 64
#: The minimum time between two warnings about refused requests, in seconds.  Peers retry, which would flood the log.
_COMPLAINT_EVERY_S: Final = 10.0
_MALFORMED: Final = "the request is malformed"

_logger = logging.getLogger(__name__)


class RaftTransportService(RaftTransportServicer):
    """Passes requests to ``handler`` on the loop's thread; a pipeline's requests are passed in the order of sending.

    Responses contain ``server_id`` and ``address``.  ``create_sink`` is called on another thread for each snapshot that
    the core accepts.  If the core fails a request, the call ends with status UNKNOWN and the error's text, as on
    HashiCorp's nodes.  With ``identify``, a request is refused unless the id in its header matches the sender's
    certificate.
    """

    def __init__(
        self,
        server_id: str,
        address: str,
        handler: Handler,
        create_sink: CreateSink,
        loop: asyncio.AbstractEventLoop,
        identify: FindCaller | None = None,
    ) -> None:
        self._header = make_header(server_id, address)
        self._handler = handler
        self._create_sink = create_sink
        self._loop = loop
        self._identify = identify
        self._complained_at = -_COMPLAINT_EVERY_S

    async def AppendEntries(self, request: pb.AppendEntriesRequest, context: CallContext) -> Message:
        return await self._unary(request, context, decode_append_entries)

    async def RequestVote(self, request: pb.RequestVoteRequest, context: CallContext) -> Message:
        return await self._unary(request, context, decode_request_vote)

    async def RequestPreVote(self, request: pb.RequestPreVoteRequest, context: CallContext) -> Message:
        return await self._unary(request, context, decode_request_pre_vote)

    async def TimeoutNow(self, request: pb.TimeoutNowRequest, context: CallContext) -> Message:
        return await self._unary(request, context, decode_timeout_now)

    async def AppendEntriesPipeline(
        self, request_iterator: AsyncIterator[pb.AppendEntriesRequest], context: CallContext
    ) -> None:
        calls: asyncio.Queue[PeerCall | None] = asyncio.Queue(_MAX_OUTSTANDING)
        reader = self._loop.create_task(self._read_pipeline(context, calls))
        try:
            while (call := await calls.get()) is not None:
                await context.write(await self._answer(call, context))
        finally:
            reader.cancel()
            while not calls.empty():
                if (call := calls.get_nowait()) is not None:
                    call.outcome.cancel()

    async def InstallSnapshot(
        self, request_iterator: AsyncIterator[pb.InstallSnapshotRequest], context: CallContext
    ) -> Message:
        first = await _read_first(context)
        try:
            sender = _sender(first, self._identified(context))
            call = SnapshotCall(*sender, first.data, context, self._create_sink)
            request = decode_install_snapshot(first)
        except WireError as error:
            await _fail(context, str(error))
        try:
            self._handler(call, request)
            await call.outcome
            await call.drain()
            return await self._answer(call, context)
        finally:
            call.abandon()

    async def _unary(self, message: Any, context: CallContext, decode: Callable[[Any], Request]) -> Message:
        return await self._answer(self._take(message, decode, self._identified(context)), context)

    async def _read_pipeline(self, context: CallContext, calls: asyncio.Queue[PeerCall | None]) -> None:
        """Queue a call for each request, in order, and then None; reading ends at a request that cannot be parsed."""
        identified = self._identified(context)
        try:
            while (message := await context.read()) is not grpc.aio.EOF:
                await calls.put(self._take(message, decode_append_entries, identified))
        except DecodeError:
            await calls.put(_refused(_MALFORMED))
        finally:
            await calls.put(None)

    def _take(self, message: Any, decode: Callable[[Any], Request], identified: str | None) -> PeerCall:
        """Pass a valid request to the handler and return its call; for an invalid request, return a failed call."""
        try:
            call = PeerCall(*_sender(message, identified))
            request = decode(message)
        except WireError as error:
            return _refused(str(error))
        self._handler(call, request)
        return call

    def _identified(self, context: CallContext) -> str | None:
        """The id in the certificate of the sender; None without certificates."""
        return None if self._identify is None else self._identify(context)

    async def _answer(self, call: PeerCall, context: CallContext) -> Message:
        """Wait for the response; a failure aborts the call."""
        outcome = await call.outcome
        if isinstance(outcome, str):
            self._complain(call, outcome)
            await _fail(context, outcome)
        return encode_response(self._header, outcome)

    def _complain(self, call: PeerCall, text: str) -> None:
        now = self._loop.time()
        if now - self._complained_at >= _COMPLAINT_EVERY_S:
            self._complained_at = now
            fields = {"peer": call.sender or "an unnamed peer", "reason": text}
            _logger.warning("a request of %(peer)s was refused: %(reason)s", fields)


def _sender(message: Any, identified: str | None) -> tuple[str, str]:
    """The sender's id and address; raises WireError if the id differs from ``identified``, the certificate's id."""
    sender, address = decode_header(message)
    if identified is not None and node_name(sender) != identified:
        raise WireError(f"rpc_header.id: {sender!r} is not {identified!r}, for whom the certificate is")
    return sender, address


def _refused(text: str) -> PeerCall:
    """A call that has failed already."""
    call = PeerCall("", "")
    call.fail(text)
    return call


async def _read_first(context: CallContext) -> Any:
    """The first message of a stream; aborts the call if there is none."""
    try:
        first = await context.read()
    except DecodeError:
        await _fail(context, _MALFORMED)
    if first is grpc.aio.EOF:
        await _fail(context, "EOF")
    return first


async def _fail(context: CallContext, text: str) -> NoReturn:
    await context.abort(grpc.StatusCode.UNKNOWN, text)
    raise AssertionError("abort raises")


def add_transport(service: RaftTransportService, server: grpc.aio.Server) -> None:
    """Add the service to ``server``."""
    add_RaftTransportServicer_to_server(service, strict(server, _refuse_malformed))


async def _refuse_malformed(context: CallContext) -> NoReturn:
    await _fail(context, _MALFORMED)
