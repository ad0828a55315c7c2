"""How long a leader may be silent before its client asks the nodes who leads.

Under overload, commands wait for seconds.  If every client then asked every second, the questions would take the time
that the commands lack.  So a leader that has turned out to be slow, and not gone, may be silent for longer.
"""

from typing import Final

from matchengine.replication.client.contracts import ATTEMPT_S

#: Below the default timeout, so that a call can still reach the successor of a leader that hangs.
MAX_PATIENCE_S: Final = 8.0
#: The share that remains after a prompt sign of life.
_KEPT_SHARE: Final = 0.75


class Patience:
    """``wait_s`` is from ``ATTEMPT_S`` to ``max_s``."""

    def __init__(self, max_s: float = MAX_PATIENCE_S) -> None:
        self._max_s = max_s
        self.wait_s = ATTEMPT_S

    def heard_after(self, silent_s: float) -> None:
        """The leader has given a sign of life after this time."""
        wait_s = max(2 * silent_s, _KEPT_SHARE * self.wait_s, ATTEMPT_S)
        self.wait_s = min(wait_s, self._max_s)

    def forget(self) -> None:
        """Another node leads."""
        self.wait_s = ATTEMPT_S
