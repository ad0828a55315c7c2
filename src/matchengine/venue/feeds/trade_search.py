"""Looks through the packed reports of a feed, in pieces that take a millisecond or two."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.layout import REPORT
from matchengine.exchange.types import ExecType
from matchengine.util.answers import pieces

if TYPE_CHECKING:
    from matchengine.venue.feeds.feed import Span

#: Reports that are looked at without a pause; if all of them are about trades, it takes a millisecond or two.
REPORTS_PER_PIECE: Final = 1024
_TRADE: Final = bytes([ExecType.TRADE])


def pieces_behind(spans: list[Span], sequence: int) -> Iterator[tuple[Span, bytes]]:
    """The reports of an account's spans behind a sequence, in pieces, each with its span."""
    for span in spans:
        start = max(sequence - span.previous, 0) * REPORT.size
        for data in pieces(span.records, REPORTS_PER_PIECE * REPORT.size, start):
            yield span, data


def trades_in(reports: bytes) -> Iterator[int]:
    """Which of some packed reports are about trades, counted from 0."""
    types = reports[:: REPORT.size]
    place = types.find(_TRADE)
    while place >= 0:
        yield place
        place = types.find(_TRADE, place + 1)
