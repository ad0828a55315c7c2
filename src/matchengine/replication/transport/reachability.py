"""Logs when a peer stops answering, repeats it from time to time, and logs when the peer answers again."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from matchengine.replication.raft.types import ServerId

_logger = logging.getLogger(__name__)

#: Time between two messages about the same silent peer, in seconds.
_REMIND_S: Final = 60.0


class Reachability:
    """One peer, which counts as unreachable when its calls have failed for ``patience_s`` without an answer."""

    def __init__(self, server_id: ServerId, address: str, patience_s: float, clock: Callable[[], float]) -> None:
        self._peer = {"peer": server_id, "address": address}
        self._patience_s = patience_s
        self._clock = clock
        self._silent_since: float | None = None
        self._told_at: float | None = None

    def answered(self) -> None:
        """The peer has answered a call."""
        if self._told_at is not None and self._silent_since is not None:
            text = "peer %(peer)s at %(address)s answers again after %(seconds).1f s"
            _logger.info(text, {**self._peer, "seconds": self._clock() - self._silent_since})
        self._silent_since = self._told_at = None

    def failed(self, reason: str) -> None:
        """A call ended without an answer, for ``reason``."""
        now = self._clock()
        if self._silent_since is None:
            self._silent_since = now
        silent_s = now - self._silent_since
        if silent_s >= self._patience_s and (self._told_at is None or now - self._told_at >= _REMIND_S):
            self._told_at = now
            text = "peer %(peer)s at %(address)s has not answered for %(seconds).1f s: %(reason)s"
            _logger.warning(text, {**self._peer, "seconds": silent_s, "reason": reason})
