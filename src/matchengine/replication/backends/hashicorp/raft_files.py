"""The files of HashiCorp Raft while it does not run.  Only its binary knows their format: see ``files.go``."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Final

import msgspec

from matchengine.errors import EngineError, StorageError
from matchengine.replication.backends.hashicorp import bridge_frames as frames
from matchengine.replication.backends.hashicorp.bridge_frames import CHUNK_BYTES, FrameKind
from matchengine.replication.backends.hashicorp.directory import open_directory, raft_path
from matchengine.replication.backends.hashicorp.raft_process import find_binary, how_it_ended
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Configuration, Entry, HardState, Index, Restored, SnapshotMeta
from matchengine.replication.storage.files import Fuse, OsFileSystem
from matchengine.replication.storage.peers_file import PeersFile

_MAX_INDEX: Final = 2**63


class _State(msgspec.Struct, frozen=True):
    term: int
    voted_for: str
    is_empty: bool


class RaftFiles:
    """See :class:`matchengine.replication.backends.node_files.NodeFiles`; ``program`` is ``engine_program``.

    One operation runs at a time: the next one, or :meth:`close`, ends a read that has not reached its end.
    """

    def __init__(self, path: Path, node_id: str, program: str | Path | None = None) -> None:
        self.binary = find_binary(program)
        self.data_dir = open_directory(path, node_id)
        self.peers = PeersFile(OsFileSystem(), self.data_dir.peers_path, Fuse())
        self.snapshots = self
        self._operation: _Operation | None = None

    def state_if_empty(self) -> HardState | None:
        """See ``NodeFiles``."""
        if self._is_new():
            return HardState(0, "")
        state = self._state()
        return HardState(state.term, state.voted_for) if state.is_empty else None

    def members(self) -> Configuration:
        """The latest configuration in the log or the newest snapshot, whether it is committed or not."""
        if self._is_new():
            return Configuration()
        return decode_configuration(self._begin("members").finish())

    def bootstrap(self, first: Restored) -> None:
        """Write the first state of a new cluster; can be repeated after a crash that interrupted it."""
        self._begin("bootstrap", configuration=decode_configuration(first.entries[0].data)).finish()

    def restore(self) -> Restored:
        """See ``NodeFiles``."""
        state, snapshot = self._state(), self.newest()
        covered = snapshot.index if snapshot else 0
        entries = tuple(self.read(covered + 1))
        if entries and entries[0].index != covered + 1:
            raise StorageError(
                f"{self.data_dir.path}: entries {covered + 1} to {entries[0].index - 1} are neither in the log nor in "
                f"an intact snapshot; restore the missing snapshot from a copy, or {REJOIN}"
            )
        return Restored(HardState(state.term, state.voted_for), snapshot, entries)

    def whole_log(self) -> Iterator[Entry]:
        """See ``NodeFiles``."""
        return self.read(1)

    def read(self, first: Index, last: Index | None = None) -> Iterator[Entry]:
        """The entries that the log has from ``first`` to ``last``, or to its end."""
        reader = frames.BridgeFrameReader()
        for chunk in self._begin("read-log", first=first, last=last or _MAX_INDEX).output():
            for _, body in reader.feed(chunk):
                yield from frames.decode_entries(body)

    def finish_recovery(self, snapshot: SnapshotMeta) -> None:
        """See ``NodeFiles``."""
        self._begin("finish-recovery", last=snapshot.index).finish()
        self.peers.retire()

    def close(self) -> None:
        """See ``NodeFiles``."""
        self._end_operation()
        self.data_dir.close()

    # --- as a SnapshotStore ----------------------------------------------------------------

    def newest(self) -> SnapshotMeta | None:
        """Index and term of the newest intact snapshot."""
        if self._is_new():
            return None
        found = self._begin("newest-snapshot").finish()
        return SnapshotMeta(*frames.decode_json(found, tuple[int, int]), Configuration()) if found else None

    def open(self, _meta: SnapshotMeta) -> Iterator[bytes]:
        """The state in the :meth:`newest`."""
        return self._begin("read-snapshot").output()

    def create(self, meta: SnapshotMeta) -> _Sink:
        """Start writing a snapshot."""
        return _Sink(self._begin("write-snapshot", **msgspec.structs.asdict(meta)), meta)

    # --- operations ------------------------------------------------------------------------

    def _is_new(self) -> bool:
        # Does not ask the binary: a new node's first run of it is then the Raft process, whose silence is noticed.
        return not any(raft_path(self.data_dir).glob("*"))

    def _state(self) -> _State:
        return frames.decode_json(self._begin("state").finish(), _State)

    def _begin(self, operation: str, **arguments: object) -> _Operation:
        self._end_operation()
        request = msgspec.json.encode({"version": frames.VERSION, "operation": operation, **arguments})
        self._operation = _Operation(self.binary, raft_path(self.data_dir), request, self.data_dir.lock)
        return self._operation

    def _end_operation(self) -> None:
        if self._operation is not None:
            self._operation.close()


class _Operation:
    """One run of the binary.  It inherits ``lock``, because it may outlive a node that is killed."""

    def __init__(self, binary: Path, directory: Path, request: bytes, lock: int) -> None:
        self._name = f"{directory}: {binary}"
        try:
            # Without a shell, and the binary is this project's.
            self._process = Popen(  # noqa: S603
                [binary, "files", directory, request], stdin=PIPE, stdout=PIPE, stderr=PIPE, pass_fds=(lock,)
            )
        except OSError as error:
            raise EngineError(f"{binary}: cannot be started: {error}") from error

    def send(self, kind: FrameKind, body: bytes) -> None:
        """Write a frame to its input."""
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # finish() tells why it has ended
            self._process.stdin.write(frames.frame(kind, body))

    def output(self) -> Iterator[bytes]:
        """Its output in chunks, and then :meth:`finish`."""
        assert self._process.stdout is not None
        while chunk := self._process.stdout.read(CHUNK_BYTES):
            yield chunk
        self.finish()

    def finish(self) -> bytes:
        """End its input, and return its output; raises StorageError if it fails."""
        output, said = self._process.communicate()
        if code := self._process.returncode:
            raise StorageError(f"{self._name} {how_it_ended(code)}: {said.decode(errors='replace').strip()}")
        return output

    def close(self) -> None:
        """Close its pipes, upon which it ends, and wait for that."""
        with suppress(BrokenPipeError), self._process:
            pass


class _Sink:
    """See :class:`matchengine.replication.contracts.storage.SnapshotSink`."""

    def __init__(self, operation: _Operation, meta: SnapshotMeta) -> None:
        self._operation = operation
        self._meta = meta
        self._size = 0

    def write(self, chunk: bytes) -> None:
        for start in range(0, len(chunk), CHUNK_BYTES):
            self._operation.send(FrameKind.CHUNK, chunk[start : start + CHUNK_BYTES])
        self._size += len(chunk)

    def commit(self) -> SnapshotMeta:
        self._operation.send(FrameKind.END, frames.U64.pack(self._size))
        self._operation.finish()
        return msgspec.structs.replace(self._meta, size=self._size)

    def abort(self) -> None:
        with suppress(StorageError):  # the binary discards a snapshot without an END, and says so
            self._operation.finish()
