"""What every trader relies on, checked for each trade by what the exchange tells of it."""

from itertools import chain

from exchange_tools import Report

from matchengine.exchange.layout import ANSWER_HEADER, BOOK_UPDATE, COMMAND, KIND_RULES, REPORT
from matchengine.exchange.types import ExecType, Limit, OrderFlag, Reason, Rule, Side, UpdateAction


def executed(engine, packed, time=0):
    """All reports of a batch, its notices first, and its book updates."""
    execution = engine.begin(packed, time)
    while execution.step() is None:
        pass
    told = b"".join(b"".join(chunks)[ANSWER_HEADER.size :] for chunks in (engine.take_notices(), execution.reports))
    updates = b"".join(engine.take_updates())
    return [Report(*fields) for fields in REPORT.iter_unpack(told)], list(BOOK_UPDATE.iter_unpack(updates))


class TradeRules:
    """Follows an engine that records, from its first order on."""

    def __init__(self, engine):
        self._engine = engine
        #: By order id: the limit, or 0, and whether the order may not trade with others of its owner.
        self._limits, self._prevents = {}, {}
        #: What each order shows in the book as (instrument, side, price, quantity), those that came first in front.
        self._shown = {}
        #: By instrument, the price of the last trade.
        self._last = {}
        #: The ids of the floating pegs before the command.  They may be older than a limit of the amount.
        self._floating = set()

    def check(self, packed, reports, updates):
        """Take what :func:`executed` has returned for one command or a batch of rules.

        AssertionError if a trade breaks a rule, or if the updates do not lead to the books.
        """
        # Rules may change between the trades of one batch, so some are only checked for commands.
        is_command = packed[1] != KIND_RULES
        self_trade = is_command and packed[3 - COMMAND.size] // OrderFlag.SELF_TRADE % 8
        self._check_reports(reports, self_trade, is_command)
        self._check_updates(updates, is_command)
        self._check_books()
        added = (self._engine.order_by_id(each.order_id) for each in reports if each.exec_type == ExecType.NEW)
        self._floating |= {order.order_id for order in added if order and order.peg}

    def _owner(self, account):
        group = self._engine.limit(account, Limit.GROUP)
        return ("group", group) if group else account

    def _check_reports(self, reports, self_trade, is_command):
        takers, replaced, start = {}, set(), {}
        # An auction moves the static band.
        is_static = not any(report.reason == Reason.AUCTION for report in reports)
        for report in reports:
            order = report.order_id
            if report.exec_type == ExecType.NEW:
                self._limits[order], self._prevents[order] = report.price, self_trade
            elif report.exec_type == ExecType.REPLACED:
                self._limits[order] = report.price
                replaced.add(order)
            elif report.exec_type == ExecType.TRADE:
                limit = self._limits[order]
                assert not limit or _rank(report.side, report.last_px) >= _rank(report.side, limit), "beyond the limit"
                # The taker's report is the first one of a trade.  In an auction there is none.
                taker = takers.setdefault(report.trade_id, report)
                if taker is report and report.reason != Reason.AUCTION and is_command:
                    # Measured from the last trade before the taker, which may have come again since.
                    first = start.setdefault(order, self._last.get(report.instrument, 0))
                    self._check_band(report, {first, self._last.get(report.instrument, 0)})
                    assert not is_static or self._is_in_static_band(report), "outside the static band"
                    assert limit or self._is_within_amounts(report), "beyond the largest amount"
                self._last[report.instrument] = report.last_px
                prevents = self._prevents[taker.order_id] and (self_trade or taker.order_id not in replaced)
                if taker is not report and report.reason != Reason.AUCTION and prevents and is_command:
                    assert self._owner(taker.account) != self._owner(report.account), "a self-trade"

    def _check_band(self, report, last_prices):
        band = self._engine.rule(report.instrument, Rule.BAND)
        is_held = self._engine.level > 4 and band and 0 not in last_prices
        assert not is_held or any(abs(report.last_px - last) <= band for last in last_prices), "outside the band"

    def _is_in_static_band(self, report):
        band, middle = (self._engine.rule(report.instrument, rule) for rule in (Rule.STATIC_BAND, Rule.REFERENCE_PRICE))
        return not band or not middle or abs(report.last_px - middle) <= band

    def _is_within_amounts(self, report):
        """Whether a market order to buy could have all that it has traded so far at the price of this trade."""
        engine = self._engine
        if engine.level < 6 or report.side == Side.SELL or report.order_id in self._floating:
            return True
        own = engine.position(report.account, report.instrument)
        amounts = (own and own.max_order_amount, engine.rule(report.instrument, Rule.MAX_AMOUNT))
        return all(report.last_px * report.cum_qty <= most for most in amounts if most)

    def _check_updates(self, updates, is_command):
        crossing = 0
        for action, side, _, instrument, order, price, quantity, _ in updates:
            if action == UpdateAction.ADDED:
                self._shown[order] = (instrument, side, price, quantity)
            elif action == UpdateAction.CROSSED:
                # The next two that are reduced are those that trade.
                crossing = 2
            elif action == UpdateAction.UNSEEN:
                best = self._first(instrument, side)
                assert not best or _rank(side, price) < _rank(side, self._shown[best][2]), "a better price waits"
            else:
                if action == UpdateAction.TRADED or (action == UpdateAction.REDUCED and crossing):
                    first = self._first(instrument, side)
                    assert price == self._shown[first][2], "a better price waits"
                    is_shared = not crossing and self._engine.rule(instrument, Rule.PRO_RATA)
                    assert order == first or is_shared or not is_command, "an earlier order waits"
                    crossing -= bool(crossing)
                self._take(order, quantity)

    def _check_books(self):
        """A follower of the updates has each order of the books, in its place."""
        told = sorted(self._shown.items(), key=lambda item: (*item[1][:2], _rank(*item[1][1:3])))
        queues = (self._engine.queue(each.number, side) for each in self._engine.instruments for side in Side)
        there = [
            (order, (instrument, side, price, quantity))
            for _, side, _, instrument, order, price, quantity, _ in BOOK_UPDATE.iter_unpack(b"".join(chain(*queues)))
        ]
        assert told == there, "the feed is not the book"
        for each in self._engine.instruments:
            bids, asks = self._engine.depth(each.number, 1)
            is_apart = not bids or not asks or bids[0][0] < asks[0][0]
            assert is_apart or self._engine.rule(each.number, Rule.PHASE), "a crossed book"

    def _first(self, instrument, side):
        """The order that is to trade first on a side of a book, or None."""
        orders = [order for order, shown in self._shown.items() if shown[:2] == (instrument, side)]
        return min(orders, key=lambda order: _rank(side, self._shown[order][2]), default=None)

    def _take(self, order, quantity):
        *place, shown = self._shown[order]
        self._shown[order] = (*place, shown - quantity)
        if shown == quantity:
            del self._shown[order]


def _rank(side, price):
    """Lower for the price that trades first."""
    return -price if side == Side.BUY else price
