"""Contracts that stand in for their pairs in the spot market's public data.

Binance has a pair beside most contracts, and futures bots read their prices and candles there.

Rules of this file.  A stand-in is never traded as a pair.  It is found by its name wherever its pair is not listed, but
lists of all markets have it only at a venue without pairs: a spot bot may trade whatever it finds in them.
"""

from collections.abc import Sequence

from matchengine.gateways.web.market.markets import futures_name, is_perpetual, is_spot
from matchengine.v1 import exchange_pb2 as pb


def stand_ins_among(instruments: Sequence[pb.Instrument]) -> dict[str, str]:
    """The symbol of each contract that stands in for a pair, by the pair's name."""
    listed = [each for each in instruments if not each.delisted]
    pairs = {each.symbol for each in listed if is_spot(each)}
    contracts = {futures_name(each.symbol): each.symbol for each in listed if is_perpetual(each)}
    return {name: symbol for name, symbol in contracts.items() if name not in pairs}


def quoted_in_spot(instruments: Sequence[pb.Instrument]) -> dict[str, str]:
    """The markets in the spot market's lists: the name of each, by the symbol of its instrument."""
    pairs = {each.symbol: each.symbol for each in instruments if is_spot(each) and not each.delisted}
    return pairs or quoted_in_futures(instruments)


def quoted_in_futures(instruments: Sequence[pb.Instrument]) -> dict[str, str]:
    """The same for futures."""
    return {each.symbol: futures_name(each.symbol) for each in instruments if is_perpetual(each) and not each.delisted}
