"""The reports of an account as records, with what a client needs to translate them.

Rules of this file.  The records come from the account's feed, so they hold neither rejections nor anything of another
account.  Python takes no step for a report, unless it has a position or a client id that is a text.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import format_quantity
from matchengine.exchange.layout import REPORT
from matchengine.venue.server.instrument_status import wire_instrument

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.v1 import exchange_pb2 as pb
    from matchengine.venue.feeds.feed import Span
    from matchengine.venue.feeds.positions import AccountPositions

#: Where a report has its instrument, and its two client ids, in bytes.
_INSTRUMENT: Final = 8
_CLIENT_IDS: Final = (24, 32)
_BYTES: Final = bytes(range(256))


class ReportPacker:
    """Fills one message with reports of ``account``; ``positions`` are those before them, and go behind them."""

    def __init__(
        self, packed: pb.PackedReports, engine: MatchingEngine, account: int, positions: AccountPositions
    ) -> None:
        self._packed = packed
        self._engine = engine
        self._account = account
        self._positions = positions
        self._first = positions.sequence
        self._instruments = set[int]()

    def add(self, reports: bytes, span: Span) -> None:
        """Add the next reports, which are from ``span``."""
        self._packed.parts.add(index=span.index, exchange_time=span.time, records=reports)
        self._add_instruments(reports)
        self._add_texts(reports)
        self._add_positions(reports)

    def _add_instruments(self, reports: bytes) -> None:
        for number in _instruments_in(reports) - self._instruments:
            self._instruments.add(number)
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.instruments.append(wire_instrument(self._engine, instrument))

    def _add_texts(self, reports: bytes) -> None:
        # The number of a text has the highest bit of its last byte set.
        if all(reports[start + 7 :: REPORT.size].isascii() for start in _CLIENT_IDS):
            return
        words, texts = memoryview(reports).cast("Q"), self._packed.texts
        account, text = self._account, self._engine.client_ids.text
        for number in set().union(*[words[start // 8 :: REPORT.size // 8].tolist() for start in _CLIENT_IDS]):
            texts[number] = text(account, number)

    def _add_positions(self, reports: bytes) -> None:
        before = self._positions.sequence - self._first
        for place, number, lots in self._positions.take_all(reports):
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.positions[before + place] = format_quantity(instrument, lots)


def _instruments_in(reports: bytes) -> set[int]:
    """The numbers of the instruments that reports name.  They are below 65,536."""
    low, high = (reports[start :: REPORT.size] for start in (_INSTRUMENT, _INSTRUMENT + 1))
    # A set of all numbers would cost more than everything else that is done for these reports.
    if high.count(high[0]) == len(high):
        absent = _BYTES.translate(None, low)
        return {high[0] << 8 | byte for byte in _BYTES.translate(None, absent)}
    return set(memoryview(reports).cast("I")[_INSTRUMENT // 4 :: REPORT.size // 4])
