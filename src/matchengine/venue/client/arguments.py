"""The keyword arguments of the exchange's client: terms of orders, rules of instruments and limits of accounts."""

from __future__ import annotations

from typing import TypedDict

from matchengine.v1 import exchange_pb2 as pb


class OrderTerms(TypedDict, total=False):
    """What an order may have beyond price and quantity, as in ``NewOrder`` of the protocol."""

    stop_price: str
    #: A stop price that follows the last trade at a distance: "0.25" or "1.5%".
    trail: str
    #: From which price the order gets its own; ``price`` is then the furthest one, or "".
    peg: pb.Peg
    #: What is added to that price, such as "-0.05".
    peg_offset: str
    #: Whether the price follows the book.
    floating: bool
    display_quantity: str
    min_quantity: str
    #: When the order ends, in nanoseconds since the epoch; its time in force is GTD then.
    expire_time: int
    post_only: bool
    self_trade: pb.SelfTrade
    #: The ``cl_ord_id`` of an open order: one of the two cancels the other.
    partner: int | str


class RuleArguments(TypedDict, total=False):
    """Rules of an instrument, as in ``InstrumentRules`` of the protocol."""

    phase: pb.Phase
    low_price: str
    high_price: str
    min_quantity: str
    max_quantity: str
    min_amount: str
    max_amount: str
    collar: str
    band: str
    #: A second band, around the reference price.  The price of each auction replaces that.
    static_band: str
    reference_price: str
    #: Whether what an order would trade beyond a band is cancelled, in the place of a volatility auction.
    cancel_beyond_band: bool
    #: In nanoseconds, like the times of day.
    auction_time: int
    #: Whether fills are booked in the accounts' positions, and the fees in millionths of the amount.
    positions: bool
    maker_fee: int
    taker_fee: int
    pro_rata: bool
    min_share: str
    #: Whether the order that has made the best price trades before the others get their shares.
    top_order: bool
    #: Steps grow with the price: it has at most so many digits, counted in ticks, before its zeros.
    price_digits: int
    #: Or by a table: "0:0.01 10:0.05" are steps of 0.01 for prices up to 10, and of 0.05 from there on.
    price_steps: str
    reprice_post_only: bool
    refresh_seed: int
    #: Whether answers have reports about the sender's own orders only.
    anonymous: bool
    continuous_at: int
    pre_open_at: int
    opening_auction_at: int
    closing_auction_at: int
    closed_at: int


class LimitArguments(TypedDict, total=False):
    """Limits of an account, as in ``AccountLimits`` of the protocol."""

    blocked: bool
    group: int
    max_orders: int
    max_rate: int
    #: The others hold for one instrument.
    max_order_quantity: str
    max_order_amount: str
    max_position: str
