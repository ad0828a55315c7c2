"""The data directory of a node on this backend."""

import re
import time
from pathlib import Path
from typing import Final

from matchengine.errors import CorruptionError, DataDirInUseError, StorageError
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.contracts.storage import REJOIN
from matchengine.replication.storage.data_dir import DataDir

_ORPHAN_S: Final = 5.0
_PAUSE_S: Final = 0.05
#: Contains the term, the vote and the list of log segments.  Without it HashiCorp Raft starts as a new server.
_META: Final = Path("wal", "wal-meta.db")
_SEGMENT_NAME: Final = re.compile(r"[0-9]{20}-[0-9a-f]{16}\.wal")


def open_directory(path: Path, node_id: str) -> DataDir:
    """Lock the directory, waiting up to five seconds: the Raft process may run a little longer than a killed node."""
    deadline = time.monotonic() + _ORPHAN_S
    while True:
        try:
            return _checked(DataDir.open(path, node_id, engine=BackendName.HASHICORP))
        except DataDirInUseError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(_PAUSE_S)


def raft_path(data_dir: DataDir) -> Path:
    """Where HashiCorp Raft keeps its files."""
    return data_dir.path / "raft"


def complete(data_dir: DataDir) -> None:
    """Record that HashiCorp Raft has created its files: they must exist from now on.  Raises StorageError."""
    if data_dir.is_complete:
        return
    try:
        data_dir.complete()
    except OSError as error:
        raise StorageError(f"completing {data_dir.path}: {error}; check the disk, then restart the node") from error


def _checked(data_dir: DataDir) -> DataDir:
    try:
        _refuse_lost_files(data_dir)
    except BaseException:
        data_dir.close()
        raise
    return data_dir


def _refuse_lost_files(data_dir: DataDir) -> None:
    """Refuse the losses after which the Raft process could take the directory for new; it refuses the others itself."""
    if not data_dir.is_complete:
        return
    file = raft_path(data_dir) / _META
    if not file.is_file():
        raise CorruptionError(f"{file}: the file is gone; without it the node could vote twice: {REJOIN}")
    # Even an empty log has a segment, and the next one is created before the last one is deleted.
    if not any(_SEGMENT_NAME.fullmatch(each.name) for each in file.parent.iterdir()):
        raise CorruptionError(
            f"{file.parent}: there is no segment: acknowledged entries may be lost; "
            f"restore the files from a copy, or {REJOIN}"
        )
