"""Answers for clients that hear of their orders in the feeds of the accounts."""

from __future__ import annotations

import asyncio
import re
from typing import Final

from matchengine.exchange.layout import ANSWER_HEADER, REPORT
from matchengine.exchange.types import ExecType
from matchengine.util.answers import Answer, head, pieces

#: Types of reports that are not in the feed of an account, or end a command there.
_OUTCOMES: Final = re.compile(b"[%c%c%c]" % (ExecType.REJECTED, ExecType.CANCEL_REJECTED, ExecType.ALL_CANCELED))
#: Looking at so many reports takes less than a millisecond; a node does other work in between.
_AT_ONCE: Final = 8192


async def brief(answer: Answer) -> bytes:
    """The answer to a batch of orders with only the rejections and the ends of mass cancellations."""
    kept = [head(answer, ANSWER_HEADER.size)]
    for place, data in enumerate(pieces(answer, _AT_ONCE * REPORT.size, ANSWER_HEADER.size)):
        if place:
            await asyncio.sleep(0)
        # The type is the first byte of a report.
        found = [each.start() * REPORT.size for each in _OUTCOMES.finditer(data[:: REPORT.size])]
        kept += [data[start : start + REPORT.size] for start in found]
    return b"".join(kept)
