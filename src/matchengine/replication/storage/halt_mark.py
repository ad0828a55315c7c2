"""The file ``halted``, which keeps a node from starting after it has found that its history is not its cluster's.

A service manager would start the node again, and the node would serve that history until it met the cluster once more.
The file has the message with which the node has stopped.  A recovery with ``peers.json`` removes the file, because the
operator has then chosen this node's history.
"""

import os
from pathlib import Path
from typing import Final

from matchengine.errors import DivergedError
from matchengine.replication.storage.data_dir import PEERS_NAME, DataDir
from matchengine.replication.storage.files import OsFileSystem, read_file, replace_file

_NAME: Final = "halted"
_MAX_BYTES: Final = 64 * 1024


def mark_halted(data_dir: DataDir, message: str) -> DivergedError:
    """Write ``message`` into the directory, and return the error with which the node stops; blocks."""
    path = data_dir.path / _NAME
    try:
        replace_file(data_dir.fs, path, f"{message}\n".encode(errors="replace"))
    except OSError as error:
        return DivergedError(f"{message}. Do not start it as it is: {path} cannot be written ({error})")
    return DivergedError(message)


def require_not_halted(directory: Path) -> None:
    """Raise DivergedError if the node in ``directory`` has halted, unless it is to be recovered; blocks."""
    path = directory / _NAME
    if not os.path.isfile(path) or os.path.exists(directory / PEERS_NAME):
        return
    try:
        message = read_file(OsFileSystem(), path, _MAX_BYTES).decode(errors="replace").strip()
    except OSError as error:
        message = f"this node's history is not that of its cluster, and the details cannot be read ({error})"
    raise DivergedError(f"{path}: {message}")


def remove_halt_mark(data_dir: DataDir) -> None:
    """Let the node start again; blocks, and raises OSError."""
    path = data_dir.path / _NAME
    if data_dir.fs.exists(path):
        data_dir.fs.unlink(path)
        data_dir.fs.fsync_dir(data_dir.path)
