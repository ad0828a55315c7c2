"""The data directory: one owner, one node id, one format version.

A node must never use another node's files, nor mistake a directory that has lost files for a new one.  So the process
holds ``lock`` as long as it runs, and ``node.json`` names the owner and says whether the directory is complete.  A new
directory becomes complete once all its files have been created: on the native backend before any of them holds state,
on HashiCorp's once Raft has started.  From then on, a missing file means data loss.  ``node.json`` also holds the
cluster's identity, which a starting node needs before it has restored its state.
"""

import os
from pathlib import Path

import msgspec

from matchengine.errors import DataDirError, DataDirInUseError
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.storage.files import (
    FileSystem,
    NotRegularError,
    advice,
    allow_remaking,
    forbid_remaking,
    make_directory,
    read_file,
    remake_directory,
    replace_file,
    temporary_path,
)
from matchengine.replication.storage.losses import find_loss
from matchengine.replication.storage.scratch_files import file_system_for
from matchengine.util.decoded_types import prepared
from matchengine.util.locks import Lock

FORMAT_VERSION = 2
PEERS_NAME = "peers.json"
_FIRST_VERSION = 1  # its node.json has no field ``complete``
_NODE_FILE_LIMIT = 64 * 1024
_NODE_ID_LIMIT = 255
_SYSTEM_FILES = frozenset({".ds_store", "desktop.ini", "thumbs.db", "lost+found"})


class _NodeFile(msgspec.Struct, omit_defaults=True):
    engine: str
    format: int
    node_id: str
    complete: bool | None = None
    cluster_id: str = ""
    predecessors: tuple[str, ...] = ()
    lone_founder: bool = False


class DataDir:
    """An opened, locked data directory."""

    def __init__(self, fs: FileSystem, path: Path, lock: int, owner: _NodeFile) -> None:
        self.path = path
        self.fs = fs
        self._lock: int | None = lock
        self._owner = owner
        #: Held while node.json is replaced, so that close() cannot unlock the directory during the write.
        self._writing = Lock()

    @property
    def log_path(self) -> Path:
        """Directory of the log's segments."""
        return self.path / "log"

    @property
    def snapshots_path(self) -> Path:
        """Directory of the snapshots."""
        return self.path / "snapshots"

    @property
    def stable_path(self) -> Path:
        """The file that holds the current term and vote."""
        return self.path / "stable"

    @property
    def log_end_path(self) -> Path:
        """The file that records the log's last durable entry."""
        return self.path / "log-end"

    @property
    def is_complete(self) -> bool:
        """Whether all files have been created; False for a new directory, and for format version 1."""
        return self._owner.complete is True

    @property
    def peers_path(self) -> Path:
        """File with which an operator forces a new configuration."""
        return self.path / PEERS_NAME

    @classmethod
    def open(
        cls,
        path: Path,
        node_id: str,
        *,
        create: bool = True,
        fs: FileSystem | None = None,
        engine: BackendName = BackendName.MATCHENGINE,
    ) -> DataDir:
        """Lock the directory of node ``node_id``, and create it if ``create`` is set.

        Raises DataDirError if the directory belongs to another node or backend, or cannot be used.
        """
        fs = fs if fs is not None else file_system_for(path)
        if not 0 < len(node_id.encode()) <= _NODE_ID_LIMIT:
            raise DataDirError(f"node id {node_id!r}: must have 1 to {_NODE_ID_LIMIT} bytes")
        try:
            return cls._open(fs, path, _NodeFile(engine.value, FORMAT_VERSION, node_id, complete=False), create)
        except (NotRegularError, IsADirectoryError) as error:
            raise DataDirError(f"{path}: {error}; {advice(error)}") from error
        except OSError as error:
            raise DataDirError(f"{path}: {error}; choose a directory that this user can read and write") from error

    @classmethod
    def _open(cls, fs: FileSystem, path: Path, owner: _NodeFile, create: bool) -> DataDir:
        if create and not fs.exists(_node_file(path)):
            make_directory(fs, path)
        _refuse_foreign(fs, path, create)
        handle = fs.create(_lock_file(path))
        try:
            _take_lock(fs, handle, path)
            found = _claim(fs, path, owner)
            # A killed process may have renamed files without syncing the directory.
            fs.fsync_dir(path)
        except BaseException:
            fs.close(handle)
            raise
        return cls(fs, path, handle, found)

    def complete(self) -> None:
        """Mark the directory complete: all files exist and are durable.

        This also upgrades a directory of format version 1, so releases that know only that format can no longer open
        it.
        """
        self._change(format=FORMAT_VERSION, complete=True)

    @property
    def cluster_id(self) -> str:
        """The identity of the node's cluster; empty until :meth:`keep_cluster_id` has stored it."""
        return self._owner.cluster_id

    @property
    def predecessors(self) -> tuple[str, ...]:
        """The identities that the node's cluster had before its recoveries."""
        return self._owner.predecessors

    def keep_cluster_id(self, cluster_id: str, predecessors: tuple[str, ...] = ()) -> None:
        """Store the identity of the node's cluster in node.json.  Thread-safe; raises OSError."""
        self._change(cluster_id=cluster_id, predecessors=predecessors)

    @property
    def is_lone_founder(self) -> bool:
        """Whether the node has founded its cluster alone in this directory, and has never had another member."""
        return self._owner.lone_founder

    def keep_lone_founder(self, *, is_lone: bool) -> None:
        """Store :attr:`is_lone_founder` in node.json.  Thread-safe; raises OSError."""
        self._change(lone_founder=is_lone)

    def _change(self, **fields: object) -> None:
        with self._writing:
            owner = msgspec.structs.replace(self._owner, **fields)
            if owner != self._owner and self._lock is not None:
                replace_file(self.fs, _node_file(self.path), _encode(owner))
                self._owner = owner

    def losses(self) -> list[str]:
        """What has happened to node.json and to the lock since they were opened; raises OSError.  Thread-safe."""
        with self._writing:
            return [*self._node_file_losses(), *self._lock_losses()]

    def repair(self) -> None:
        """Create the directory, the lock and node.json again, as far as they are lost.  Thread-safe.

        Raises OSError, or DataDirError if the path now leads to a directory that this node must not overwrite.
        """
        with self._writing:
            if self._lock is None:
                raise DataDirError(f"{self.path}: the node has released the directory")
            remake_directory(self.fs, self.path)
            self._refuse_other_owner()
            if self._lock_losses():
                self._lock_again()
            if self._node_file_losses():
                replace_file(self.fs, _node_file(self.path), _encode(self._owner))
            self.fs.fsync_dir(self.path)

    @property
    def is_deleted(self) -> bool:
        """Whether the directory is gone or was emptied, as opposed to having lost single files.  Thread-safe."""
        return not self.fs.exists(_node_file(self.path)) and not self.fs.exists(_lock_file(self.path))

    def accept_deletion(self) -> None:
        """From now on, let a write fail rather than bring the directory back after its deletion."""
        forbid_remaking(self.path, lambda: self.is_deleted)

    def _node_file_losses(self) -> list[str]:
        return find_loss(self.fs, _node_file(self.path), lambda _: self._found_owner() == self._owner)

    def _lock_losses(self) -> list[str]:
        return find_loss(self.fs, _lock_file(self.path), lambda _: True, self._lock)

    def _found_owner(self) -> _NodeFile | None:
        try:
            return _load(self.fs, _node_file(self.path))
        except FileNotFoundError, DataDirError:
            return None

    def _refuse_other_owner(self) -> None:
        found = self._found_owner()
        if found is None:
            return
        is_same_node = (found.engine, found.node_id) == (self._owner.engine, self._owner.node_id)
        is_same_cluster = found.cluster_id in ("", self._owner.cluster_id)
        if not is_same_node or not is_same_cluster:
            raise DataDirError(f"{self.path} now holds the files of another node or cluster")

    def _lock_again(self) -> None:
        handle = self.fs.create(_lock_file(self.path))
        try:
            _take_lock(self.fs, handle, self.path)
        except BaseException:
            self.fs.close(handle)
            raise
        self.fs.close(self.lock)
        self._lock = handle

    @property
    def lock(self) -> int:
        """The descriptor of the lock.  Except on Windows, a child process that inherits it holds the lock as well."""
        assert self._lock is not None
        return self._lock

    def close(self) -> None:
        """Release the lock."""
        with self._writing:
            if self._lock is not None:
                allow_remaking(self.path)
                self.fs.close(self._lock)
                self._lock = None


def is_used(path: Path) -> bool:
    """Whether a node has claimed this directory, that is, whether it has a node.json."""
    return os.path.exists(_node_file(path))


def is_system_file(name: str) -> bool:
    """Whether operating systems create this file on their own, even in directories that look empty."""
    return name.startswith("._") or name.lower() in _SYSTEM_FILES


def _node_file(path: Path) -> Path:
    return path / "node.json"


def _lock_file(path: Path) -> Path:
    return path / "lock"


def _refuse_foreign(fs: FileSystem, path: Path, create: bool) -> None:
    """Refuse a directory without node.json, unless it is empty and ``create`` is set.  Call this before writing.

    System files and the leftovers of an interrupted first start do not count as content.
    """
    if fs.exists(_node_file(path)):
        return
    if not create:
        raise DataDirError(f"{path}: no node.json found, so this is not a node's directory; check the path")
    ours = {"lock", temporary_path(_node_file(path)).name}
    foreign = sorted(name for name in fs.listdir(path) if name not in ours and not is_system_file(name))
    if foreign:
        kind, advice = _judge(set(foreign))
        raise DataDirError(f"{path}: {kind} (found {', '.join(foreign[:5])}); {advice}")


def _judge(found: set[str]) -> tuple[str, str]:
    """Guess what a directory without node.json is; returns a description and advice for the operator."""
    if {"log", "log-end", "stable"} & found:  # not "snapshots", which HashiCorp Raft has as well
        return "is a node's directory that has lost its node.json", "restore the file from a copy"
    if {"raft.db", "logs.dat", "stable.dat", "snapshots"} & found:
        return "looks like a HashiCorp Raft directory", "choose an empty directory"
    return "is not empty and has no node.json", "choose an empty directory"


def _take_lock(fs: FileSystem, handle: int, path: Path) -> None:
    if not fs.lock(handle):
        raise DataDirInUseError(f"{path}: another process uses this directory; stop it, or choose another directory")


def _encode(owner: _NodeFile) -> bytes:
    return msgspec.json.encode(owner) + b"\n"


def _load(fs: FileSystem, file: Path) -> _NodeFile:
    try:
        return msgspec.json.decode(read_file(fs, file, _NODE_FILE_LIMIT), type=prepared(_NodeFile))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise DataDirError(f"{file}: {error}; restore the file from a copy, or choose an empty directory") from error


def owner_of(path: Path, fs: FileSystem) -> str:
    """The id of the node to which the directory belongs; raises DataDirError if it belongs to none."""
    return _owner(path, fs).node_id


def backend_of(path: Path, fs: FileSystem) -> str:
    """The name of the backend to which the directory belongs; raises DataDirError if it belongs to no node."""
    return _owner(path, fs).engine


def _owner(path: Path, fs: FileSystem) -> _NodeFile:
    try:
        _refuse_foreign(fs, path, create=False)
        return _load(fs, _node_file(path))
    except OSError as error:
        raise DataDirError(f"{path}: {error}; check the path") from error


def _claim(fs: FileSystem, path: Path, owner: _NodeFile) -> _NodeFile:
    """Create node.json for ``owner``, or check that the existing file matches; returns the file's content."""
    file = _node_file(path)
    if not fs.exists(file):
        replace_file(fs, file, _encode(owner))
        return owner
    found = _load(fs, file)
    if found.engine != owner.engine:
        raise DataDirError(
            f"{file}: the directory belongs to engine {found.engine!r}, not {owner.engine!r}; "
            "start it with that engine, or join with a new id and an empty directory"
        )
    _check_format(file, found)
    if found.node_id != owner.node_id:
        raise DataDirError(
            f"{file}: the directory belongs to node {found.node_id!r}, not {owner.node_id!r}; "
            "start with that id, or choose another directory"
        )
    return found


def _check_format(file: Path, found: _NodeFile) -> None:
    if not _FIRST_VERSION <= found.format <= FORMAT_VERSION:
        raise DataDirError(
            f"{file}: format version {found.format}, this version reads {_FIRST_VERSION} to {FORMAT_VERSION}; "
            "use the version that wrote it, or choose an empty directory"
        )
    if (found.complete is None) is not (found.format == _FIRST_VERSION):
        raise DataDirError(
            f"{file}: format version {found.format} {'lacks' if found.complete is None else 'has no'} `complete`; "
            "restore the file from a copy, or choose an empty directory"
        )
