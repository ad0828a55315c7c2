"""The file with which an operator forces a new configuration on a node."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from matchengine.errors import RecoveryError
from matchengine.replication.raft.types import Configuration
from matchengine.replication.storage.files import FileSystem, Fuse, publish, read_file
from matchengine.replication.storage.peers_json import parse_peers

_LIMIT: Final = 1024 * 1024


class PeersFile:
    """``peers.json`` in a data directory.  Only an operator creates it."""

    def __init__(self, fs: FileSystem, path: Path, fuse: Fuse) -> None:
        self._fs = fs
        self._fuse = fuse
        self.path = path

    def read(self) -> Configuration | None:
        """The configuration in the file, or None without a file; raises RecoveryError for an invalid one."""
        with self._fuse.guard(f"reading {self.path}"):
            if not self._fs.exists(self.path):
                return None
            data = read_file(self._fs, self.path, _LIMIT + 1)
        if len(data) > _LIMIT:
            raise self.refusal(f"longer than {_LIMIT} bytes")
        try:
            return parse_peers(data)
        except ValueError as error:
            raise self.refusal(str(error)) from error

    def retire(self) -> None:
        """Rename the file so that it is not applied again; durable on return."""
        with self._fuse.guard(f"renaming {self.path}"):
            publish(self._fs, self.path, self.applied_path)

    @property
    def applied_path(self) -> Path:
        """The name of the file after it has been applied."""
        return self.path.with_name(f"{self.path.name}.applied")

    def refusal(self, why: str) -> RecoveryError:
        """The error for a configuration that cannot be applied."""
        return RecoveryError(
            f"{self.path}: {why}; nothing was changed: correct the file, or remove it to start without it"
        )
