"""What an account has in each instrument, behind each of its trades.

The exchange knows the positions of now.  Earlier ones follow from the trades in the account's feed, so nodes that know
the same trades publish the same positions.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    REPORT_BYTES,
    ReportRecord,
    unpack_commands,
    unpack_report,
)
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import CommandType, ExecType, Rule, Side
from matchengine.venue.feeds.executions import REPORTS_PER_PIECE, pieces_behind, trades_in

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.feeds.feed import Feed

#: So much of a feed is looked up at a time.
_SOME_BYTES: Final = 2**20
#: The second byte of a batch of rules.
_RULES: Final = bytes([KIND_RULES])


class Bookings:
    """Since when each instrument has booked its trades in positions, or not, as far as this node has seen.

    ``last_trades`` has the last trade before that, by instrument; ``changes`` counts the changes.
    """

    def __init__(self) -> None:
        self.last_trades: dict[int, int] = {}
        self.changes = 0

    def change(self, instruments: set[int], last_trade: int) -> None:
        """Note that a batch has changed the rule of some instruments; ``last_trade`` is the last one of the batch."""
        if instruments:
            self.last_trades |= dict.fromkeys(instruments, last_trade)
            self.changes += 1


def changed_bookings(batch: bytes, engine: MatchingEngine) -> set[int]:
    """The instruments in which a batch, which is yet to be executed, begins or ends to book positions."""
    if batch[1:2] != _RULES or (len(batch) - BATCH_HEADER_BYTES) % COMMAND_BYTES:
        return set()
    return {
        each.instrument
        for each in unpack_commands(batch[BATCH_HEADER_BYTES:])
        if (each.type, each.side) == (CommandType.SET_RULE, Rule.POSITIONS)
        and engine.instrument(each.instrument) is not None
        and engine.rule(each.instrument, Rule.POSITIONS) != each.price
    }


class AccountPositions:
    """The positions of the account that ``feed`` is about, at the ``sequence`` of its feed.

    They begin as they are now, so the feed has to be where the engine is.  ``lots`` has them by instrument, bought less
    sold, without the instruments in which the account has never traded.
    """

    def __init__(self, engine: MatchingEngine, bookings: Bookings, feed: Feed) -> None:
        self._engine = engine
        self._bookings = bookings
        self._version: tuple[int, int] | None = (engine.listings, bookings.changes)
        self.sequence = feed.sequence
        self.lots: dict[int, int] = {}
        #: By instrument that books positions: the last trade that it may not have booked.
        self._last_trades: dict[int, int] = {}
        for instrument in engine.instruments:
            number = instrument.number
            if engine.rule(number, Rule.POSITIONS):
                self._last_trades[number] = bookings.last_trades.get(number, 0)
                position = engine.position(feed.number, number)
                if position is not None:
                    self.lots[number] = position.bought - position.sold

    @property
    def are_outdated(self) -> bool:
        """Whether they are unknown, or an instrument has changed, or whether it books positions."""
        return self._version != (self._engine.listings, self._bookings.changes)

    def take(self, report: ReportRecord) -> int | None:
        """Go behind the next report; returns the new position if it is about a trade that was booked."""
        self.sequence += 1
        return self._add(report, 1) if report.exec_type == ExecType.TRADE else None

    def take_all(self, reports: bytes) -> list[tuple[int, int, int]]:
        """Go behind the next packed reports; returns (place, instrument, new position) of each booked trade."""
        self.sequence += len(reports) // REPORT_BYTES
        return self._add_all(reports, 1)

    def _add_all(self, reports: bytes, sign: int) -> list[tuple[int, int, int]]:
        booked = []
        for place in trades_in(reports) if self._last_trades else ():
            trade = unpack_report(reports, place * REPORT_BYTES)
            if (position := self._add(trade, sign)) is not None:
                booked.append((place, trade.instrument, position))
        return booked

    def _add(self, trade: ReportRecord, sign: int) -> int | None:
        side, instrument, trade_id, quantity = trade.side, trade.instrument, trade.trade_id, trade.last_qty
        if trade_id <= self._last_trades.get(instrument, trade_id):
            return None
        position = self.lots.get(instrument, 0) + (quantity if side == Side.BUY else -quantity) * sign
        self.lots[instrument] = position
        return position

    def move(self, feed: Feed, sequence: int) -> Generator[None]:
        """Go to another sequence, back or forth; pauses for other work.

        If the feed does not have what lies between, the positions are unknown and outdated.
        """
        sign = 1 if sequence > self.sequence else -1
        at, end = sorted((self.sequence, sequence))
        looked = 0
        while at < end and (spans := feed.since(at, _SOME_BYTES)):
            for _, data in pieces_behind(spans, at):
                reports = data[: (end - at) * REPORT_BYTES]
                self._add_all(reports, sign)
                count = len(reports) // REPORT_BYTES
                at += count
                looked += count
                if at == end:
                    break
                if looked >= REPORTS_PER_PIECE:
                    looked = 0
                    yield
        self.sequence = sequence
        if at < end:
            self.lots.clear()
            self._last_trades.clear()
            self._version = None
