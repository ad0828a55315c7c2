"""The reports of an account as records, with what a client needs to translate them.

Rules of this file.  The records come from the account's feed, so they hold neither rejections nor anything of another
account.  Python takes no step for a report, unless it has a position or a client id that is a text.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from matchengine.exchange.codec import client_ids_beside_texts, report_instruments
from matchengine.exchange.decimals import format_quantity
from matchengine.venue.server.instrument_status import wire_instrument

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.v1 import exchange_pb2 as pb
    from matchengine.venue.feeds.feed import Span
    from matchengine.venue.feeds.positions import AccountPositions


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
        for number in report_instruments(reports) - self._instruments:
            self._instruments.add(number)
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.instruments.append(wire_instrument(self._engine, instrument))

    def _add_texts(self, reports: bytes) -> None:
        account, text, texts = self._account, self._engine.client_ids.text, self._packed.texts
        for number in client_ids_beside_texts(reports):
            texts[number] = text(account, number)

    def _add_positions(self, reports: bytes) -> None:
        before = self._positions.sequence - self._first
        for place, number, lots in self._positions.take_all(reports):
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.positions[before + place] = format_quantity(instrument, lots)
