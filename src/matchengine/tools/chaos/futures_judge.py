"""Compares what the futures traders were told with the reports of their accounts, and those with their wallets.

Rules of this file.  The audit of the journal checks the clearing house's invariants.  This file checks what the audit
cannot know: which commands clients have sent, and what the nodes serve after their restarts.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

from matchengine.exchange.full_reports import REJECTIONS, ReportType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import WalletResponse
from matchengine.venue.decoder.futures import MARGIN_EVENTS


class Effect(NamedTuple):
    """What a command does if it is executed, in words that both the command and its report have."""

    account: int
    what: str


class SentCommands:
    """Counts commands by their effects.  A rejected command counts for nothing."""

    def __init__(self) -> None:
        self.acknowledged = Counter[Effect]()
        self.unknown = Counter[Effect]()

    def begin(self, commands: Iterable[pb.Command]) -> None:
        """The commands may be executed from now on."""
        self.unknown.update(map(_effect_of_command, commands))

    def end(self, commands: Sequence[pb.Command], response: Iterable[pb.Report]) -> None:
        """Take the response to the commands."""
        rejected = {report.command for report in response if report.exec_type in REJECTIONS}
        for place, command in enumerate(commands):
            effect = _effect_of_command(command)
            self.unknown[effect] -= 1
            self.acknowledged[effect] += place not in rejected

    def misfits(self, record: Iterable[pb.Report]) -> Iterator[str]:
        """Each effect that the ``record`` of all reports has less often than acknowledged, or more often than sent."""
        found = Counter(self._effects_in(record))
        for effect in sorted(found.keys() | self.acknowledged.keys()):
            least = self.acknowledged[effect]
            if not least <= found[effect] <= least + self.unknown[effect]:
                yield (
                    f"futures: {effect.what} of account {effect.account} was executed {found[effect]} times, "
                    f"acknowledged {least} times, and sent {self.unknown[effect]} times without a response"
                )

    def _effects_in(self, record: Iterable[pb.Report]) -> Iterator[Effect]:
        """Leaves out the margin that the house moves after an isolated fill, whose report looks like a command's."""
        isolated_fills = set()
        for report in record:
            place = report.index, report.account, report.symbol
            if report.exec_type == ReportType.TRADE and report.futures.isolated:
                isolated_fills.add(place)
            may_cover_a_debt = report.futures.event == pb.FUTURES_EVENT_MARGIN_MOVED and place in isolated_fills
            effect = _effect_of_report(report)
            was_sent = effect in self.unknown
            if effect and (was_sent or not may_cover_a_debt):
                yield effect


def _effect_of_command(command: pb.Command) -> Effect:
    match kind := command.WhichOneof("command"):
        case "new_order":
            what = f"order {command.new_order.cl_ord_id}"
        case "cancel":
            what = f"cancellation of order {command.cancel.orig_cl_ord_id}"
        case "replace":
            what = f"amendment of order {command.replace.orig_cl_ord_id}"
        case "futures_transfer":
            what = f"transfer of {_plain(command.futures_transfer.amount)}"
        case "move_margin":
            what = f"margin of {_plain(command.move_margin.amount)} in {command.symbol}"
        case "set_leverage":
            what = f"leverage {command.set_leverage.leverage} in {command.symbol}"
        case "set_margin_type":
            what = f"margin type in {command.symbol}"
        case "set_position_mode":
            what = "position mode"
        case _:
            raise ValueError(f"command {kind} is not one whose effect the judge knows")
    return Effect(command.account, what)


def _effect_of_report(report: pb.Report) -> Effect | None:
    """None for a report that is not the first of a command."""
    futures = report.futures
    is_entered_by_exchange = futures.liquidation or (futures.linked_order_id and not futures.conditional)
    is_requested = report.orig_cl_ord_id and not report.reason
    if report.exec_type == ReportType.NEW and not is_entered_by_exchange:
        what = f"order {report.cl_ord_id}"
    elif report.exec_type == ReportType.CANCELED and is_requested:
        what = f"cancellation of order {report.orig_cl_ord_id}"
    elif report.exec_type == ReportType.REPLACED and is_requested:
        what = f"amendment of order {report.orig_cl_ord_id}"
    elif futures.event == pb.FUTURES_EVENT_TRANSFER:
        what = f"transfer of {_plain(futures.amount)}"
    elif futures.event == pb.FUTURES_EVENT_MARGIN_MOVED:
        what = f"margin of {_plain(futures.amount)} in {report.symbol}"
    elif futures.event == pb.FUTURES_EVENT_LEVERAGE:
        what = f"leverage {futures.leverage} in {report.symbol}"
    elif futures.event == pb.FUTURES_EVENT_MARGIN_TYPE:
        what = f"margin type in {report.symbol}"
    elif futures.event == pb.FUTURES_EVENT_POSITION_MODE:
        what = "position mode"
    else:
        return None
    return Effect(report.account, what)


def _plain(amount: str) -> str:
    return f"{Decimal(amount).normalize():f}"


def misfits_of_wallets(record: Sequence[pb.Report], wallets: Mapping[int, WalletResponse]) -> Iterator[str]:
    """Each wallet and position that is not the sum of its account's reports up to the time when it was read."""
    for account, wallet in wallets.items():
        own = [
            report
            for report in record
            if report.account == account and report.sequence <= wallet.sequence and report.HasField("futures")
        ]
        money = sum(map(_wallet_change, own), Decimal())
        if money != Decimal(wallet.wallet):
            yield f"futures: account {account} has a wallet of {wallet.wallet}, and its reports add up to {money}"
        differences = defaultdict[tuple[str, int], Decimal](Decimal)
        for position in wallet.positions:
            differences[position.symbol, position.position_side] = Decimal(position.quantity)
        for fill in (report for report in own if report.exec_type == ReportType.TRADE):
            bought = Decimal(fill.last_qty) if fill.side == pb.SIDE_BUY else -Decimal(fill.last_qty)
            differences[fill.symbol, fill.futures.position_side] -= bought
        for (symbol, _), difference in differences.items():
            if difference:
                yield f"futures: a position of account {account} in {symbol} differs from its fills by {difference}"


def _wallet_change(report: pb.Report) -> Decimal:
    """``amount`` minus ``fee``, as in the exports, which promise that a wallet adds up in this way."""
    amount = 0 if report.futures.event in MARGIN_EVENTS else report.futures.amount
    return Decimal(amount or 0) - Decimal(report.fee or 0)
