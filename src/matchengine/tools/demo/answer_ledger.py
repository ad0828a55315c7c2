"""The ledger of the demonstration: compares the acknowledged orders with the exchange's book."""

from collections import Counter, deque
from collections.abc import Iterable

import msgspec

from matchengine.exchange.codec import ReportRecord, unpack_answer
from matchengine.exchange.types import ExecType, Side

#: Number of open orders and open quantity by (side, price in ticks).
type LedgerLevels = dict[tuple[int, int], tuple[int, int]]


class LedgerTrade(msgspec.Struct, frozen=True, gc=False):
    """One fill, for the screen."""

    side: int
    price: int
    quantity: int


class LedgerVerdict(msgspec.Struct, frozen=True):
    """``lost``: acknowledged, but missing in the exchange.  ``doubled``: in the exchange, but not acknowledged."""

    lost: int
    doubled: int


class AnswerLedger:
    """Reads packed answers.  The exchange numbers orders and trades without gaps, which reveals losses and repeats."""

    def __init__(self) -> None:
        self.recent: deque[LedgerTrade] = deque(maxlen=12)
        self.trades = 0
        self._open: dict[int, tuple[int, int, int]] = {}
        self._orders: Counter[int] = Counter()
        self._trade_reports: Counter[int] = Counter()

    def take(self, packed: bytes) -> None:
        """Book one answer."""
        for report in unpack_answer(packed):
            exec_type, order_id = report.exec_type, report.order_id
            if exec_type == ExecType.NEW:
                self._orders[order_id] += 1
                self._open[order_id] = (report.side, report.price, report.leaves_qty)
            elif exec_type == ExecType.TRADE:
                self._trade(order_id, report)
            elif exec_type == ExecType.CANCELED:
                self._open.pop(order_id, None)

    def judge(self, found: LedgerLevels, next_order_id: int, next_trade_id: int) -> LedgerVerdict:
        """Compare with the exchange's whole book, and with the numbers of its next order and next trade."""
        book = _differences(self._levels(), found)
        orders = _numbering(self._orders, next_order_id, 1)
        trades = _numbering(self._trade_reports, next_trade_id, 2)
        return LedgerVerdict(book.lost + orders.lost + trades.lost, book.doubled + orders.doubled + trades.doubled)

    def _trade(self, order_id: int, report: ReportRecord) -> None:
        trade_id = report.trade_id
        self._trade_reports[trade_id] += 1
        if self._trade_reports[trade_id] == 1:
            self.trades += 1
            self.recent.appendleft(LedgerTrade(report.side, report.last_px, report.last_qty))
        if not report.leaves_qty:
            self._open.pop(order_id, None)
        elif order_id in self._open:
            side, price, _ = self._open[order_id]
            self._open[order_id] = (side, price, report.leaves_qty)

    def _levels(self) -> LedgerLevels:
        levels: LedgerLevels = {}
        for side, price, leaves in self._open.values():
            orders, quantity = levels.get((side, price), (0, 0))
            levels[side, price] = (orders + 1, quantity + leaves)
        return levels


def _differences(promised: LedgerLevels, found: LedgerLevels) -> LedgerVerdict:
    """Missing and surplus orders of all levels.  A level that differs only in quantity counts as one."""
    lost = doubled = 0
    for level in promised.keys() | found.keys():
        orders, quantity = promised.get(level, (0, 0))
        orders_found, quantity_found = found.get(level, (0, 0))
        wrong = orders == orders_found and quantity != quantity_found
        lost += max(0, orders - orders_found) + (wrong and quantity > quantity_found)
        doubled += max(0, orders_found - orders) + (wrong and quantity < quantity_found)
    return LedgerVerdict(lost, doubled)


def _numbering(seen: Counter[int], following: int, reports_each: int) -> LedgerVerdict:
    """Missing and surplus numbers.  An assigned number that was never reported belongs to an unrequested execution."""
    lost = sum(number >= following for number in seen)
    unreported = max(0, following - 1 - len(seen) + lost)
    return LedgerVerdict(lost, unreported + sum(count > reports_each for count in seen.values()))


def levels_of(bids: Iterable[tuple[int, int, int]], asks: Iterable[tuple[int, int, int]]) -> LedgerLevels:
    """The exchange's book, (price, quantity, orders) by side, in the ledger's form."""
    levels = {(int(Side.BUY), price): (orders, quantity) for price, quantity, orders in bids}
    levels |= {(int(Side.SELL), price): (orders, quantity) for price, quantity, orders in asks}
    return levels
