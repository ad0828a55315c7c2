"""The instruments of the exchange at one moment, as a product sees them."""

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import NamedTuple

from matchengine.gateways.web.market.markets import ListedMarket, futures_name, is_perpetual, market_of
from matchengine.gateways.web.market.stand_ins import stand_ins_among
from matchengine.v1 import exchange_pb2 as pb


class ProductRules(NamedTuple):
    """Which instruments are a product's markets, and which are in its lists of public data.

    ``suffix`` is the end of each symbol, which the product's clients leave out.
    """

    suffix: str
    is_own: Callable[[pb.Instrument], bool]
    quoted_among: Callable[[Sequence[pb.Instrument]], dict[str, str]]


class Listing:
    """Never changes.  ``digest`` is the ``listing`` of the nodes' response, or empty if it is not known."""

    def __init__(
        self, product: ProductRules, quote: str, instruments: Sequence[pb.Instrument] = (), digest: bytes = b""
    ) -> None:
        self.instruments = instruments
        self.digest = digest
        self._suffix = product.suffix
        self._quote = quote
        own = [*filter(product.is_own, instruments)]
        listed = [each for each in instruments if not each.delisted]
        #: The product's markets, by symbol.
        self.markets = {each.symbol: each for each in own if not each.delisted}
        self.symbols = [*self.markets]
        #: These and some delisted ones.
        self.known = {each.symbol for each in own}
        #: The symbols of the instruments of other products.
        self.hidden = {each.symbol for each in listed if not product.is_own(each)}
        #: Those of them that stand in for a market of this product, by that market's name.
        self.stand_ins = {name: symbol for name, symbol in stand_ins_among(listed).items() if symbol in self.hidden}
        #: The symbols in a list of the public data of all markets.
        self.quoted = [*product.quoted_among(listed)]
        #: The contracts that Binance's futures have, by symbol.
        self.perpetuals = {each.symbol: each for each in listed if is_perpetual(each)}

    def name_of(self, symbol: str) -> str:
        """What the product's clients call a market, or a stand-in."""
        return futures_name(symbol) if symbol in self.hidden else symbol.removesuffix(self._suffix)

    def find_any_case(self, symbol: str) -> str:
        """The symbol of a market, which a client may have written in another case; empty if there is none."""
        # Two symbols may differ in nothing else.
        return symbol if symbol in self.markets else self._by_lower_case.get(symbol.lower(), "")

    def stand_in_any_case(self, name: str) -> str:
        """The same for the symbol of a stand-in, by the name of its pair."""
        return self.stand_ins.get(name) or self._stand_ins_by_lower_case.get(name.lower(), "")

    @cached_property
    def _by_lower_case(self) -> dict[str, str]:
        return {symbol.lower(): symbol for symbol in reversed(self.markets)}

    @cached_property
    def _stand_ins_by_lower_case(self) -> dict[str, str]:
        return {name.lower(): symbol for name, symbol in reversed(self.stand_ins.items())}

    @cached_property
    def pairs(self) -> dict[str, ListedMarket]:
        """The two assets of each market, by symbol.  Their statuses have only the instruments."""
        statuses = (pb.InstrumentStatusResponse(instrument=each) for each in self.markets.values())
        return {status.instrument.symbol: market_of(status, self._quote) for status in statuses}

    @cached_property
    def traded_assets(self) -> dict[str, int]:
        """The place of each asset that a market names, in the order of the markets."""
        names = dict.fromkeys(name for each in self.pairs.values() for name in (each.base, each.quote))
        return {name: place for place, name in enumerate(names)}
