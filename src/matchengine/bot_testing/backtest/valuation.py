"""The value of an account's holdings in one currency, as prices and holdings change."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Final

from matchengine.bot_testing.backtest.account_history import Cause, Change, Close, MarketTerms
from matchengine.bot_testing.embedded.records import Fill

#: Of the amounts in a report, as at Binance.
DECIMALS: Final = 8
_USUAL_CURRENCY: Final = "USDT"


class Valuation:
    """An account that begins with ``funds``.  An asset that no ``markets`` link to the currency counts as 0."""

    def __init__(self, markets: Sequence[MarketTerms], funds: Mapping[str, Decimal]) -> None:
        self.markets = {market.name: market for market in markets}
        self.currency = _currency_of(markets)
        self._links = _links_to(self.currency, markets)
        self._contracts = {name for market in markets if market.is_contract for name in (market.symbol, market.name)}
        self.prices = {market.name: market.first_price for market in markets}
        self.holdings = defaultdict(Decimal, funds)
        #: Fees and gains are valued at the time of their payment.
        self.fees = Decimal(0)
        self.gains = defaultdict[Cause, Decimal](Decimal)

    def apply(self, event: Close | Change | Fill) -> None:
        """Follow the next event.  A fill only adds to ``fees``, because its payments are changes."""
        if isinstance(event, Close):
            self.prices[event.market] = event.price
        elif isinstance(event, Change):
            self.holdings[event.asset] += event.amount
            self.gains[event.cause] += event.amount * self.rate(event.asset)
        elif market := self.markets.get(event.symbol):
            fee_in_quote = event.fee * event.price if event.fee_asset == market.base else event.fee
            self.fees += fee_in_quote * self.rate(market.quote)

    def rate(self, asset: str) -> Decimal:
        """The value of one unit."""
        if asset == self.currency:
            return Decimal(1)
        market = self._links.get(asset)
        if market is None:
            return Decimal(0)
        if asset == market.base:
            return self.rate(market.quote) * self.prices[market.name]
        return self.rate(market.base) / self.prices[market.name]

    def link(self, asset: str) -> MarketTerms | None:
        """The market that gives an asset its value; None for the currency, and for an asset without a value."""
        return self._links.get(asset)

    def is_contract(self, name: str) -> bool:
        """Whether a holding is a contract, by either of its names."""
        return name in self._contracts

    def is_dust(self, asset: str, quantity: Decimal) -> bool:
        """Whether a holding is too small to be sold."""
        market = self.link(asset)
        if market is None or self.is_contract(asset):
            return not quantity
        price = self.prices[market.name]
        base = quantity if asset == market.base else quantity / price
        return base < market.min_quantity or base * price < market.min_amount

    def value(self, holdings: Mapping[str, Decimal]) -> Decimal:
        """The value of any holdings at the present prices."""
        return sum((amount * self.rate(asset) for asset, amount in holdings.items()), Decimal(0))

    def equal_parts(self, budget: Decimal) -> dict[str, Decimal]:
        """What ``budget`` buys without fees, if it is split equally between the markets' base assets."""
        assets = sorted({market.base for market in self.markets.values() if self.rate(market.base)})
        return {asset: budget / len(assets) / self.rate(asset) for asset in assets} or {self.currency: budget}


def _currency_of(markets: Sequence[MarketTerms]) -> str:
    quotes = Counter(market.quote for market in markets)
    if not quotes or _USUAL_CURRENCY in quotes:
        return _USUAL_CURRENCY
    return quotes.most_common(1)[0][0]


def _links_to(currency: str, markets: Sequence[MarketTerms]) -> dict[str, MarketTerms]:
    """For each asset, the first market on its shortest way to the currency."""
    links = {}
    reached = [currency]
    for asset in reached:
        for market in markets:
            other = {market.quote: market.base, market.base: market.quote}.get(asset)
            if other is not None and other not in reached:
                links[other] = market
                reached.append(other)
    return links
