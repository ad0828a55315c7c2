"""The running event loop as a :class:`matchengine.replication.ingress.grouping.Scheduler`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable


class LoopScheduler:
    """Made before the loop runs, and used on its thread."""

    def soon(self, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""
        asyncio.get_running_loop().call_soon(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""
        asyncio.get_running_loop().call_later(delay_s, action)

    def worked_s(self) -> float:
        """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""
        return time.thread_time()

    def is_urgent(self) -> bool:
        """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""
        return False

    def begin_group(self) -> None:
        """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""
