"""The results of queries to an exchange; prices are in ticks, quantities in lots."""

import msgspec

from matchengine.exchange.types import WHOLE_RATE, TimeInForce

#: A price level: (price, quantity, number of orders).  The quantity is a sum and may exceed 2^63 - 1.
type Level = tuple[int, int, int]


class OpenOrder(msgspec.Struct, frozen=True, gc=False):
    """An open order; ``side`` is a :class:`~matchengine.exchange.types.Side`.

    ``stop_price`` is 0 unless the order is an untriggered stop, and ``price`` is 0 for a market or stop market order.
    For a floating peg, ``peg`` is its :class:`~.types.Peg`, and ``price`` is the order's own limit, or 0.

    A DAY order's ``expire_time`` is the end of the trading day, if that is known.  ``trail`` is the distance of a
    trailing stop: ticks if positive, hundredths of a percent if negative.  ``activation_price`` is 0 once the stop has
    started to trail.  ``self_trade`` is the self-trade prevention of an untriggered stop or a hidden order, and 0 for a
    displayed order.  ``partner`` is the order id of the other OCO leg.
    """

    order_id: int
    account: int
    cl_ord_id: int
    instrument: int
    side: int
    price: int
    leaves_qty: int
    cum_qty: int
    stop_price: int = 0
    peg: int = 0
    peg_offset: int = 0
    time_in_force: int = TimeInForce.GTC
    expire_time: int = 0
    display: int = 0
    trail: int = 0
    self_trade: int = 0
    partner: int = 0
    is_take_profit: bool = False
    activation_price: int = 0


class AuctionResult(msgspec.Struct, frozen=True, gc=False):
    """The indicative result of uncrossing the book now; all fields are 0 if no orders cross.

    ``surplus`` is the imbalance: the quantity on ``surplus_side`` that stays unmatched at the auction price.
    Quantities may exceed 2^63 - 1.
    """

    price: int
    quantity: int
    surplus: int
    surplus_side: int


class DaySummary(msgspec.Struct, frozen=True, gc=False):
    """The open, high and low prices and the volume of the current trading day.

    All are 0 without a trade.  From level 7 on, an instrument with a closing time or a calendar keeps those of its last
    trading day while it is closed.
    """

    open: int
    high: int
    low: int
    volume: int


class Position(msgspec.Struct, frozen=True, gc=False):
    """What an account has bought and sold in an instrument, the fees, and its limits there (0: none).

    Amounts are in ticks times lots, and sums may exceed 64 bits.  ``fees`` totals the fees of fills in an instrument
    without assets.  That total is rounded up, and ``fee_rounding`` says by how many millionths.  ``quote_fees`` totals
    the fees paid in the quote asset, less rebates, in that asset's smallest unit.
    """

    bought: int
    bought_amount: int
    sold: int
    sold_amount: int
    fees: int
    max_order_quantity: int
    max_order_amount: int
    max_position: int
    quote_fees: int = 0
    fee_rounding: int = 0
    #: Like ``quote_fees``, in the base asset.  Totalled only if ``has_base_fees``.  From the level PROFIT_TOTALS on, a
    #: fill sets that flag if ``bought`` and ``sold`` were both 0.
    base_fees: int = 0
    has_base_fees: bool = False
    #: The account's own fee rates as they were set, in millionths; None where the instrument's rate applies.
    maker_fee: int | None = None
    taker_fee: int | None = None

    @property
    def exact_fees(self) -> int:
        """``fees`` without its rounding, in millionths of a tick times a lot."""
        return self.fees * WHOLE_RATE - self.fee_rounding


class Asset(msgspec.Struct, frozen=True, gc=False):
    """An asset that accounts can hold, such as a currency; its smallest unit is 10^-decimals."""

    number: int
    symbol: str
    decimals: int


class Redemption(msgspec.Struct, frozen=True, gc=False):
    """The terms and the progress of an asset's redemption.

    ``price`` is for one whole unit of the asset, in whole units of the currency, and has 18 decimals.  The other
    amounts are in smallest units.  ``units`` belonged to accounts other than the payer, and ``units_left`` still do.
    So far, ``holders`` of these accounts have been ``paid`` that much together.  ``pot`` is kept for the others.
    """

    asset: int
    currency: int
    payer: int
    holders: int = 0
    is_finished: bool = False
    price: int = 0
    units: int = 0
    units_left: int = 0
    paid: int = 0
    pot: int = 0


class RedeemedProfit(msgspec.Struct, frozen=True, gc=False):
    """An account's positions in the redeemed markets that were priced in ``quote`` and paid in ``currency``.

    ``cash`` is its sales less purchases and fees, in the quote asset.  ``worth`` is what it has bought less sold, at
    the prices of the redemptions, in the currency.  Both are in smallest units.
    """

    quote: int
    currency: int
    cash: int
    worth: int


class Balance(msgspec.Struct, frozen=True, gc=False):
    """An account's balance of an asset, in its smallest unit; ``locked`` is held for open orders and withdrawals."""

    free: int
    locked: int


class InstrumentAssets(msgspec.Struct, frozen=True, gc=False):
    """The numbers of the assets in which an instrument's trades are settled, and how fees are paid.

    A lot is ``base_per_lot`` units of the base asset, and one tick times one lot is ``quote_per_amount`` units of the
    quote asset.  If ``is_fee_received``, each side pays its fee out of the asset that it receives.  Otherwise fees are
    paid in the quote asset, and a buy order's hold includes ``max_fee`` millionths of its notional to cover them.
    """

    base: int
    quote: int
    base_per_lot: int
    quote_per_amount: int
    is_fee_received: bool
    max_fee: int
    fee_account: int


class Quote(msgspec.Struct, frozen=True, gc=False):
    """The cost or proceeds of trading a quantity now: ``amount`` is in ticks times lots, and may exceed 2^63 - 1.

    ``sufficient`` says whether the displayed orders cover the whole quantity.
    """

    amount: int
    filled_quantity: int
    sufficient: bool
