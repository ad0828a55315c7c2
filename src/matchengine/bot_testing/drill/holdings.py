"""What a bot has held, and which of its orders were open, after each command in the journal.  No IO, no clock.

Rules of this file.  A bot may sell what it has bought, or only the whole lots that fees have left of that.  Neither way
leaves a position.
"""

from collections import defaultdict
from collections.abc import Iterator
from decimal import Decimal
from itertools import groupby
from math import ceil
from typing import NamedTuple

from matchengine.bot_testing.drill.record import (
    OPEN_STATUSES,
    DrillJournal,
    futures_part,
    position_side_of,
    signed_quantity,
)
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportType


class Holding(NamedTuple):
    """An asset, or the symbol of a contract.  In hedge mode, a contract has a LONG and a SHORT."""

    name: str
    position_side: str = "BOTH"

    def __str__(self) -> str:
        return self.name if self.position_side == "BOTH" else f"{self.name} {self.position_side}"


class Position:
    """What trades have brought of one holding."""

    def __init__(self) -> None:
        #: Before fees; negative if the bot has sold more than it has bought.
        self.bought = Decimal()
        self._fees = Decimal()
        #: The parts of lots that fees have left behind.
        self._dust = Decimal()
        self._fees_by_order = defaultdict[int, Decimal](Decimal)

    @property
    def held(self) -> Decimal:
        """What the bot can sell of its purchases."""
        return self.bought - self._fees - self._dust

    @property
    def size(self) -> Decimal:
        """Long or short."""
        return max(self.held, -self.bought)

    def add(self, order_id: int, quantity: Decimal, fee: Decimal, lot: Decimal) -> None:
        """Count a fill, with the fee that it has paid in this asset."""
        before = self._fees_by_order[order_id]
        self._fees_by_order[order_id] += fee
        whole_lots = (ceil((before + fee) / lot) - ceil(before / lot)) * lot
        self.bought += quantity
        self._fees += fee
        # Dust that the bot has sold excuses no later purchase.
        self._dust = max(min(self._dust + whole_lots - fee, self.bought - self._fees), Decimal())


class Holdings:
    """The state of the account of a ``journal``, which is empty until :meth:`replay` runs."""

    def __init__(self, journal: DrillJournal) -> None:
        self._journal = journal
        #: The base of one instrument may pay for another.
        self.positions = defaultdict[Holding, Position](Position)
        #: The last report of each open order, by id.
        self.open_orders: dict[int, ReportRow] = {}

    def replay(self) -> Iterator[ReportRow]:
        """Apply one command after another, and yield the last report of each."""
        for _, group in groupby(self._journal.reports, lambda each: each.index):
            reports = [*group]
            for report in reports:
                self._apply(report)
            yield reports[-1]

    def _apply(self, report: ReportRow) -> None:
        if report.ord_status in OPEN_STATUSES:
            self.open_orders[report.order_id] = report
        else:
            self.open_orders.pop(report.order_id, None)
        if report.exec_type != ReportType.TRADE:
            return
        status = self._journal.instruments[report.symbol]
        quantity = signed_quantity(report)
        lot = Decimal(status.instrument.lot_size)
        price = Decimal(report.last_px)
        quote = Holding(status.instrument.assets.quote)
        for holding, factor in (holding_of(report, self._journal), Decimal(1)), (quote, -price):
            fee = Decimal(report.fee or 0) if report.fee_asset == holding.name else Decimal()
            self.positions[holding].add(report.order_id, quantity * factor, fee, lot * abs(factor))

    def unprotected(self, holding: Holding) -> Decimal:
        """What the bot holds beyond its stop orders.  A sale in spot has borrowed nothing, and needs no stop."""
        position = self.positions[holding]
        status = self._journal.instruments.get(holding.name)
        is_short = position.bought < 0 and status is not None and bool(status.instrument.contract_asset)
        closing_side = pb.SIDE_BUY if is_short else pb.SIDE_SELL
        orders = (each for each in self.open_orders.values() if holding_of(each, self._journal) == holding)
        stops = [each for each in orders if each.side == closing_side and _is_stop_loss(each)]
        if any(futures_part(each).close_position for each in stops):
            return Decimal()
        exposed = position.size if is_short else position.held
        return exposed - sum(Decimal(each.leaves_qty) for each in stops)


def _is_stop_loss(order: ReportRow) -> bool:
    """A stop-limit order that was triggered and still rests has been passed by the price, and limits no loss."""
    takes_profit = order.take_profit or order.activation_price
    return (order.waiting or futures_part(order).conditional) and not takes_profit


def holding_of(order: ReportRow, journal: DrillJournal) -> Holding:
    """What an order buys or sells."""
    base = journal.instruments[order.symbol].instrument.assets.base
    return Holding(base or order.symbol, position_side_of(order))


def traded_markets(journal: DrillJournal) -> dict[Holding, list[pb.InstrumentStatusResponse]]:
    """The instruments in which the bot has fills, by what those have bought or sold."""
    markets = defaultdict[Holding, list[pb.InstrumentStatusResponse]](list)
    for symbol, holding in sorted({(fill.symbol, holding_of(fill, journal)) for fill in journal.fills}):
        markets[holding].append(journal.instruments[symbol])
    return markets


def least_quantity(status: pb.InstrumentStatusResponse) -> Decimal:
    """The smallest order that an instrument accepts.  What is below that can be neither sold nor protected."""
    for_amount = Decimal(status.rules.min_amount or 0) / Decimal(status.last_price)
    return max(Decimal(status.instrument.lot_size), Decimal(status.rules.min_quantity or 0), for_amount)
