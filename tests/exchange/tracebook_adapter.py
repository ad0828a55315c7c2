"""The matching engine behind the protocol of the package ``tracebook-conformance``.

``python tests/exchange/tracebook_adapter.py`` serves one trace on its standard input and output;
docs/internals/testing.md has the commands that start it.

Rules of this file.  It only translates: each outcome, trade and book is the engine's own.  An owner there is an account
here.  An id there is unique in its book, and here in its account, so a client order id is made of the id and the book.
A replaced order there is a new one under its old id, so here it gives up its place.
"""

import os
import sys

from exchange_tools import amend, batch, cancel, instrument_batch, new, reduce, replace, reports, rules_batch
from tracebook.conformance import (
    BookSnapshot,
    BookState,
    EngineMetadata,
    Observation,
    Outcome,
    RestingOrder,
    TradeFill,
    canonical_decimal,
    serve_stdio,
)
from tracebook.core.order import OrderSide, OrderType, SelfTradePolicy

import matchengine
from matchengine.exchange.decimals import format_price, format_quantity, parse_price, parse_quantity
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import (
    CommandType,
    ExecType,
    OrderFlag,
    OrdType,
    Reason,
    Rule,
    SelfTrade,
    Side,
    TimeInForce,
)

SIDES = {OrderSide.BUY: Side.BUY, OrderSide.SELL: Side.SELL}
KINDS = {
    OrderType.LIMIT: {"kind": OrdType.LIMIT, "tif": TimeInForce.GTC},
    OrderType.MARKET: {"kind": OrdType.MARKET, "tif": TimeInForce.GTC},
    OrderType.IOC: {"kind": OrdType.LIMIT, "tif": TimeInForce.IOC},
    OrderType.FOK: {"kind": OrdType.LIMIT, "tif": TimeInForce.FOK},
}
SELF_TRADE = {
    SelfTradePolicy.NONE: SelfTrade.ALLOWED,
    SelfTradePolicy.CANCEL_RESTING: SelfTrade.CANCEL_OLDEST,
    SelfTradePolicy.CANCEL_INCOMING: SelfTrade.CANCEL_NEWEST,
}
REASONS = {Reason.DUPLICATE_CL_ORD_ID: "DUPLICATE_ORDER_ID", Reason.UNKNOWN_ORDER: "ORDER_NOT_ACTIVE"}
OTHER_REASONS = {"cancel": "INVALID_CANCEL", "replace": "INVALID_REPLACEMENT"}
#: Above the number of any instrument, which is what remains when a client order id is divided by it.
BOOKS = 4097


class TracebookAdapter:
    """An exchange for one trace; ``config`` is the package's ``ConformanceConfig``."""

    def __init__(self, config):
        self.metadata = EngineMetadata("matchengine", matchengine.__version__, "Python")
        tick = canonical_decimal(config.tick_size)
        decimals = len(tick.partition(".")[2])
        #: All instruments have the same steps.
        self._steps = Instrument(0, "", decimals, config.quantity_decimal_places, int(tick.replace(".", "")), 1)
        self._self_trade = SELF_TRADE[config.self_trade_policy] * OrderFlag.SELF_TRADE
        self._is_pro_rata = config.matching_algorithm == "pro_rata"
        self._engine, self._reference = MatchingEngine(), MatchingEngine(kernel=False)
        self._state = BookState()

    def apply(self, event, index):
        """Execute an event, the ``index``-th of the trace; returns what came of it."""
        # There, only these two open a book that does not exist yet.
        if event.op in {"new", "clear"} and self._engine.find_instrument(event.symbol) is None:
            self._open_book(event.symbol)
        answer = reports(self._execute(batch(*self._commands(event)), index))
        self._state = self._books()
        outcome, trades = _outcome(event, answer), self._trades(event, answer)
        return Observation(index, outcome, trades, self._state.digest(), self._state.order_count)

    def snapshot(self):
        """All books, with the orders of each side in the order in which they trade."""
        return self._state

    def close(self):
        """Nothing is open."""

    # --- commands --------------------------------------------------------------------------

    def _execute(self, packed, time):
        """One run of the suite judges both the kernel and the reference book."""
        answer = self._engine.execute(packed, time)
        assert answer == self._reference.execute(packed, time)
        return answer

    def _open_book(self, symbol):
        steps = self._steps
        decimals = steps.price_decimals, steps.quantity_decimals
        self._execute(instrument_batch(symbol.encode(), *decimals, steps.tick_size, steps.lot_size), 0)
        number = len(self._engine.instruments)
        self._execute(rules_batch((Rule.PRO_RATA, self._is_pro_rata), instrument=number), 0)

    def _commands(self, event):
        """The commands for one event: one, or one for each account that has orders in a book to clear."""
        instrument = self._engine.find_instrument(event.symbol)
        number = 0 if instrument is None else instrument.number
        orders = [order for book in self._state.books if book.symbol == event.symbol for order in book.bids + book.asks]
        if event.op == "clear":
            owners = sorted({order.owner for order in orders})
            return [amend(CommandType.CANCEL_ALL, 0, instrument=number, account=owner) for owner in owners]
        name = event.order_id * BOOKS + number
        price, quantity, invalid = self._amounts(event)
        if event.op == "new":
            more = {"instrument": number, "account": event.owner, "flags": self._self_trade, "invalid": invalid}
            return [new(name, SIDES[event.side], quantity, price, **KINDS[event.order_type], **more)]
        # Only new orders say whose they are.
        account = next((order.owner for order in orders if order.order_id == event.order_id), 0)
        if event.op == "cancel":
            return [cancel(name, account=account)]
        if event.op == "reduce":
            return [reduce(name, quantity, account=account, invalid=invalid)]
        flags = OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE | self._self_trade
        flags |= OrderFlag.KEEP_PRICE * (event.price is None) | OrderFlag.KEEP_QUANTITY * (event.quantity is None)
        return [replace(name, quantity, price, account=account, flags=flags, invalid=invalid)]

    def _amounts(self, event):
        """Ticks, lots, and the first reason against them.  What an event does not have is 0."""
        price, quantity, invalid = 0, 0, Reason.NONE
        # A market order has the price 0 there, too.
        if event.price:
            price, invalid = parse_price(self._steps, canonical_decimal(event.price))
        if event.quantity is not None and not invalid:
            quantity, invalid = parse_quantity(self._steps, canonical_decimal(event.quantity))
        return price, quantity, invalid

    # --- what came of them -----------------------------------------------------------------

    def _trades(self, event, answer):
        """Each trade has two reports, one for each side."""
        trades = [report for report in answer if report.exec_type == ExecType.TRADE]
        buys, sells = ([report for report in trades if report.side == side] for side in Side)
        return tuple(
            TradeFill(
                event.symbol, buy.cl_ord_id // BOOKS, sell.cl_ord_id // BOOKS, *self._text(buy.last_px, buy.last_qty)
            )
            for buy, sell in zip(buys, sells, strict=True)
        )

    def _books(self):
        by_symbol = sorted(self._engine.instruments, key=lambda instrument: instrument.symbol)
        return BookState(
            tuple(
                BookSnapshot(each.symbol, *(tuple(self._orders(each.number, side)) for side in Side))
                for each in by_symbol
            )
        )

    def _orders(self, number, side):
        """The orders of a side in the order in which they trade."""
        for chunk in self._engine.queue(number, side):
            for *_, order_id, price, leaves, _ in BOOK_UPDATE.iter_unpack(chunk):
                order = self._engine.order_by_id(order_id)
                yield RestingOrder(order.cl_ord_id // BOOKS, *self._text(price, leaves), order.account)

    def _text(self, ticks, lots):
        """A price and a quantity as the protocol writes them."""
        amounts = format_price(self._steps, ticks), format_quantity(self._steps, lots)
        return map(canonical_decimal, amounts)


def _outcome(event, answer):
    """Whether the command was accepted, as its first report says.  There is none where there was nothing to clear."""
    if not answer or answer[0].exec_type not in {ExecType.REJECTED, ExecType.CANCEL_REJECTED}:
        return Outcome("applied")
    reason = Reason(answer[0].reason)
    return Outcome("rejected", REASONS.get(reason) or OTHER_REASONS.get(event.op, "INVALID_ORDER"), reason.name)


if __name__ == "__main__":
    code = serve_stdio(TracebookAdapter)
    sys.stdout.flush()
    # The suite waits half a second for the end of this process, and a busy interpreter needs longer for its own.
    os._exit(code)
