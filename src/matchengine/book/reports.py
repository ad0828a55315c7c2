"""Turns the engine's responses into reports, and keeps the reports until the caller takes them.

The engine's reports carry no stop price, and the engine moves a trailing stop without any report.  The reporter fills
these gaps by querying the engine.

Rules of this file.  The last report about an open order shows the same state as ``OrderBook.order`` does.  The reporter
must therefore get each command's response before the engine executes the next command.  ``fast_reading.pyx`` builds the
same reports.
"""

from typing import Any, Final, cast

from matchengine.book.arguments import word_for
from matchengine.book.plain_answers import NAMED_SIDES, REASON_NAMES, STATUSES, Decoder, read_trade
from matchengine.book.records import Order, Report, ReportType
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, CommandRecord, ReportRecord, unpack_reports
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType

REPORT_TYPES: Final = {int(each): cast("ReportType", word_for(each)) for each in ExecType}
_SETS_STOP: Final = frozenset({ExecType.NEW, ExecType.REPLACED})


class Reporter:
    """Makes the reports of one engine."""

    def __init__(self, engine: MatchingEngine, decoder: Decoder) -> None:
        self._engine = engine
        self._decoder = decoder
        self.untaken: list[Report[Any]] = []
        #: The last reported stop price of each untriggered stop, in ticks, by order id.
        self.stops: dict[int, int] = {}
        #: The order ids of the trailing stops among them.
        self.trailing: set[int] = set()

    def add(self, answer: bytes, time: int, stated_stop: int = 0) -> None:
        """Turn the engine's response to one command, or to one advance of the clock, into reports.

        ``answer`` may be empty.  ``stated_stop`` is the command's stop price, which the engine no longer has if the
        stop was triggered at once.
        """
        records = [*filter(_is_about_order, unpack_reports(answer[ANSWER_HEADER_BYTES:]))]
        fills = [each for each in records if each.exec_type == ExecType.TRADE]
        pairs = zip(fills[0::2], fills[1::2], strict=True)
        trades = {taker.trade_id: read_trade(self._decoder, taker, maker, time) for taker, maker in pairs}
        for record in records:
            if record.exec_type in _SETS_STOP:
                self._note_stop(record.order_id, stated_stop)
            if record.exec_type == ExecType.TRIGGERED or not record.leaves_qty:
                self.stops.pop(record.order_id, None)
                self.trailing.discard(record.order_id)
            trade = trades.get(record.trade_id)
            reason = REASON_NAMES[record.reason]
            self.untaken.append(Report(self._order(record), REPORT_TYPES[record.exec_type], trade, time, reason))
        if trades:
            self.report_moved_stops(time)

    def take(self) -> list[Report[Any]]:
        """The reports since the last call, the oldest first."""
        reports, self.untaken = self.untaken, []
        return reports

    def _note_stop(self, order_id: int, stated: int = 0) -> None:
        found = self._engine.order_by_id(order_id)
        if found and found.trail:
            self.trailing.add(order_id)
        if stop := (found and found.stop_price) or stated:
            self.stops[order_id] = stop

    def _order(self, record: ReportRecord) -> Order[Any]:
        decoder = self._decoder
        stop = self.stops.get(record.order_id)
        # A rejected amendment's ClOrdID is the id that it requested.  The order still has the OrigClOrdID.
        name = record.orig_cl_ord_id if record.exec_type == ExecType.CANCEL_REJECTED else record.cl_ord_id
        return Order(
            order_id=record.order_id,
            side=NAMED_SIDES[record.side],
            price=decoder.prices[record.price] if record.price else None,
            filled=decoder.quantities[record.cum_qty],
            remaining=decoder.quantities[record.leaves_qty],
            status=STATUSES[record.ord_status],
            reason=None if record.leaves_qty else REASON_NAMES[record.reason],
            account=record.account,
            cl_ord_id=decoder.client_id(record.account, name),
            stop_price=decoder.prices[stop] if stop else None,
        )

    def report_moved_stops(self, time: int) -> None:
        """Report the trailing stops that trades have moved."""
        for found in filter(None, map(self._engine.order_by_id, sorted(self.trailing))):
            # After Ctrl-C in ``add``, a stop may be missing from ``stops``, or be triggered already.
            if found.stop_price and found.stop_price != self.stops.get(found.order_id):
                self.stops[found.order_id] = found.stop_price
                self.untaken.append(Report(self._decoder.open_order(found), "restated", None, time, None))

    def find_stops(self) -> None:
        """Find the existing stops, when reports are turned on for a book that already has orders."""
        missing, order_id, _ = self._engine.totals()
        # Stops are not in the displayed book, and their accounts are unknown here, so scan the order ids downwards.
        while missing:
            if self._engine.order_by_id(order_id):
                self._note_stop(order_id)
                missing -= 1
            order_id -= 1

    def copy(self, engine: MatchingEngine, decoder: Decoder) -> Reporter:
        """A reporter in the same state, for a clone of the engine."""
        twin = Reporter(engine, decoder)
        twin.untaken = self.untaken.copy()
        for order_id in self.stops:
            twin._note_stop(order_id)
        return twin

    def state(self) -> dict[str, Any]:
        """The state for a pickle, with reports as tuples."""
        reports = [(each.order, each.type, each.trade, each.time, each.reason) for each in self.untaken]
        return {"reports": reports, "stops": [*self.stops]}

    def restore(self, state: dict[str, Any]) -> None:
        """Restore the reporter from the result of :meth:`state`."""
        self.untaken = [Report(*fields) for fields in state["reports"]]
        for order_id in state["stops"]:
            self._note_stop(order_id)


def stop_stated_in(command: CommandRecord) -> int:
    """The command's stop price, or 0.  For a trailing stop, that field holds the distance instead."""
    given = command.attributes
    return given.stop_price if given and not given.trail else 0


def _is_about_order(record: ReportRecord) -> bool:
    """False for the summary of a mass cancel, and for a rejected cancel or amendment whose order was not found."""
    return bool(record.order_id) or record.exec_type == ExecType.REJECTED
