"""Checks the invariants of money from full reports alone.

Rules of this file.  The audit shares no arithmetic with the books, and trusts none of their sums: it adds up balances
from movements, and recomputes holds from the order state in reports.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.full_reports import WAITS, FullReport, SettlementPart
from matchengine.exchange.movements import movements
from matchengine.exchange.queries import InstrumentAssets, OpenOrder, Redemption
from matchengine.exchange.redemption_audit import RedemptionAudit
from matchengine.exchange.types import (
    WHOLE_RATE,
    AttributeFlag,
    ExecType,
    MovementKind,
    OrdStatus,
    Side,
    Trail,
)

#: One balance: account, asset, free amount, locked amount, and the part of the locked amount reserved for withdrawals.
type BalanceRow = tuple[int, int, int, int, int]

#: 100 % in hundredths of a percent, the unit of a trailing stop's distance if that is a percentage.
_WHOLE_PRICE: Final = 10_000
_OPEN: Final = (OrdStatus.NEW, OrdStatus.PARTIALLY_FILLED)
_FROM_OUTSIDE: Final = (
    MovementKind.DEPOSIT,
    MovementKind.WITHDRAWAL_POSTED,
    MovementKind.FUTURES_TRANSFER,
    MovementKind.REDEMPTION,
)


class ImbalanceError(Exception):
    """Money does not add up.  Assets are named by their numbers, and amounts are in their smallest units."""


@dataclass(slots=True)
class _Balance:
    """The audit's own view of one balance; ``held`` is a lower bound on the holds of the account's orders.

    The true holds may exceed ``held`` by up to ``leeway``.  ``unpriced`` counts the orders whose hold price is unknown;
    while there are any, the holds have no upper bound.
    """

    total: int = 0
    reserved: int = 0
    held: int = 0
    unpriced: int = 0
    leeway: int = 0


@dataclass(slots=True)
class _Order:
    """An open order.  ``name`` is (account, client id), and its hold is between ``hold`` and ``hold + leeway``."""

    order_id: int
    name: tuple[int, int]
    assets: InstrumentAssets
    balance: _Balance
    hold: int
    leeway: int
    is_priced: bool
    #: Whether the order's hold may still round the fee per lot, as all holds do below the level RUNNING_FEES.
    may_hold_per_lot: bool
    #: Whether the order may be from below the level NEAREST_FEES, so that its fee is rounded up.
    may_round_up: bool
    oco_leg: _Order | None = None


class MoneyAudit:
    """Audits the stream of all full reports of an exchange, from its beginning or from :meth:`begin_with`.

    It raises ImbalanceError, and is unusable afterwards, unless all of these invariants hold:

    - In each asset, the sum of all balances equals the deposits less posted withdrawals, net transfers to futures,
      redeemed units and the pots of redemptions.
    - A redemption takes all units of a holder, pays it its share of the pot, and leaves the pot empty.
    - A locked balance equals the holds of open orders plus the reserved withdrawals.
    - No balance is negative.
    - The movements add up to the balances, and a fill's movements match its price and quantity.
    - From the level NEAREST_FEES on, no rebate exceeds the fee of the other side of its trade.

    Reports do not always show the price at which a buy without a limit holds funds.  That price is unknown for a market
    buy in an auction, and for a trailing stop that was amended, predates the audit, or trails from a trade that
    predates it.  While an account has such an order, it may have more locked than the audit computes.  Nor do reports
    show how an order's fees were rounded, so the hold of a partly filled buy is checked to within one unit.  A buy that
    predates the audit or the level RUNNING_FEES is checked to within one unit per lot until its next fill.  One that
    predates the audit or the level NEAREST_FEES may round its fee up.

    ``assets(instrument)`` returns an instrument's assets as they are after the batch that is being fed.
    """

    def __init__(self, assets: Callable[[int], InstrumentAssets | None]) -> None:
        #: The total of all spot balances, by asset.
        self.totals = Counter[int]()
        self._assets = assets
        self._level = 0
        self._balances = defaultdict[tuple[int, int], _Balance](_Balance)
        self._orders: dict[int, _Order] = {}
        self._names: dict[tuple[int, int], _Order] = {}
        self._last_prices: dict[int, int] = {}
        #: The id of the last trade that was settled, and the fee of its first side, which is the taker.
        self._last_fee = (0, 0)
        self.redemptions = RedemptionAudit(self.totals, lambda account, asset: self._balances[account, asset].total)

    def begin_with(
        self,
        balances: Iterable[BalanceRow],
        orders: Iterable[OpenOrder],
        level: int,
        unfinished: Iterable[Redemption] = (),
    ) -> None:
        """Start from a snapshot's state at a feature level, and check its holds.  Call this before :meth:`feed`."""
        self.redemptions.begin_with(unfinished)
        balances, self._level = [*balances], level
        for account, asset, free, locked, reserved in balances:
            self._balances[account, asset] = _Balance(free + locked, reserved)
            self.totals[asset] += free + locked
        for each in orders:
            if assets := self._assets(each.instrument):
                # A trailing buy holds funds at its first stop price.  The present one is no bound on that price: it
                # falls as the stop trails, but may have risen when a loss activated the stop.
                has_trailed = each.trail and not each.activation_price
                price = each.price or (1 if has_trailed else each.stop_price)
                is_priced = bool(each.price or (price and not each.trail))
                order = self._order(each, assets, price, is_priced=is_priced, may_hold_per_lot=True, may_round_up=True)
                self._add(order, self._orders.get(each.partner))
        self.compare(balances)

    def feed(self, reports: Iterable[FullReport], level: int) -> int:
        """Check the reports of the next batch, executed at ``level``; returns the number of their movements."""
        made, count, self._level = Counter[int](), 0, level
        for report in reports:
            if not report.sequence:
                continue
            for row in movements(report):
                balance = self._balances[row.account, row.asset]
                balance.total += row.amount
                balance.reserved += row.reserved
                (self.totals if row.kind in _FROM_OUTSIDE else made)[row.asset] += row.amount
                count += 1
                if row.kind == MovementKind.REDEMPTION and (fault := self.redemptions.add(row)):
                    raise ImbalanceError(f"report {report.sequence} of account {report.account}: {fault}")
            try:
                self._check_report(report)
            except ImbalanceError as error:
                raise ImbalanceError(f"report {report.sequence} of account {report.account}: {error}") from None
        for asset, amount in made.items():
            if amount:
                raise ImbalanceError(f"asset {asset}: the movements between accounts add up to {amount}, not to 0")
        if fault := self.redemptions.end_batch():
            raise ImbalanceError(fault)
        return count

    def compare(self, balances: Iterable[BalanceRow]) -> None:
        """Compare the exchange's balances after the last batch with the audit's own, to catch unreported changes."""
        found = dict.fromkeys(self._balances, (0, 0, 0)) | {row[:2]: row[2:] for row in balances}
        for (account, asset), (free, locked, reserved) in found.items():
            self._check_balance(account, asset, free, locked)
            if reserved != (own := self._balances[account, asset].reserved):
                raise ImbalanceError(
                    f"asset {asset}: account {account} has {reserved} reserved, and its withdrawals add up to {own}"
                )

    def _check_report(self, report: FullReport) -> None:
        if assets := self._assets_of(report):
            if not report.balance or report.balance.asset != _paid_with(report.side, assets):
                raise ImbalanceError("it lacks the balance that its order pays with")
            if report.exec_type == ExecType.TRADE:
                _check_settlement(report, report.settlement, assets)
                self._check_rebate(report)
            self._follow(report, assets)
        if report.exec_type == ExecType.TRADE:
            self._last_prices[report.instrument] = report.last_px
        if own := report.balance:
            # A buy stop without a limit releases its hold when it triggers.  An auction may place a new hold later, but
            # at this report the hold is known to be 0.
            triggered = self._orders.get(report.order_id) if report.exec_type == ExecType.TRIGGERED else None
            priced = int(triggered is not None and not triggered.is_priced)
            self._check_balance(report.account, own.asset, own.free, own.locked, priced)
        if other := report.settlement:
            self._check_balance(report.account, other.received_asset, other.free, other.locked)

    def _check_rebate(self, fill: FullReport) -> None:
        fee = fill.settlement.fee if fill.settlement else 0
        trade_id, other_fee = self._last_fee
        collected = other_fee if trade_id == fill.trade_id else 0
        if -fee > collected and self._level >= levels.NEAREST_FEES:
            raise ImbalanceError(f"its rebate of {-fee} is more than the fee of {collected} that its trade collects")
        self._last_fee = fill.trade_id, fee

    def _assets_of(self, report: FullReport) -> InstrumentAssets | None:
        """The assets of a report's order, or None if the report does not affect a hold.

        A known order keeps the assets that it was entered with: it may expire just before the same batch changes the
        instrument's assets or fee settings.
        """
        if not report.order_id or report.exec_type == ExecType.TRADE_CANCEL:
            return None
        if order := self._orders.get(report.order_id):
            return order.assets
        return self._assets(report.instrument) if report.balance or report.exec_type == ExecType.NEW else None

    def _check_balance(self, account: int, asset: int, free: int, locked: int, priced: int = 0) -> None:
        """Check one balance.  ``priced`` is the number of unpriced orders whose holds are exact for this check."""
        own = self._balances[account, asset]
        most = own.held + own.leeway + own.reserved
        if min(free, locked, own.total, own.reserved) < 0:
            fault = f"nothing may be below 0; its movements leave {own.total}, with {own.reserved} reserved"
        elif free + locked != own.total:
            fault = f"its movements add up to {own.total}"
        elif locked < own.held + own.reserved or (locked > most and own.unpriced == priced):
            fault = f"its orders hold {own.held} and its withdrawals {own.reserved}"
        else:
            return
        raise ImbalanceError(f"asset {asset}: account {account} has {free} free and {locked} locked, but {fault}")

    # --- holds -----------------------------------------------------------------------------

    def _follow(self, report: FullReport, assets: InstrumentAssets) -> None:
        """Update the tracked order and its hold to the state after the report."""
        before = self._orders.get(report.order_id)
        leg = before and before.oco_leg
        if report.exec_type == ExecType.NEW and report.attributes and report.attributes.oco_leg:
            leg = self._names.get((report.account, report.attributes.oco_leg))
        self._remove(before, leg)
        if report.ord_status in _OPEN:
            price, is_priced = self._hold_price(report)
            is_old = before is not None and before.may_hold_per_lot and report.exec_type != ExecType.TRADE
            rounds_up = before.may_round_up if before else self._level < levels.NEAREST_FEES
            order = self._order(
                report, assets, price, is_priced=is_priced, may_hold_per_lot=is_old, may_round_up=rounds_up
            )
            self._add(order, None)
            # Once this leg trades or triggers, the other leg holds nothing, although its cancel report comes later.
            if leg and report.exec_type not in (ExecType.TRADE, ExecType.TRIGGERED):
                self._add(leg, order)

    def _hold_price(self, report: FullReport) -> tuple[int, bool]:
        """A buy's hold price and True, or a lower bound and False if the report does not determine the price."""
        given = report.attributes
        if given and given.flags & AttributeFlag.BY_AMOUNT:
            return 0, True
        if report.price or not report.flags & WAITS or not given:
            return report.price, bool(report.price)
        if not given.trail:
            return given.stop_price, True
        mark = given.activation_price or self._last_prices.get(report.instrument, 0)
        if report.exec_type != ExecType.NEW or not mark:
            return 1, False
        distance = given.trail_distance
        if given.trail == Trail.PERCENT:
            distance = _rounded_up(mark * distance, _WHOLE_PRICE)
        return mark + distance, True

    def _order(
        self,
        each: FullReport | OpenOrder,
        assets: InstrumentAssets,
        price: int,
        *,
        is_priced: bool,
        may_hold_per_lot: bool,
        may_round_up: bool,
    ) -> _Order:
        lots, per_lot = each.leaves_qty, price * assets.quote_per_amount
        rate = 0 if assets.is_fee_received else assets.max_fee
        if each.side == Side.SELL:
            per_lot, rate, is_priced = assets.base_per_lot, 0, True
        least = most = lots * _rounded_up(per_lot * rate, WHOLE_RATE)
        if self._level < levels.RUNNING_FEES:
            may_hold_per_lot = True
        else:
            least, whole_most = self._held_fee(lots * per_lot * rate, each.cum_qty, may_round_up=may_round_up)
            if not may_hold_per_lot:
                most = whole_most
        name, balance = (each.account, each.cl_ord_id), self._balances[each.account, _paid_with(each.side, assets)]
        hold = lots * per_lot + least
        return _Order(
            each.order_id, name, assets, balance, hold, most - least, is_priced, may_hold_per_lot, may_round_up
        )

    def _held_fee(self, millionths: int, filled: int, *, may_round_up: bool) -> tuple[int, int]:
        """The least and the most that a buy holds for an exact fee that is rounded as a whole."""
        above = _rounded_up(millionths, WHOLE_RATE)
        if filled:
            return max(above - 1, 0), above
        if self._level < levels.NEAREST_FEES:
            return above, above
        nearest = (millionths + WHOLE_RATE // 2) // WHOLE_RATE
        return nearest, above if may_round_up else nearest

    def _add(self, order: _Order, leg: _Order | None) -> None:
        """Track an order.  Its OCO ``leg`` is already counted, and the pair holds only the larger of the two holds."""
        self._orders[order.order_id] = self._names[order.name] = order
        order.oco_leg = leg
        if leg:
            leg.oco_leg = order
        order.balance.held += max(order.hold - leg.hold, 0) if leg else order.hold
        order.balance.unpriced += not order.is_priced
        order.balance.leeway += order.leeway

    def _remove(self, *legs: _Order | None) -> None:
        """Stop tracking an order, or both legs of an OCO pair."""
        if orders := [order for order in legs if order]:
            orders[0].balance.held -= max(order.hold for order in orders)
        for order in orders:
            del self._orders[order.order_id], self._names[order.name]
            order.balance.unpriced -= not order.is_priced
            order.balance.leeway -= order.leeway


def _paid_with(side: int, assets: InstrumentAssets) -> int:
    return assets.quote if side == Side.BUY else assets.base


def _check_settlement(fill: FullReport, settled: SettlementPart | None, assets: InstrumentAssets) -> None:
    base, quote = fill.last_qty * assets.base_per_lot, fill.last_qty * fill.last_px * assets.quote_per_amount
    due = (quote, base, assets.base) if fill.side == Side.BUY else (base, quote, assets.quote)
    if not settled or (settled.paid, settled.received, settled.received_asset) != due:
        raise ImbalanceError(f"the fill has to pay {due[0]} and receive {due[1]} of asset {due[2]}, but has {settled}")


def _rounded_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
