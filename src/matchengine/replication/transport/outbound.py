"""Sends a snapshot to a peer; ``inbound.py`` receives it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Final

from matchengine.replication.raft.messages import InstallSnapshot
from matchengine.replication.raft.types import SnapshotMeta
from matchengine.replication.transport.grpc_endpoints import WINDOW_BYTES
from matchengine.replication.transport.pending import BROKEN, raise_if_cancelled
from matchengine.replication.transport.wire import encode_install_snapshot, encode_snapshot_data
from matchengine.util.link_timeout import LinkTimeout
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

#: Opens a snapshot, and returns its size and an iterator over chunks of any length; may block.
type OpenSnapshot = Callable[[SnapshotMeta], tuple[int, Iterator[bytes]]]

_CHUNK_BYTES: Final = 64 * 1024
#: The base timeout for a write that blocks because the peer accepts no data, in seconds.  ``_within`` adds the time
#: that buffered data needs on a slow link.
_PROGRESS_S: Final = 10.0
#: The base timeout for the response, in seconds: the peer first stores the snapshot and restores its state machine.
_ANSWER_S: Final = 300.0


class SnapshotSender:
    """Sends snapshots to one peer.

    A transfer that times out restarts from scratch, and might never finish with the same timeout.  So the timeout grows
    after it has expired.
    """

    def __init__(self, stub: RaftTransportStub, header: pb.RPCHeader, open_snapshot: OpenSnapshot) -> None:
        self._stub = stub
        self._header = header
        self._open_snapshot = open_snapshot
        self._write_timeout = LinkTimeout(_PROGRESS_S)
        self._answer_timeout = LinkTimeout(_ANSWER_S)

    async def send(self, request: InstallSnapshot) -> pb.InstallSnapshotResponse:
        """Send the snapshot and return the response; raises the snapshot store's errors, gRPC's, and TimeoutError."""
        size, chunks = await asyncio.to_thread(self._open_snapshot, request.snapshot)
        call = self._stub.InstallSnapshot()
        try:
            # A peer that refuses the snapshot responds before the end of the data.
            with contextlib.suppress(*BROKEN):
                await self._write_all(call, encode_install_snapshot(self._header, request, size), chunks)
            raise_if_cancelled()
            response: pb.InstallSnapshotResponse = await _within(self._answer_timeout, call)
            return response
        finally:
            call.cancel()

    async def _write_all(self, call: Any, first: pb.InstallSnapshotRequest, chunks: Iterator[bytes]) -> None:
        await _within(self._write_timeout, call.write(first))
        async for chunk in _read(chunks):
            for start in range(0, len(chunk), _CHUNK_BYTES):
                message = encode_snapshot_data(self._header, chunk[start : start + _CHUNK_BYTES])
                await _within(self._write_timeout, call.write(message))
        await call.done_writing()


async def _within[T](limit: LinkTimeout, step: Awaitable[T]) -> T:
    try:
        # Allow time for a whole flow-control window: a step may block until that much buffered data is delivered.
        async with asyncio.timeout(limit.limit_s(WINDOW_BYTES)):
            return await step
    except TimeoutError:
        limit.expired()
        raise


async def _read(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the chunks, reading each on a worker thread."""
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield chunk
