"""Turns an account's fills into closed trades and open ones.

Rules of this file.  An order that reduces a position closes one trade, with the oldest entries first.  Every fee and
every funding belongs to a trade of the position that has caused it, so the profits of all trades add up to the result.
A spot position is one of an asset, whichever market has bought it, so an order in ETHBTC may close BTC and open ETH.
All values are in the currency of the report.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Final, Literal, NamedTuple

from matchengine.bot_testing.backtest.account_history import Change, Close
from matchengine.bot_testing.backtest.valuation import DECIMALS, Valuation
from matchengine.bot_testing.embedded.records import Fill, FuturesFill
from matchengine.gateways.web.server.numbers import ZERO
from matchengine.v1 import exchange_pb2 as pb

_ONE_WAY: Final = "BOTH"


class Trade(NamedTuple):
    """``closed`` is None while it is open, and ``exit_price`` is then the last price.

    Prices are averages.  ``fees`` include what a liquidation has cost, and ``funding`` is above 0 if it was received.
    """

    market: str
    asset: str
    side: Literal["long", "short"]
    quantity: Decimal
    opened: datetime
    closed: datetime | None
    entry_price: Decimal
    exit_price: Decimal
    fees: Decimal
    funding: Decimal
    profit: Decimal


class _Holding(NamedTuple):
    """An asset or a contract.  In hedge mode, a contract has two positions."""

    asset: str
    position_side: str = _ONE_WAY


@dataclass(slots=True)
class _Lot:
    """A quantity that was bought or sold for ``value``, before fees.  Both are above 0."""

    market: str
    time: datetime
    is_buy: bool
    quantity: Decimal
    value: Decimal
    fees: Decimal = ZERO
    funding: Decimal = ZERO
    #: Whether it is left from an earlier trade or from the start, and too small to be sold.
    is_dust: bool = False

    def split_off(self, quantity: Decimal) -> _Lot:
        """Take a part, with its share of each amount."""
        part = replace(self, quantity=quantity)
        if quantity < self.quantity:
            part.value = round(self.value * quantity / self.quantity, DECIMALS)
            part.fees = round(self.fees * quantity / self.quantity, DECIMALS)
            part.funding = round(self.funding * quantity / self.quantity, DECIMALS)
        self.quantity -= quantity
        self.value -= part.value
        self.fees -= part.fees
        self.funding -= part.funding
        return part


@dataclass(slots=True)
class _Parts:
    """The entries of one trade, and the exits that close them."""

    holding: _Holding
    entries: list[_Lot]
    exits: list[_Lot]


class Ledger:
    """Follows the account of ``valuation`` from ``began`` on.  What it has then counts as bought at that time."""

    def __init__(self, valuation: Valuation, began: datetime) -> None:
        self._valuation = valuation
        self._lots = defaultdict[_Holding, deque[_Lot]](deque)
        self._quantities = defaultdict[_Holding, Decimal](Decimal)
        #: By the holding and the order that closes it.
        self._closed: dict[tuple[_Holding, int], _Parts] = {}
        self._last_closed: dict[_Holding, _Parts] = {}
        #: A funding comes before the fills of its instant, even if one of them has opened the position that pays it.
        self._early_funding = defaultdict[_Holding, Decimal](Decimal)
        #: The value of each fill so far.
        self.turnover: list[Decimal] = []
        self._time_in_market = timedelta()
        for asset, amount in valuation.holdings.items():
            if amount and (market := valuation.link(asset)):
                lot = _Lot(market.name, began, True, amount, amount * valuation.rate(asset))
                lot.is_dust = valuation.is_dust(asset, amount)
                self._add(_Holding(asset), lot, 0)
        #: None while the account has no position.
        self._entered = began if self._has_position() else None

    # --- events ----------------------------------------------------------------------------

    def apply(self, event: Close | Change | Fill) -> None:
        """Follow the event that the valuation has just followed.  A liquidation's cost comes after its fill."""
        if isinstance(event, Fill):
            self._add_fill(event)
        elif isinstance(event, Change) and event.cause != "other" and event.contract:
            self._add_payment(event)

    def _add_fill(self, fill: Fill) -> None:
        """Open or close the positions in what the fill has exchanged."""
        market = self._valuation.markets.get(fill.symbol)
        if market is None:
            self.turnover.append(ZERO)
            return
        currency = self._valuation.currency
        rate = 1 / fill.price if market.base == currency else self._valuation.rate(market.quote)
        self.turnover.append(fill.quantity * fill.price * rate)
        if not rate:
            return
        base_fee = fill.fee if fill.fee_asset == market.base else ZERO
        quote_fee = fill.fee - base_fee
        bought = fill.quantity if fill.side == pb.SIDE_BUY else -fill.quantity
        fees = (base_fee * fill.price + quote_fee) * rate
        position_side = fill.position_side if isinstance(fill, FuturesFill) else _ONE_WAY
        legs = (
            (_Holding(market.base, position_side), bought - base_fee, fill.price * rate),
            (_Holding(market.quote), -bought * fill.price - quote_fee, rate),
        )
        for holding, change, price in legs:
            if holding.asset != currency:
                quantity = abs(change)
                lot = _Lot(market.name, fill.time, change > 0, quantity, quantity * price, fees)
                lot.funding = self._early_funding.pop(holding, ZERO)
                self._add(holding, lot, fill.order_id)
                fees = ZERO
        self._note_exposure(fill.time)

    def _add_payment(self, payment: Change) -> None:
        """Give a funding, or the cost of a liquidation, to the position that has caused it."""
        amount = payment.amount * self._valuation.rate(payment.asset)
        holding = _Holding(payment.contract, payment.position_side)
        if payment.cause == "liquidation":
            self._last_closed[holding].exits[-1].fees -= amount
        elif lots := self._lots.get(holding):
            shares = [round(amount * lot.quantity / abs(self._quantities[holding]), DECIMALS) for lot in lots]
            shares[-1] += amount - sum(shares)
            for lot, share in zip(lots, shares, strict=True):
                lot.funding += share
        else:
            self._early_funding[holding] += amount

    def _add(self, holding: _Holding, lot: _Lot, order_id: int) -> None:
        lots = self._lots[holding]
        self._quantities[holding] += lot.quantity if lot.is_buy else -lot.quantity
        while lot.quantity and lots and lots[0].is_buy != lot.is_buy:
            quantity = min(lot.quantity, lots[0].quantity)
            parts = self._closed.setdefault((holding, order_id), _Parts(holding, [], []))
            self._last_closed[holding] = parts
            parts.entries.append(lots[0].split_off(quantity))
            parts.exits.append(lot.split_off(quantity))
            if lots[0].quantity:
                lots[0].is_dust = self._valuation.is_dust(holding.asset, lots[0].quantity)
            else:
                lots.popleft()
        if lot.quantity:
            lots.append(lot)

    def _note_exposure(self, time: datetime) -> None:
        if self._entered is not None:
            self._time_in_market += time - self._entered
        self._entered = time if self._has_position() else None

    def _has_position(self) -> bool:
        held = ((holding.asset, abs(quantity)) for holding, quantity in self._quantities.items())
        return not all(self._valuation.is_dust(asset, quantity) for asset, quantity in held)

    # --- results ---------------------------------------------------------------------------

    def time_in_market(self, ended: datetime) -> timedelta:
        """For how long the account has had more than dust."""
        return self._time_in_market + (ended - self._entered if self._entered else timedelta())

    def closed_trades(self) -> list[Trade]:
        """In the order in which they were closed."""
        return sorted(map(self._trade_of, self._closed.values()), key=lambda trade: trade.closed or trade.opened)

    def open_trades(self) -> Iterator[Trade]:
        """One for each position, and for each market in which a part of it was opened."""
        for holding, lots in self._lots.items():
            for market in dict.fromkeys(lot.market for lot in lots):
                entries = [lot for lot in lots if lot.market == market]
                quantity = sum((lot.quantity for lot in entries), ZERO)
                last = replace(
                    entries[0], value=quantity * self._valuation.rate(holding.asset), fees=ZERO, funding=ZERO
                )
                yield self._trade_of(_Parts(holding, entries, [last]))._replace(closed=None)

    def _trade_of(self, parts: _Parts) -> Trade:
        entries = parts.entries
        exits = parts.exits
        is_long = entries[0].is_buy
        quantity = sum((lot.quantity for lot in entries), ZERO)
        entry_value = sum((lot.value for lot in entries), ZERO)
        exit_value = sum((lot.value for lot in exits), ZERO)
        fees = sum((lot.fees for lot in entries + exits), ZERO)
        funding = sum((lot.funding for lot in entries + exits), ZERO)
        gain = exit_value - entry_value if is_long else entry_value - exit_value
        is_contract = self._valuation.is_contract(parts.holding.asset)
        return Trade(
            market=exits[0].market,
            asset=exits[0].market if is_contract else parts.holding.asset,
            side="long" if is_long else "short",
            quantity=quantity,
            opened=next((lot for lot in entries if not lot.is_dust), entries[0]).time,
            closed=exits[-1].time,
            entry_price=_price(entry_value, quantity),
            exit_price=_price(exit_value, quantity),
            fees=round(fees, DECIMALS),
            funding=round(funding, DECIMALS),
            profit=round(gain - fees + funding, DECIMALS),
        )


def _price(value: Decimal, quantity: Decimal) -> Decimal:
    """With eight significant digits, which suit the cheapest coins too."""
    return Decimal(f"{value / quantity:.8g}")
