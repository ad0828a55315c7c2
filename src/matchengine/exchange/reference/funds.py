"""Reserve and settle, in instruments with assets: balances, holds, and the payment of fills.

An account must be able to pay for every fill of its resting orders, so an order locks the funds that it may need.  That
amount is its hold.

Rules of this file.  The locked balance equals the holds of open orders plus the funds reserved for withdrawals.  A hold
covers its order however the order is split into fills, so no balance goes negative.  From the level RUNNING_FEES on, an
order's total fee is its exact fee rounded once, not once per fill, unless a rebate is capped or the order had fills
below that level.  All arithmetic rounds up.  An order that starts with just under half a unit prepaid, as from the
level NEAREST_FEES on, therefore pays the nearest unit.
"""

from collections import defaultdict
from collections.abc import Iterator

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.full_reports import BalancePart, Liquidity, SettlementPart
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.reference.orders import BUY, Order, opposite
from matchengine.exchange.reference.rules import Rules
from matchengine.exchange.snapshot import PER_LOT, TO_NEAREST
from matchengine.exchange.types import WHOLE_RATE, Rule


class Holding(msgspec.Struct, gc=False):
    """An account's balance in one asset; ``reserved`` is the part of ``locked`` that is set aside for withdrawals."""

    free: int = 0
    locked: int = 0
    reserved: int = 0


class Shortfall(msgspec.Struct, gc=False):
    """The amount that an order needs of the asset it pays with, and the amount that its account has available."""

    needed: int = 0
    available: int = 0


class Funds:
    """The ``balances`` of all accounts, by account and asset."""

    def __init__(self) -> None:
        self.balances: dict[int, dict[int, Holding]] = defaultdict(lambda: defaultdict(Holding))

    def all_holdings(self) -> Iterator[tuple[tuple[int, int], Holding]]:
        """All balances, each preceded by its (account, asset) key."""
        for account, holdings in self.balances.items():
            for asset, holding in holdings.items():
                yield (account, asset), holding

    def held_assets(self, account: int) -> list[int]:
        """The assets in which an account has a nonzero balance."""
        return [asset for asset, holding in self.balances.get(account, {}).items() if holding.free or holding.locked]

    def holders(self, asset: int) -> list[int]:
        """The accounts with a nonzero balance in an asset, or with 0 in any."""
        if not asset:
            return [account for account in self.balances if self.held_assets(account)]
        held = ((account, holdings.get(asset)) for account, holdings in self.balances.items())
        return [account for account, holding in held if holding and (holding.free or holding.locked)]

    def balance(self, account: int, asset: int) -> BalancePart:
        """An account's current free and locked balance in an asset."""
        found = self.balances.get(account, {}).get(asset) or Holding()
        return BalancePart(asset=asset, free=found.free, locked=found.locked)

    def spendable(self, assets: InstrumentAssets, order: Order) -> int:
        """The account's free balance in the asset that the order pays with."""
        return self.balance(order.account, paid_asset(assets, order.side)).free

    def post(self, account: int, asset: int, free_change: int, reserved_change: int = 0) -> None:
        """Change the free balance and the withdrawal reserve; the holds of orders are not affected."""
        balance = self.balances[account][asset]
        balance.free += free_change
        balance.locked += reserved_change
        balance.reserved += reserved_change

    # --- reserve ---------------------------------------------------------------------------

    def hold(self, assets: InstrumentAssets, order: Order, leg: Order | None) -> int:
        """Adjust an order's hold to its current need; returns the change in the locked balance.

        Only one leg of an OCO pair can trade, so the pair holds the larger of the two needs, recorded on ``order``.
        """
        needed = own_hold(assets, order)
        before = order.held
        if leg:
            needed = max(needed, own_hold(assets, leg))
            before += leg.held
            leg.held = 0
        order.held = needed
        balance = self.balances[order.account][paid_asset(assets, order.side)]
        balance.free -= needed - before
        balance.locked += needed - before
        return needed - before

    # --- settle ----------------------------------------------------------------------------

    def settle(self, assets: InstrumentAssets, order: Order, price: int, quantity: int, fee: int) -> SettlementPart:
        """Debit and credit an order's account for a fill.  The caller has already reduced the order's hold."""
        base = quantity * assets.base_per_lot
        quote = price * quantity * assets.quote_per_amount
        if order.side == BUY:
            paid = quote
            received = base
        else:
            paid = base
            received = quote
        received_asset = paid_asset(assets, opposite(order.side))
        fee_asset = received_asset if assets.is_fee_received else assets.quote
        self.post(order.account, paid_asset(assets, order.side), -paid)
        self.post(order.account, received_asset, received)
        self.post(order.account, fee_asset, -fee)
        after = self.balance(order.account, received_asset)
        return SettlementPart(
            paid=paid,
            received=received,
            fee=fee,
            fee_asset=fee_asset,
            received_asset=received_asset,
            free=after.free,
            locked=after.locked,
        )


def paid_asset(assets: InstrumentAssets, side: int) -> int:
    """The asset that the orders of a side pay with."""
    return assets.quote if side == BUY else assets.base


def own_hold(assets: InstrumentAssets, order: Order) -> int:
    """The hold that an order needs, ignoring its OCO leg.

    A market buy or a buy by amount holds funds only while it has a ``hold_price``.
    """
    if order.oco_cancel_pending:
        return 0
    if order.side != BUY:
        return order.leaves * assets.base_per_lot
    price = order.hold_price if order.pays_as_it_goes else order.price
    if order.fee_rounding == PER_LOT:
        return order.leaves * cost(assets, assets.max_fee, price)
    return cost(assets, assets.max_fee, price * order.leaves, order.fee_rounding)


def fee_of(amount: int, rate: int, prepaid: int = 0) -> int:
    """The fee on ``amount``, rounded up, which makes a rebate smaller.

    ``rate`` is in millionths.  ``prepaid``, in millionths of a unit, is deducted before the rounding.
    """
    return -((prepaid - amount * rate) // WHOLE_RATE)


def first_rounding(level: int) -> int:
    """The fee rounding of a new order."""
    if level >= levels.NEAREST_FEES:
        return TO_NEAREST
    return 0 if level >= levels.RUNNING_FEES else PER_LOT


def running_fee(assets: InstrumentAssets, order: Order, price: int, quantity: int, rate: int, max_rebate: int) -> int:
    """The fee of an order's next fill.  The amount added by rounding up is credited to the order's next fee."""
    amount = _charged(assets, order.side, price, quantity)
    prepaid = max(order.fee_rounding, 0)
    fee = max(fee_of(amount, rate, prepaid), -max_rebate)
    order.fee_rounding = min(prepaid + fee * WHOLE_RATE - amount * rate, WHOLE_RATE - 1)
    return fee


def fill_fee(assets: InstrumentAssets, rules: Rules, side: int, price: int, quantity: int, liquidity: int) -> int:
    """The fee of one side of a trade below the level RUNNING_FEES, where each fill is rounded separately."""
    amount = _charged(assets, side, price, quantity)
    taker_fee = fee_of(amount, rules[Rule.TAKER_FEE])
    if liquidity == Liquidity.TAKER:
        return taker_fee
    # A rebate comes out of the taker's fee, and an auction has no taker.
    max_rebate = 0 if liquidity == Liquidity.AUCTION else taker_fee
    return max(fee_of(amount, rules[Rule.MAKER_FEE]), -max_rebate)


def _charged(assets: InstrumentAssets, side: int, price: int, quantity: int) -> int:
    """The amount on which one side of a trade pays its fee."""
    if assets.is_fee_received and side == BUY:
        return quantity * assets.base_per_lot
    return quantity * price * assets.quote_per_amount


def cost(assets: InstrumentAssets, rate: int, notional: int, prepaid: int = 0) -> int:
    """What a buyer pays for a notional (ticks times lots), including the fee if that is paid in the quote asset."""
    amount = notional * assets.quote_per_amount
    if assets.is_fee_received:
        return amount
    return amount + fee_of(amount, rate, prepaid)


def affordable(assets: InstrumentAssets, rate: int, amount: int, prepaid: int = 0) -> int:
    """The largest notional (ticks times lots) whose :func:`cost` is covered by ``amount``."""
    if assets.is_fee_received:
        return amount // assets.quote_per_amount
    before_fee = (amount * WHOLE_RATE + prepaid) // (WHOLE_RATE + rate)
    return before_fee // assets.quote_per_amount
