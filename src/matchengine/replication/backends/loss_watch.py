"""Looks for lost files of a running node every second, has them repaired, and tells the operator.

Rules of this file.  A loss never stops the node, whose memory may hold the last copy of its state.  The search takes
no lock, so that it delays no write.  It may therefore take a change by the node itself for a loss, and nothing is
reported or repaired until a second search, with writes locked out, has found a loss too.
"""

import asyncio
import logging
import threading
from typing import Final, Protocol

from matchengine.errors import MatchEngineError
from matchengine.util.locks import Lock

logger = logging.getLogger(__name__)

INTERVAL_S = 1.0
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
    """Watches the ``files`` of node ``node_id``.  Whoever changes the files must hold :attr:`writing`."""

    def __init__(self, node_id: str, files: Repairable) -> None:
        self._node_id = node_id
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
        await asyncio.to_thread(self._thread.join, timeout_s)
        return not self._thread.is_alive()

    def check(self) -> None:
        """Look for losses now, and repair them.  Thread-safe."""
        if not self.fault and not self._is_suspicious():
            return
        with self.writing:
            try:
                self._repair()
            except (OSError, MatchEngineError) as error:
                self._report_failure(error)

    def _run(self) -> None:
        while not self._closing.wait(INTERVAL_S):
            self.check()
        self.check()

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
