"""What a gateway knows and logs about a time in which it cannot use its cluster."""

import logging
from typing import Final

logger = logging.getLogger(__name__)

#: How long a gateway looks for a leader before it asks the nodes why there is none.  An election takes less.
SEARCH_S: Final = 2.0


class Outage:
    """Logs one line when an outage begins, and one when it ends."""

    def __init__(self) -> None:
        #: The latest reason, or ``""`` while there is no outage.
        self.reason = ""

    def note(self, reason: str) -> None:
        """Begin an outage, or update its reason."""
        if not self.reason:
            logger.warning("waiting for the cluster: %(reason)s", {"reason": reason})
        self.reason = reason

    def end(self) -> None:
        """End the outage, if there is one."""
        if self.reason:
            # At the level of the first line, so that no log has the one without the other.
            logger.warning("the gateway reaches the cluster again")
        self.reason = ""
