"""Lets the news of a busy feed gather, because a message costs node and client as much as hundreds of its records."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from matchengine.venue.feeds.feed import Feed

#: After fewer news than this, the next ones go out at once.
_FEW: Final = 512
#: The rest for each report that was told.  From 100,000 reports a second on, rests grow to the longest.
_REPORT_S: Final = 0.00001
#: The longest rests.  An account waits for its reports, and a busy book is sent as a whole after each rest.
REPORTS_S: Final = 0.05
TRADES_S: Final = 0.1
LEVELS_S: Final = 0.1
ORDERS_S: Final = 0.5


async def rest(feed: Feed, previous: int, sequence: int, longest_s: float) -> None:
    """Wait after a follower has come from ``previous`` to ``sequence``.

    It does not wait if as much again is there for it, or if the feed has no room for that much.
    """
    told = sequence - previous
    if told > _FEW and feed.sequence - sequence < told and feed.start <= previous:
        await asyncio.sleep(min(told * _REPORT_S, longest_s))
