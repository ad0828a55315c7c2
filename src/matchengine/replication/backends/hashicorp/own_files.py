"""The files that this process has to write again after a loss.  The Raft process watches its own: ``loss_watch.go``."""

from collections.abc import Callable
from pathlib import Path

from matchengine.replication.storage.data_dir import DataDir


class OwnFiles:
    """See :class:`matchengine.replication.backends.loss_watch.Repairable`.

    Every snapshot needs a new connection to the socket ``bridge``.  ``listen_again()`` has to begin its creation.
    """

    def __init__(self, data_dir: DataDir, bridge: Path, listen_again: Callable[[], None]) -> None:
        self._data_dir = data_dir
        self._bridge = bridge
        self._listen_again = listen_again

    def losses(self) -> list[str]:
        """See ``Repairable``."""
        return [*self._data_dir.losses(), *self._socket_losses()]

    def repair(self) -> None:
        """See ``Repairable``."""
        self._data_dir.repair()
        if self._socket_losses():
            self._listen_again()

    def _socket_losses(self) -> list[str]:
        return [] if self._data_dir.fs.exists(self._bridge) else [f"{self._bridge} is gone"]
