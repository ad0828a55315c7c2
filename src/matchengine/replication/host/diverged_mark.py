"""The file that keeps a node from starting again after a majority has outvoted its replica.

Without this file, a service manager would restart the node, which would serve its wrong state until the next
comparison.  If the node restarts from a snapshot, comparisons may not find the difference again for a long time.
"""

import os
from pathlib import Path
from typing import Final

from matchengine.errors import DivergedError
from matchengine.replication.config import NodeConfig
from matchengine.replication.storage.files import OsFileSystem, read_file, replace_file

_NAME: Final = "diverged"
_MAX_BYTES: Final = 64 * 1024


def mark_diverged(config: NodeConfig, difference: str) -> DivergedError:
    """Write ``difference`` into the data directory, and return the error with which the node stops; blocks."""
    path = Path(config.data_dir, _NAME)
    try:
        replace_file(OsFileSystem(), path, f"{difference}\n".encode())
    except OSError as error:
        return _error(config, f"{difference}. Do not start it again: {path} cannot be written ({error})")
    return _error(config, difference)


def require_unmarked(config: NodeConfig) -> None:
    """Raise DivergedError if the node has stopped before because its replica differed; blocks."""
    path = Path(config.data_dir, _NAME)
    if not os.path.isfile(path):  # also if the directory is unusable, which the backend will report
        return
    try:
        difference = read_file(OsFileSystem(), path, _MAX_BYTES).decode(errors="replace").strip()
    except OSError as error:
        difference = f"this replica differs from a majority, and the details cannot be read ({error})"
    raise _error(config, f"{path}: {difference}")


def _error(config: NodeConfig, difference: str) -> DivergedError:
    return DivergedError(
        f"{difference}. Either the state machine is not deterministic, or this node has run other code. The usual "
        "causes are a query that changes the state (as a lookup in a defaultdict does), a command that depends on the "
        "order of a set, and another version of Python. Keep this node's "
        f"directory, and replace it: run `matchengine member remove {config.id}`, start a node with a new id and an "
        "empty directory, and add that one (docs/guides/monitoring.md, Replicas that differ)"
    )
