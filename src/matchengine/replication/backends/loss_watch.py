"""Looks for lost files of a running node every second, has them repaired, and tells the operator.

Rules of this file.  A loss never stops the node, whose memory may hold the last copy of its state.  The search takes
no lock, so that it delays no write.  It may therefore take a change by the node itself for a loss, and nothing is
reported or repaired until a second search, with writes locked out, has found a loss too.

Whoever stops a node may delete its directory at once.  So the watch ends with one last check as soon as the stop is
requested, while a snapshot can still be taken.  That check leaves a deleted directory alone.
"""

import asyncio
import contextlib
import logging
import threading
import time
from typing import Final, Protocol

from matchengine.errors import DataDirError, MatchEngineError
from matchengine.replication.storage.data_dir import DataDir
from matchengine.util.locks import Lock

logger = logging.getLogger(__name__)

INTERVAL_S = 1.0
#: A deletion that has taken no further file for this long has ended.
_SETTLE_S: Final = 0.25
#: A deleted directory loses many files at once.
_MAX_NAMED: Final = 4
REMEDY: Final = (
    "do not stop this node, whose memory may hold the last copy: take a backup now (matchengine backup), "
    "and remove the cause; the node keeps trying"
)


class Repairable(Protocol):
    """Files whose content a node also has in memory."""

    def losses(self) -> list[str]:
        """What has happened to each file that is not as it was written; raises OSError."""
        ...

    def repair(self) -> None:
        """Write the lost files again, or begin to; raises OSError or MatchEngineError, and may then be repeated."""
        ...


class LossWatch:
    """Watches the ``files`` in ``data_dir`` of node ``node_id``.  Whoever changes them must hold :attr:`writing`."""

    def __init__(self, node_id: str, data_dir: DataDir, files: Repairable) -> None:
        self._node_id = node_id
        self._data_dir = data_dir
        self._files = files
        self.writing = Lock()
        #: Cause and remedy of a loss that is not repaired yet; see ``EngineStatus.log_fault``.
        self.fault = ""
        self._named = ""
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="matchengine-loss-watch", daemon=True)

    def start(self) -> None:
        """Begin the periodic checks."""
        self._thread.start()

    async def close(self, timeout_s: float = 10.0) -> bool:
        """End with a last check, the last chance for a repair; returns False if it takes longer than ``timeout_s``."""
        self._closing.set()
        self._data_dir.accept_deletion()
        await asyncio.to_thread(self._thread.join, timeout_s)
        return not self._thread.is_alive()

    def check(self) -> None:
        """Look for losses now, and repair them.  Thread-safe.

        After :meth:`close`, it only raises DataDirError for a deleted directory, in which no file may be created.
        """
        if not self._closing.is_set():
            self._check()
        elif self._data_dir.is_deleted:
            raise DataDirError(f"{self._data_dir.path}: the directory was deleted while the node is stopping")

    def _check(self) -> None:
        if not self.fault and not self._is_suspicious():
            return
        with self.writing:
            try:
                self._repair()
            except (OSError, MatchEngineError) as error:
                self._report_failure(error)

    def _run(self) -> None:
        while not self._closing.wait(INTERVAL_S):
            self._check()
        self._wait_for_end_of_deletion()
        if self._data_dir.is_deleted:
            text = "node %(node)s is stopping, and does not write its deleted directory %(path)s again"
            logger.warning(text, {"node": self._node_id, "path": self._data_dir.path})
        else:
            self._check()

    def _wait_for_end_of_deletion(self) -> None:
        """A directory that is half deleted looks like one that has lost some files."""
        seen: list[str] = []
        with contextlib.suppress(OSError):  # the check reports it
            while not self._data_dir.is_deleted and (found := self._files.losses()) != seen:
                seen = found
                time.sleep(_SETTLE_S)

    def _is_suspicious(self) -> bool:
        try:
            return bool(self._files.losses())
        except OSError:
            return True

    def _repair(self) -> None:
        named = _name(self._files.losses())
        if not named and not self.fault:
            return
        if named and named != self._named:
            self._named = named
            text = (
                "node %(node)s: %(losses)s; the node saves its state again from memory. "
                "Find out what deletes or changes its files"
            )
            logger.error(text, {"node": self._node_id, "losses": named})
        # Also if nothing is missing any more: the last attempt may have failed at its final sync.
        self._files.repair()
        self._named = _name(self._files.losses())
        if self._named:
            self.fault = f"{self._named}, and is not replaced yet; if that lasts, {REMEDY}"
        else:
            self.fault = ""
            logger.info("node %(node)s: the files of its log are complete again", {"node": self._node_id})

    def _report_failure(self, error: Exception) -> None:
        what = f"{self._named}, and the repair failed" if self._named else "the files of the log cannot be checked"
        fault = f"{what}: {error}; {REMEDY}"
        if fault != self.fault:
            self.fault = fault
            logger.error("node %(node)s: %(fault)s", {"node": self._node_id, "fault": fault})


def _name(losses: list[str]) -> str:
    named = ", ".join(losses[:_MAX_NAMED])
    return named if len(losses) <= _MAX_NAMED else f"{named} ({len(losses)} files in all)"
