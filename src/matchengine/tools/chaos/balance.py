"""Conservation of quantities: compares the sums of all acknowledged orders with those that are open in the end."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence

import msgspec

from matchengine.exchange.types import CommandType, ExecType, Phase, Rule, Side
from matchengine.testing.linearizability import Operation
from matchengine.tools.chaos.call_history import (
    CallArguments,
    CallResult,
    CommandReply,
    Lapse,
    OrderLeft,
    Record,
    Setting,
    Submit,
)
from matchengine.v1 import exchange_pb2 as pb


class Conservation(msgspec.Struct, frozen=True):
    """The result of the comparison.

    ``lost``: acknowledged, but missing in the exchange.  ``doubled``: in the exchange, but not acknowledged.
    ``unbalanced``: orders whose quantity is not the sum of the filled, cancelled and resting parts, and trades without
    two equal sides.  ``unknown_instruments`` counts instruments in which more may have happened than the answers tell:
    their sums cannot be checked.  The linearizability checker covers them, including their final books.
    """

    orders: int
    trades: int
    bought: int
    sold: int
    lost: int
    doubled: int
    unbalanced: int
    unknown_instruments: int
    problems: tuple[str, ...]

    @property
    def good(self) -> bool:
        """Whether all sums agree."""
        return self.bought == self.sold and not (self.lost or self.doubled or self.unbalanced)


class _Order(msgspec.Struct):
    symbol: str
    account: int
    quantity: int
    leaves: int
    filled: int = 0
    cancelled: int = 0


def balance(
    records: Sequence[Record],
    open_orders: Iterable[OrderLeft],
    next_order_id: int,
    next_trade_id: int,
    of_others: Sequence[pb.Report] = (),
) -> Conservation:
    """Add up all acknowledged batches.

    ``open_orders`` are those of all accounts in the end, and the ids are those of the next order and trade.  The
    reports ``of_others`` explain the ids that were used in the bots' market and in the contracts.
    """
    calls = [(record.symbol, record.operation.call) for record in records]
    lapsed = {(symbol, call.account) for symbol, call in calls if isinstance(call, Lapse)}
    one_sided = {symbol for symbol, call in calls if isinstance(call, Setting) and _is_anonymous(call)}
    ledger = _Ledger(_uncertain(records), one_sided, lapsed)
    answers: list[tuple[str, CommandReply]] = []
    for record in records:
        if record.answer is not None:
            answers.append((record.symbol, record.answer))
        elif isinstance(record.operation.call, Submit) and record.operation.end is None:
            ledger.unanswered(record.operation.call)
    for symbol, answer in sorted(answers, key=lambda each: (each[1].index, each[1].place)):
        ledger.take(symbol, answer)
    other_orders = {report.order_id for report in of_others if 0 < report.order_id < next_order_id}
    other_trades = {report.trade_id for report in of_others if 0 < report.trade_id < next_trade_id}
    ledger.check_numbers("order", next_order_id, len(other_orders))
    ledger.check_numbers("trade", next_trade_id, len(other_trades))
    return ledger.judge(open_orders)


def _uncertain(records: Iterable[Record]) -> set[str]:
    """The instruments in which more may have happened than the answers tell.

    A call has no answer, orders may have ended by time, there may have been an auction, whose trades are in no answer,
    or answers do not tell of other accounts.
    """
    return {record.symbol for record in records if _is_uncertain(record.operation)}


def _is_uncertain(operation: Operation[CallArguments, CallResult]) -> bool:
    call = operation.call
    if isinstance(call, Submit):
        return operation.end is None or any(command.may_end_by_time for command in call.commands)
    if isinstance(call, Setting) and call.name is Rule.PHASE:
        return call.value not in (Phase.CONTINUOUS, Phase.HALTED)
    return isinstance(call, Setting) and (_is_anonymous(call) or (call.is_band and call.value > 0))


def _is_anonymous(setting: Setting) -> bool:
    return setting.name is Rule.ANONYMOUS and setting.value == 1


class _Ledger:
    def __init__(
        self, unknown: Collection[str], one_sided: Collection[str], lapsed: Collection[tuple[str, int]]
    ) -> None:
        self._orders: dict[int, _Order] = {}
        self._trades: dict[int, list[tuple[int, int, int]]] = {}
        self._sums = Counter[int]()
        self._unknown = unknown
        #: The instruments in which an answer may have only one side of a trade.
        self._one_sided = one_sided
        #: By instrument and account, where all orders may have been cancelled in the end.
        self._lapsed = lapsed
        self._unknown_orders = 0
        self._problems: list[str] = []

    def unanswered(self, call: Submit) -> None:
        """Note a batch that may or may not have been executed."""
        self._unknown_orders += sum(command.type == CommandType.NEW for command in call.commands)

    def take(self, symbol: str, answer: CommandReply) -> None:
        """Add the reports of one batch."""
        for report, order_id, trade_id in zip(answer.reported, answer.order_ids, answer.trade_ids, strict=True):
            exec_type = report.exec_type
            if exec_type == ExecType.NEW:
                self._open(symbol, order_id, _Order(symbol, report.account, report.leaves_qty, report.leaves_qty))
            elif exec_type == ExecType.TRADE and symbol not in self._one_sided:
                self._trades.setdefault(trade_id, []).append((report.side, report.last_px, report.last_qty))
                self._sums[report.side] += report.last_qty
            if exec_type in (ExecType.TRADE, ExecType.REPLACED, ExecType.RESTATED, ExecType.CANCELED):
                self._change(exec_type, order_id, report.leaves_qty, report.last_qty)

    def _open(self, symbol: str, order_id: int, order: _Order) -> None:
        if order_id in self._orders:
            self._problems.append(f"doubled: order {order_id} of {symbol} was opened twice")
        self._orders[order_id] = order

    def _change(self, exec_type: int, order_id: int, leaves: int, last_qty: int) -> None:
        order = self._orders.get(order_id)
        if order is None:
            return  # opened by a batch of unknown outcome
        if exec_type == ExecType.TRADE:
            order.filled += last_qty
        elif exec_type == ExecType.CANCELED:
            order.cancelled += order.leaves
        else:
            order.quantity += leaves - order.leaves
        order.leaves = leaves

    # --- judging ---------------------------------------------------------------------------

    def judge(self, open_orders: Iterable[OrderLeft]) -> Conservation:
        """Compare the sums with the final state of the exchange."""
        self._check_orders()
        self._check_trades()
        self._check_open(open_orders)
        words = Counter(problem.partition(":")[0] for problem in self._problems)
        return Conservation(
            len(self._orders),
            len(self._trades),
            self._sums[Side.BUY],
            self._sums[Side.SELL],
            words["lost"],
            words["doubled"],
            words["unbalanced"],
            len(self._unknown),
            tuple(self._problems),
        )

    def check_numbers(self, what: str, following: int, used_by_others: int) -> None:
        """The numbers of orders or of trades have no gaps, so an unreported one belongs to an unrequested execution."""
        seen = self._orders if what == "order" else self._trades
        beyond = [number for number in seen if number >= following]
        self._problems += [f"lost: {what} {number}, the next number is {following}" for number in beyond]
        unreported = following - 1 - len(seen) + len(beyond) - used_by_others
        allowed = self._unknown_orders if what == "order" else unreported * bool(self._unknown)
        surplus = max(0, unreported - allowed)
        self._problems += [f"doubled: one of {unreported} {what}s that were never reported"] * surplus

    def _check_orders(self) -> None:
        for number, order in self._orders.items():
            parts = (order.filled, order.cancelled, order.leaves)
            if order.symbol not in self._unknown and order.quantity != sum(parts):
                self._problems.append(f"unbalanced: order {number} of {order.quantity} has parts {parts}")

    def _check_trades(self) -> None:
        for number, sides in self._trades.items():
            amounts = {(price, quantity) for _, price, quantity in sides}
            if sorted(side for side, _, _ in sides) != [Side.BUY, Side.SELL] or len(amounts) != 1:
                word = "doubled" if len(sides) > 2 else "unbalanced"
                self._problems.append(f"{word}: trade {number} has the sides {sides}")

    def _check_open(self, open_orders: Iterable[OrderLeft]) -> None:
        """Every order is open with the quantity that the acknowledgements leave."""
        there = {order.order_id: order.leaves for order in open_orders if order.symbol not in self._unknown}
        ours = {number: order.leaves for number, order in self._orders.items() if order.symbol not in self._unknown}
        lapsed = {number for number, order in self._orders.items() if (order.symbol, order.account) in self._lapsed}
        for number in sorted((ours.keys() | there.keys()) - lapsed):
            promised, found = ours.get(number, 0), there.get(number, 0)
            if promised != found:
                word = "lost" if promised > found else "doubled"
                self._problems.append(f"{word}: of order {number}, {promised} are acknowledged and {found} found")
