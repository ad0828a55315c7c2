"""Snapshots between this process and the Raft process, each on its own connection.

Nothing is buffered here, so a slow reader slows the writer down.

Rules of this file: the methods of the worker's side block and run on the worker thread; all others run on the loop.
A receiver accepts a snapshot only after its END frame, whose number of bytes must match.
"""

import asyncio
import contextlib
import socket
from collections.abc import Iterator
from queue import SimpleQueue

from matchengine.errors import EngineError, RefusedError
from matchengine.replication.backends.hashicorp.bridge_frames import (
    CHUNK_BYTES,
    HEAD,
    U64,
    FrameKind,
    check_length,
    decode_number,
    frame,
    kind_of,
)
from matchengine.replication.raft.types import SnapshotMeta


class BrokenOffError(EngineError):
    """The Raft process has closed a connection; its log or its exit code has the cause."""


class SnapshotConnection:
    """A blocking connection for one snapshot."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    def send(self, kind: FrameKind, body: bytes = b"") -> None:
        """Write one frame; raises BrokenOffError if the Raft process has closed the connection."""
        try:
            self._connection.sendall(frame(kind, body))
        except OSError as error:
            raise BrokenOffError(f"bridge: the Raft process has closed a connection: {error}") from error

    def receive(self) -> tuple[FrameKind, bytes]:
        """Read one frame."""
        length, kind = HEAD.unpack(self._exactly(HEAD.size))
        check_length(length)
        return kind_of(kind), self._exactly(length - 1)

    def _exactly(self, size: int) -> bytes:
        parts = []
        while size:
            try:
                part = self._connection.recv(min(size, CHUNK_BYTES))
            except OSError as error:
                raise BrokenOffError(f"bridge: the Raft process has closed a connection: {error}") from error
            if not part:
                raise BrokenOffError("bridge: the connection was closed in the middle of a snapshot")
            parts.append(part)
            size -= len(part)
        return b"".join(parts)

    def close(self) -> None:
        """Close the connection, which also ends a blocked call in another thread."""
        with contextlib.suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        self._connection.close()


class BridgeSnapshots:
    """A :class:`~matchengine.replication.contracts.storage.SnapshotStore` whose files belong to the Raft process."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._capture = 0
        self._arrivals: SimpleQueue[SnapshotConnection | None] = SimpleQueue()
        #: Those of the snapshot that is written next; a further request may come before that has begun.
        self._captured = self._arrivals
        self._incoming: SnapshotConnection | None = None
        self._open: set[SnapshotConnection] = set()

    # --- the loop's side -------------------------------------------------------------------

    def expect(self, capture: int) -> None:
        """The next snapshot of the machine is for this request."""
        self._capture = capture
        self._arrivals = SimpleQueue()

    def captured(self) -> int:
        """The machine has returned its snapshot; returns the number of the request."""
        self._captured = self._arrivals
        return self._capture

    def arrived(self, capture: int, stream: SnapshotConnection) -> None:
        """The Raft process is ready for the snapshot; it is not sent if it was given up."""
        if capture == self._capture:
            self._open.add(stream)
            self._arrivals.put(stream)
        else:
            stream.close()

    def released(self, capture: int) -> None:
        """The Raft process has finished with a snapshot, which it may not have fetched."""
        if capture == self._capture:
            self._arrivals.put(None)

    def give_up(self) -> None:
        """Release a worker that waits for the Raft process to fetch a snapshot."""
        self._capture = 0
        self._arrivals.put(None)

    def withdraw(self, capture: int) -> None:
        """There is no snapshot for this request.  Its connection is closed, upon which Raft keeps its log."""
        if capture == self._capture:
            self.give_up()

    def restore_from(self, stream: SnapshotConnection) -> None:
        """The next restore reads from this connection."""
        self._incoming = stream
        self._open.add(stream)

    def restored(self) -> None:
        """The state machine has restored the snapshot."""
        stream, self._incoming = self._incoming, None
        if stream is not None:
            stream.send(FrameKind.DONE)
            self.forget(stream)

    def forget(self, stream: SnapshotConnection) -> None:
        """Close a connection that is no longer needed."""
        self._open.discard(stream)
        stream.close()

    def close(self) -> None:
        """End all connections."""
        self.give_up()
        for stream in list(self._open):
            self.forget(stream)

    # --- the worker's side -----------------------------------------------------------------

    def create(self, meta: SnapshotMeta) -> _StreamSink:
        """Wait for the Raft process to fetch the captured snapshot; RefusedError if it does not."""
        stream = self._captured.get()
        if stream is None:
            raise RefusedError("the snapshot was given up")
        return _StreamSink(self, stream, meta)

    def newest(self) -> SnapshotMeta | None:
        """None: the Raft process decides which snapshot is restored."""
        return None

    def open(self, _meta: SnapshotMeta) -> Iterator[bytes]:
        """The chunks of the incoming snapshot; raises EngineError if it is incomplete."""
        assert self._incoming is not None
        size = 0
        while True:
            kind, body = self._incoming.receive()
            if kind is FrameKind.CHUNK:
                size += len(body)
                yield body
            elif kind is FrameKind.END and decode_number(body) == size:
                return
            else:
                raise EngineError(f"bridge: unexpected {kind.name} after {size} bytes of a snapshot")

    def done(self, stream: SnapshotConnection) -> None:
        """Close a connection from the worker; the list of connections belongs to the loop."""
        self._loop.call_soon_threadsafe(self.forget, stream)


class _StreamSink:
    """Sends one snapshot, on the worker thread."""

    def __init__(self, snapshots: BridgeSnapshots, stream: SnapshotConnection, meta: SnapshotMeta) -> None:
        self._snapshots = snapshots
        self._stream = stream
        self._meta = meta
        self._size = 0

    def write(self, chunk: bytes) -> None:
        """Send a part of the snapshot."""
        for start in range(0, len(chunk), CHUNK_BYTES):
            self._stream.send(FrameKind.CHUNK, chunk[start : start + CHUNK_BYTES])
        self._size += len(chunk)

    def commit(self) -> SnapshotMeta:
        """Send the end, and wait until the Raft process has made the snapshot durable."""
        self._stream.send(FrameKind.END, U64.pack(self._size))
        kind, body = self._stream.receive()
        self._snapshots.done(self._stream)
        if kind is not FrameKind.DONE:
            raise EngineError(f"snapshot: not written: {body.decode(errors='replace')}")
        return self._meta

    def abort(self) -> None:
        """Close the connection, upon which the Raft process discards the snapshot."""
        self._snapshots.done(self._stream)
