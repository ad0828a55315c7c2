"""The stream of a session over binary order entry: packed batches on TCP, without a task for a command.

That protocol has no administrative calls.  So the session moves to gRPC for them, which keeps them in order with the
batches, and moves back with the next batch.
"""

import asyncio
from typing import Any, cast

import grpc

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, answer_header
from matchengine.replication.auth.identity import ANY_NODE
from matchengine.replication.client.commands.command_queue import TIMEOUT_S
from matchengine.replication.client.commands.grpc_stream import GrpcStream
from matchengine.replication.client.commands.order_entry_frames import OrderEntryFrames
from matchengine.replication.client.commands.session import ClientSession
from matchengine.replication.client.contracts import ATTEMPT_S, CallFailure, CommandStream, SliceBounds
from matchengine.replication.client.nodes.grpc_calls import Calls, failure
from matchengine.replication.ingress.order_frames import ReportsFrame
from matchengine.util.addresses import parse_address
from matchengine.util.work_in_flight import abandon
from matchengine.v1.exchange_pb2 import SubmitResponse


def open_stream(session: ClientSession[Any, Any], calls: Calls, leader: str) -> CommandStream:
    """The stream that can carry all commands in the session's queue."""
    new_stream = _StreamForCalls if session.queued_calls else OrderEntryStream
    return new_stream(session, calls, leader)


class _StreamForCalls(GrpcStream[Any, Any]):
    def write(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        if self._session.queued_calls:
            super().write()
        else:
            self._session.driver.open_stream()


class OrderEntryStream(asyncio.Protocol):
    """See :class:`matchengine.replication.client.contracts.CommandStream`.

    The node at ``leader`` is asked over gRPC for its order-entry address.  The commands of the session must be packed
    batches.
    """

    def __init__(self, session: ClientSession[Any, Any], calls: Calls, leader: str) -> None:
        self._session = session
        self._driver = session.driver
        self._calls = calls
        self._leader = leader
        self._frames = OrderEntryFrames(session.driver.commands, self)
        self._transport: asyncio.Transport | None = None
        self._is_writable = False
        self.is_over = False
        self._resumed = asyncio.Event()
        self._connecting = calls.spawn(self._connect())

    # --- CommandStream ---------------------------------------------------------------------

    def write(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        session, transport = self._session, self._transport
        if session.queued_calls:
            self._driver.open_stream()
            return
        if transport is None:
            return
        # A broken transport takes nothing, and asyncio would log a line for every order until it tells.
        while self._is_writable and not transport.is_closing() and (frame := self._frames.next_to_write()) is not None:
            transport.write(frame)
            if session.watch is not None:
                session.watch()

    def cancel(self) -> None:
        """See :class:`matchengine.replication.client.contracts.CommandStream`."""
        self._session.conversing(on=False)
        self.is_over = True
        self._is_writable = False
        abandon(self._connecting)
        if self._transport is not None:
            self._transport.abort()

    # --- the connection --------------------------------------------------------------------

    async def _connect(self) -> None:
        calls, leader = self._calls, self._leader
        timeout_s = max(calls.timeout_s, ATTEMPT_S)
        try:
            address = (await calls.while_leading(leader, calls.channels.status(leader, timeout_s))).order_entry
            if not address:
                self.failed(
                    CallFailure(f"{self._leader} leads and has no port for binary order entry", may_retry=False)
                )
                return
            host, port = parse_address(address)
            async with asyncio.timeout(timeout_s):
                context = calls.channels.tls_context()
                name = None if context is None else ANY_NODE
                connecting = asyncio.get_running_loop().create_connection(
                    lambda: self, host, port, ssl=context, server_hostname=name
                )
                await calls.while_leading(leader, connecting)
            # Without commands in flight, nothing else would notice a node that accepts connections and hangs.
            async with asyncio.timeout(TIMEOUT_S):
                await self._resumed.wait()
        except grpc.aio.AioRpcError as error:
            self.failed(failure(error))
        except OSError as error:  # also TimeoutError, which has no text
            self.failed(CallFailure(f"order entry at {address}: {str(error) or 'no answer'}"))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Resume the session; the commands follow at once."""
        self._transport = cast("asyncio.Transport", transport)
        if self.is_over:
            self._transport.abort()
            return
        self._transport.write(self._frames.first())
        self._is_writable = True
        self.write()

    def pause_writing(self) -> None:
        """The node does not keep up."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """The node has caught up."""
        if not self.is_over:
            self._is_writable = True
            self.write()

    def connection_lost(self, error: Exception | None) -> None:
        """The driver finds the next leader."""
        self.failed(CallFailure(f"the connection for order entry has ended: {error or 'closed by the node'}"))
        del self._frames  # they refer to this stream, so only the collector would free the two

    def data_received(self, data: bytes) -> None:
        """The node has sent something."""
        self._frames.received(data)

    # --- FramesOwner -----------------------------------------------------------------------

    def resumed(self) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""
        self._resumed.set()
        self._session.conversing(on=True)

    def answered(self, sequence: int, status: int, reports: ReportsFrame | None, part: SliceBounds | None) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""
        self._driver.take(self, sequence, status, None if reports is None else _submitted(reports), part)
        if self._session.watch is not None:
            self._session.watch()

    def failed(self, why: CallFailure) -> None:
        """See :class:`matchengine.replication.client.commands.order_entry_frames.FramesOwner`."""
        if not self.is_over:
            self._session.stream_failure = why.text
            self._driver.failed(self, why)


def _submitted(reports: ReportsFrame) -> SubmitResponse:
    """The response that the same batch gets over gRPC."""
    response = SubmitResponse(
        sequence=reports.sequence,
        status=cast("Any", reports.status),
        index=reports.index,
        place=reports.place,
        packed=reports.packed,
        position=reports.position,
        more=reports.more,
    )
    if not reports.position and len(reports.packed) >= ANSWER_HEADER_BYTES:
        response.exchange_time = answer_header(reports.packed).exchange_time
    return response
