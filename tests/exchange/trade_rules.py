"""What every trader relies on, checked for each trade by what the exchange tells of it."""

from __future__ import annotations

from itertools import chain

from exchange_tools import Report

from matchengine.exchange.layout import ANSWER_HEADER, BOOK_UPDATE, COMMAND, KIND_RULES, REPORT
from matchengine.exchange.types import ExecType, Limit, OrderFlag, Reason, Rule, Side, UpdateAction


class TradeRules:
    """Follows a reference engine from its first order on."""

    def __init__(self, reference):
        self._reference = reference
        #: By order id: the limit, or 0, and whether the order may not trade with others of its owner.
        self._limits, self._prevents = {}, {}
        #: What each order shows in the book as (instrument, side, price, quantity), those that came first in front.
        self._shown = {}
        #: By instrument, the price of the last trade.
        self._last = {}
        #: The ids of the unseen orders before the command.  They may be older than a limit of the amount.
        self._floating = set()

    def execute(self, packed, time):
        """Execute one command or a batch of rules; returns answer, notices and book updates.

        AssertionError if a trade breaks a rule, or if the updates do not lead to the books.
        """
        self._floating = {order.order_id for order in self._reference.unseen}
        answer, notices = self._reference.execute(packed, time), self._reference.take_notices()
        updates, self._reference.updates = b"".join(self._reference.updates), []
        # Rules may change between the trades of one batch, so some are only checked for commands.
        is_command = packed[1] != KIND_RULES
        self_trade = is_command and packed[3 - COMMAND.size] // OrderFlag.SELF_TRADE % 8
        self._check_reports(notices + answer[ANSWER_HEADER.size :], self_trade, is_command)
        self._check_updates(updates, is_command)
        self._check_books()
        return answer, notices, updates

    def _check_reports(self, told, self_trade, is_command):
        takers, replaced, start = {}, set(), {}
        reports = [Report(*fields) for fields in REPORT.iter_unpack(told)]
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
                    owner = self._reference.accounts.owner
                    assert owner(taker.account) != owner(report.account), "a self-trade"

    def _check_band(self, report, last_prices):
        band = self._reference.rules.get(report.instrument, Rule.BAND)
        is_held = self._reference.level > 4 and band and 0 not in last_prices
        assert not is_held or any(abs(report.last_px - last) <= band for last in last_prices), "outside the band"

    def _is_in_static_band(self, report):
        rules = self._reference.rules
        band, middle = (rules.get(report.instrument, rule) for rule in (Rule.STATIC_BAND, Rule.REFERENCE_PRICE))
        return not band or not middle or abs(report.last_px - middle) <= band

    def _is_within_amounts(self, report):
        """Whether a market order to buy could have all that it has traded so far at the price of this trade."""
        reference = self._reference
        if reference.level < 6 or report.side == Side.SELL or report.order_id in self._floating:
            return True
        own = reference.accounts.get(report.account, Limit.MAX_ORDER_AMOUNT, report.instrument)
        amounts = (own, reference.rules.get(report.instrument, Rule.MAX_AMOUNT))
        return all(report.last_px * report.cum_qty <= most for most in amounts if most)

    def _check_updates(self, updates, is_command):
        crossing = 0
        for action, side, _, instrument, order, price, quantity, _ in BOOK_UPDATE.iter_unpack(updates):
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
                    is_shared = not crossing and self._reference.rules.get(instrument, Rule.PRO_RATA)
                    assert order == first or is_shared or not is_command, "an earlier order waits"
                    crossing -= bool(crossing)
                self._take(order, quantity)

    def _check_books(self):
        """A follower of the updates has each order of the books, in its place."""
        told = sorted(self._shown.items(), key=lambda item: (*item[1][:2], _rank(*item[1][1:3])))
        queues = (self._reference.queue(each.number, side) for each in self._reference.instruments for side in Side)
        there = [
            (order, (instrument, side, price, quantity))
            for _, side, _, instrument, order, price, quantity, _ in map(BOOK_UPDATE.unpack, chain(*queues))
        ]
        assert told == there, "the feed is not the book"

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
