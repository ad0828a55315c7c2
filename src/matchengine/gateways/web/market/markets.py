"""Instruments as the markets that clients of Binance know: two assets, a status, and filters."""

from decimal import Decimal
from typing import Final

import msgspec

from matchengine.v1 import exchange_pb2 as pb

#: Ends the symbol of a contract, which Binance's futures name without it.
PERPETUAL: Final = "-PERP"
#: The maximum of a filter without a rule.  Clients with fixed-point numbers drop a market that has more, such as
#: nautilus_trader from 9.2e9 on in its builds with 64 bits.
MAX_WITHOUT_RULE: Final = Decimal(9 * 10**9)
_SEPARATORS: Final = "-/_:"
#: Clients know fewer phases.  Those in which orders are collected are a ``BREAK``.
_STATUSES: Final = {pb.PHASE_CONTINUOUS: "TRADING", pb.PHASE_CLOSED: "END_OF_DAY", pb.PHASE_HALTED: "HALT"}
STATUS_NAMES: Final = {name: name for name in ("BREAK", *_STATUSES.values())}


class ListedMarket(msgspec.Struct, frozen=True):
    """An instrument with its present ``status``, and its two assets."""

    symbol: str
    status: pb.InstrumentStatusResponse
    base: str
    quote: str
    base_decimals: int
    quote_decimals: int


def market_of(status: pb.InstrumentStatusResponse, quote: str) -> ListedMarket:
    """The market of an instrument.  One without assets is priced in ``quote``, unless its symbol names another."""
    listed = status.instrument
    symbol = status.instrument.symbol
    assets = status.instrument.assets
    if listed.HasField("assets"):
        return ListedMarket(symbol, status, assets.base, assets.quote, assets.base_decimals, assets.quote_decimals)
    return ListedMarket(
        symbol, status, *assets_of(symbol, quote), decimals(listed.lot_size), decimals(listed.tick_size)
    )


def assets_of(symbol: str, quote: str) -> tuple[str, str]:
    """``BTC-EUR`` has both assets; ``BTCUSD`` and ``ACME`` are priced in ``quote``."""
    for separator in _SEPARATORS:
        base, found, rest = symbol.partition(separator)
        if found and base and rest:
            return base, rest
    return symbol.removesuffix(quote) or symbol, quote


def is_spot(instrument: pb.Instrument) -> bool:
    """Whether an instrument belongs to the spot market."""
    return not instrument.contract_asset


def is_perpetual(instrument: pb.Instrument) -> bool:
    """Whether an instrument belongs to Binance's futures."""
    return bool(instrument.contract_asset) and instrument.symbol.endswith(PERPETUAL)


def futures_name(symbol: str) -> str:
    """The symbol that a contract has in Binance's futures."""
    return symbol.removesuffix(PERPETUAL)


def status_of(rules: pb.InstrumentRules) -> str:
    """Binance's word for the phase."""
    return _STATUSES.get(rules.phase, "BREAK")


def decimals(step: str) -> int:
    """The number of decimals of a tick size or a lot size."""
    return len(step.partition(".")[2])
