"""Busts: a trade is undone by opposite bookings, fees included.

Rules of this file.  Old trades are no replicated state, so the command has the two full reports of its trade; the state
has only the ids of those that were busted.  Orders, triggered stops, the last price and the statistics stay.  A bust is
booked whole or not at all.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from struct import Struct
from typing import Final

import msgspec
from msgspec.structs import astuple, replace

from matchengine.exchange.bookings import Bookings, movement_report
from matchengine.exchange.books import Books
from matchengine.exchange.client_ids import MAX_TEXT_ID
from matchengine.exchange.full_reports import BalancePart, FullReport, MovementPart, SettlementPart, unpack_full_report
from matchengine.exchange.instruments import InstrumentTable, ratios
from matchengine.exchange.money_codec import MoneyOutcome
from matchengine.exchange.movements import movements
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.types import MAX_AMOUNT_UNITS, ExecType, MovementKind, OrdStatus, Reason, Side, Unit

#: Their ids are kept for ever, and fit one chunk of a snapshot.
MAX_BUSTS: Final = 131_071

_COUNT: Final = Struct("<I")


class Busts:
    """The trades that were busted."""

    def __init__(self) -> None:
        #: In rising order.
        self._ids = array("Q")

    def __contains__(self, trade_id: int) -> bool:
        at = bisect_left(self._ids, trade_id)
        return at < len(self._ids) and self._ids[at] == trade_id

    def execute(
        self, fills: Sequence[FullReport], cover: int | None, instruments: InstrumentTable, bookings: Bookings
    ) -> MoneyOutcome:
        """Bust the trade with these reports; the account ``cover`` pays what others cannot."""
        books = bookings.books
        if not _is_trade(fills, instruments, books):
            return MoneyOutcome(Reason.INVALID_TRADE)
        trade_id = fills[0].trade_id
        if trade_id in self:
            return MoneyOutcome(Reason.ALREADY_BUSTED, trade_id)
        if len(self._ids) == MAX_BUSTS:
            return MoneyOutcome(Reason.TOO_MANY_BUSTS, trade_id)
        corrections = {fill.side: _correction(fill, instruments, books) for fill in fills if fill.fee is not None}
        if None in corrections.values():
            return MoneyOutcome(Reason.UNITS_DO_NOT_FIT, trade_id)
        plan = _covered(_opposites(fills, books), cover, books)
        if isinstance(plan, MoneyOutcome):
            return plan
        insort(self._ids, trade_id)
        for report in plan:
            correction = corrections.get(report.side)
            bookings.book(report if correction is None else _unbook(report, correction, books))
        return MoneyOutcome(Reason.NONE, trade_id)

    def pack(self) -> bytes:
        """The ids, as snapshots have them."""
        return _COUNT.pack(len(self._ids)) + self._ids.tobytes()

    def load(self, take: Callable[[int], bytes], last_trade_id: int) -> None:
        """Take in what :meth:`pack` has written; ``take`` reads so many bytes.  ValueError for what cannot be."""
        (count,) = _COUNT.unpack(take(_COUNT.size))
        if count > MAX_BUSTS:
            raise ValueError(f"snapshot: {count} busts are more than {MAX_BUSTS}")
        self._ids.frombytes(take(count * self._ids.itemsize))
        if any(first >= second for first, second in pairwise((0, *self._ids, last_trade_id + 1))):
            raise ValueError("snapshot: the ids of busts are not those of trades, in rising order")


# --- the terms of the trade ----------------------------------------------------------------


def _is_trade(fills: Sequence[FullReport], instruments: InstrumentTable, books: Books) -> bool:
    """Whether these can be the two sides of a trade.  If they can, their bust makes and loses no unit."""
    terms = {(each.exec_type, each.trade_id, each.instrument, each.last_px, each.last_qty) for each in fills}
    if sorted(fill.side for fill in fills) != [Side.BUY, Side.SELL] or len(terms) != 1:
        return False
    ((exec_type, trade_id, instrument, price, lots),) = terms
    if exec_type != ExecType.TRADE or not 0 < trade_id <= books.totals()[2] or min(price, lots) <= 0:
        return False
    if instruments.get(instrument) is None or not all(_is_fill(fill, books) for fill in fills):
        return False
    if all(fill.settlement is None for fill in fills):
        return True
    assets = books.assets(instrument)
    return assets is not None and all(_is_settled(fill, assets) for fill in fills)


def _is_fill(fill: FullReport, books: Books) -> bool:
    return (
        0 < fill.order_id <= books.totals()[1]
        and books.account_sequence(fill.account) > 0
        and (fill.fee or 0) <= fill.last_px * fill.last_qty
        and max(len(fill.text_id), len(fill.orig_text_id)) <= MAX_TEXT_ID
        and fill.movement is None
    )


def _is_settled(fill: FullReport, assets: InstrumentAssets) -> bool:
    settled, lots = fill.settlement, fill.last_qty
    if settled is None or fill.balance is None:
        return False
    amounts = {assets.base: lots * assets.base_per_lot, assets.quote: fill.last_px * lots * assets.quote_per_amount}
    paid, received = (assets.quote, assets.base) if fill.side == Side.BUY else (assets.base, assets.quote)
    return (
        (fill.balance.asset, settled.paid) == (paid, amounts[paid])
        and (settled.received_asset, settled.received) == (received, amounts[received])
        and abs(settled.fee) <= amounts.get(settled.fee_asset, -1)
        and all(abs(change) < MAX_AMOUNT_UNITS for change in _changes(fill).values())
    )


# --- balances ------------------------------------------------------------------------------


def _changes(report: FullReport) -> Counter[int]:
    """What its account gets of each asset, the fee included."""
    changes: Counter[int] = Counter()
    for row in movements(report):
        changes[row.asset] += row.amount
    return changes


def _opposites(fills: Sequence[FullReport], books: Books) -> Iterator[FullReport]:
    """The report to each party, followed by that to the fee account."""
    # A rebate comes back first, because the fee account may need it to give back the other fee.
    for fill in sorted(fills, key=lambda each: each.settlement.fee if each.settlement else 0):
        report = replace(fill, exec_type=ExecType.TRADE_CANCEL, command=0, balance=None, **_order_state(fill, books))
        settled, assets = fill.settlement, books.assets(fill.instrument)
        if settled is None or fill.balance is None or assets is None:
            yield report
            continue
        opposite = SettlementPart(
            settled.received, settled.paid, -settled.fee, settled.fee_asset, fill.balance.asset, 0, 0
        )
        yield replace(report, balance=BalancePart(settled.received_asset, 0, 0), settlement=opposite)
        if settled.fee:
            refund = MovementPart(-settled.fee, MovementKind.FEE, fill.account)
            yield _movement(fill, assets.fee_account, settled.fee_asset, refund)


def _order_state(fill: FullReport, books: Books) -> dict[str, int]:
    """What the order has open, so that the report of a bust does not bring back one that has ended."""
    try:
        now = unpack_full_report(books.order_status(fill.order_id, 0))
    except KeyError:
        return {"ord_status": OrdStatus.CANCELED if fill.leaves_qty else OrdStatus.FILLED, "leaves_qty": 0}
    return {name: getattr(now, name) for name in ("ord_status", "leaves_qty", "cum_qty", "order_qty", "cum_notional")}


def _movement(trade: FullReport, account: int, asset: int, movement: MovementPart) -> FullReport:
    return movement_report(account, asset, movement, instrument=trade.instrument, trade_id=trade.trade_id)


def _covered(reports: Iterator[FullReport], cover: int | None, books: Books) -> list[FullReport] | MoneyOutcome:
    """The reports, each behind the payments of ``cover`` that it needs; or the refusal if an account is short."""
    plan: list[FullReport] = []
    # Both by account and asset.
    planned: Counter[tuple[int, int]] = Counter()
    covered: Counter[tuple[int, int]] = Counter()

    def free(account: int, asset: int) -> int:
        return books.balance(account, asset).free + planned[account, asset]

    def pay(payer: int, payee: int, asset: int, amount: int) -> None:
        for account, change, other in (payer, -amount, payee), (payee, amount, payer):
            plan.append(_movement(report, account, asset, MovementPart(change, MovementKind.COVER, other)))
            planned[account, asset] += change

    for report in reports:
        account = report.account
        for asset, change in _changes(report).items():
            if (missing := -change - free(account, asset)) > 0:
                payer, needed = (account, -change) if cover is None or cover == account else (cover, missing)
                if (available := free(payer, asset)) < needed:
                    return MoneyOutcome(Reason.INSUFFICIENT_FUNDS, report.trade_id, payer, asset, needed, available)
                pay(payer, account, asset, missing)
                covered[account, asset] += missing
            planned[account, asset] += change
        plan.append(report)
    # An account on both sides gets back later what it has given first, and must not keep the cover for that.
    for (account, asset), amount in covered.items():
        if cover is not None and (spare := min(amount, free(account, asset))):
            pay(account, cover, asset, spare)
    return plan


# --- positions -----------------------------------------------------------------------------


class _Correction(msgspec.Struct, frozen=True):
    """What a booked fill has added to a position, in the units of the instrument that has the position since."""

    instrument: int
    lots: int
    notional: int
    fee: int
    quote_fee: int


def _correction(fill: FullReport, instruments: InstrumentTable, books: Books) -> _Correction | None:
    """That of a booked fill; None if a change of tick or lot has left no whole numbers for it."""
    traded, *later = instruments.all()[fill.instrument - 1 :]
    # Such a change moves the positions to the next instrument with the symbol.
    heirs = (each for each in (traded, *later) if each.symbol == traded.symbol)
    heir = next((each for each in heirs if books.position(fill.account, each.number) is not None), traded)
    up, down = ratios(traded, heir)
    booked = (fill.last_qty, Unit.LOTS), (fill.last_px * fill.last_qty, Unit.AMOUNT), (fill.fee or 0, Unit.AMOUNT)
    (lots, notional, fee), rests = zip(*(divmod(value * up[unit], down[unit]) for value, unit in booked), strict=True)
    settled, assets = fill.settlement, books.assets(fill.instrument)
    quote_fee = settled.fee if settled and assets and settled.fee_asset == assets.quote else 0
    return None if any(rests) else _Correction(heir.number, lots, notional, fee, quote_fee)


def _unbook(report: FullReport, correction: _Correction, books: Books) -> FullReport:
    """Correct a position, and return the report of the bust with it."""
    instrument, lots, notional, fee, quote_fee = astuple(correction)
    books.unbook(report.account, instrument, report.side, lots, notional, fee, quote_fee)
    position = books.position(report.account, instrument)
    # A position in other units than those of the report's instrument would be misread.
    if position is None or instrument != report.instrument:
        return replace(report, fee=None, position=None)
    return replace(report, position=position.bought - position.sold)
