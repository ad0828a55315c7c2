"""Conservation of quantities: compares the sums of all acknowledged orders with those that are open in the end."""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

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


class _Verdict(StrEnum):
    """The kinds of problems, which :class:`Conservation` explains."""

    LOST = "lost"
    DOUBLED = "doubled"
    UNBALANCED = "unbalanced"


class _Problem(NamedTuple):
    verdict: _Verdict
    detail: str


class _Fill(NamedTuple):
    """One side of a trade."""

    side: int
    price: int
    quantity: int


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
    reports ``of_others`` explain the ids that were used in the markets of other clients.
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
    ledger.check_order_ids(next_order_id, len(other_orders))
    ledger.check_trade_ids(next_trade_id, len(other_trades))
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
        self._trades: dict[int, list[_Fill]] = {}
        self._sums = Counter[int]()
        self._unknown = unknown
        #: The instruments in which an answer may have only one side of a trade.
        self._one_sided = one_sided
        #: By instrument and account, where all orders may have been cancelled in the end.
        self._lapsed = lapsed
        self._unknown_orders = 0
        self._problems: list[_Problem] = []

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
                self._trades.setdefault(trade_id, []).append(_Fill(report.side, report.last_px, report.last_qty))
                self._sums[report.side] += report.last_qty
            if exec_type in (ExecType.TRADE, ExecType.REPLACED, ExecType.RESTATED, ExecType.CANCELED):
                self._change(exec_type, order_id, report.leaves_qty, report.last_qty)

    def _open(self, symbol: str, order_id: int, order: _Order) -> None:
        if order_id in self._orders:
            self._note(_Verdict.DOUBLED, f"order {order_id} of {symbol} was opened twice")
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
        counts = Counter(problem.verdict for problem in self._problems)
        return Conservation(
            orders=len(self._orders),
            trades=len(self._trades),
            bought=self._sums[Side.BUY],
            sold=self._sums[Side.SELL],
            lost=counts[_Verdict.LOST],
            doubled=counts[_Verdict.DOUBLED],
            unbalanced=counts[_Verdict.UNBALANCED],
            unknown_instruments=len(self._unknown),
            problems=tuple(f"{problem.verdict}: {problem.detail}" for problem in self._problems),
        )

    def check_order_ids(self, next_id: int, used_by_others: int) -> None:
        """Each new order of an unanswered batch may have used an id that no report shows."""
        self._check_ids("order", self._orders, next_id, used_by_others, max_unreported=self._unknown_orders)

    def check_trade_ids(self, next_id: int, used_by_others: int) -> None:
        """An instrument with unknown events may have used any number of ids that no report shows."""
        max_unreported = next_id if self._unknown else 0
        self._check_ids("trade", self._trades, next_id, used_by_others, max_unreported=max_unreported)

    def _check_ids(
        self, noun: str, reported: Collection[int], next_id: int, used_by_others: int, *, max_unreported: int
    ) -> None:
        """Ids have no gaps, so an unreported id belongs to an execution that nobody has requested."""
        unissued = [number for number in reported if number >= next_id]
        for number in unissued:
            self._note(_Verdict.LOST, f"{noun} {number}, the next number is {next_id}")
        unreported = next_id - 1 - len(reported) + len(unissued) - used_by_others
        for _ in range(unreported - max_unreported):
            self._note(_Verdict.DOUBLED, f"one of {unreported} {noun}s that were never reported")

    def _note(self, verdict: _Verdict, detail: str) -> None:
        self._problems.append(_Problem(verdict, detail))

    def _check_orders(self) -> None:
        for number, order in self._orders.items():
            parts = (order.filled, order.cancelled, order.leaves)
            if order.symbol not in self._unknown and order.quantity != sum(parts):
                self._note(_Verdict.UNBALANCED, f"order {number} of {order.quantity} has parts {parts}")

    def _check_trades(self) -> None:
        for number, fills in self._trades.items():
            has_both_sides = sorted(fill.side for fill in fills) == [Side.BUY, Side.SELL]
            has_equal_terms = len({(fill.price, fill.quantity) for fill in fills}) == 1
            if not (has_both_sides and has_equal_terms):
                verdict = _Verdict.DOUBLED if len(fills) > 2 else _Verdict.UNBALANCED
                self._note(verdict, f"trade {number} has the sides {[tuple(fill) for fill in fills]}")

    def _check_open(self, open_orders: Iterable[OrderLeft]) -> None:
        """Every order is open with the quantity that the acknowledgements leave."""
        there = {order.order_id: order.leaves for order in open_orders if order.symbol not in self._unknown}
        ours = {number: order.leaves for number, order in self._orders.items() if order.symbol not in self._unknown}
        lapsed = {number for number, order in self._orders.items() if (order.symbol, order.account) in self._lapsed}
        for number in sorted((ours.keys() | there.keys()) - lapsed):
            promised, found = ours.get(number, 0), there.get(number, 0)
            if promised != found:
                verdict = _Verdict.LOST if promised > found else _Verdict.DOUBLED
                self._note(verdict, f"of order {number}, {promised} are acknowledged and {found} found")
