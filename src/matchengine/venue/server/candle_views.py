"""Candles as clients read them."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from matchengine.exchange.decimals import format_units
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal.trade_queries import TickCandle

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument


def wire_candle(parts: list[TickCandle], instruments: dict[int, Instrument]) -> pb.Candle:
    """The candle of an interval, from those of the instruments that the symbol had in it, in their order."""
    prices = max(instruments[part.instrument].price_decimals for part in parts)
    quantities = max(instruments[part.instrument].quantity_decimals for part in parts)

    def in_common_units() -> Iterator[TickCandle]:
        for part in parts:
            instrument = instruments[part.instrument]
            tick = instrument.tick_size * 10 ** (prices - instrument.price_decimals)
            lot = instrument.lot_size * 10 ** (quantities - instrument.quantity_decimals)
            yield TickCandle(
                part.instrument, part.time, part.open * tick, part.high * tick, part.low * tick, part.close * tick,
                part.trades, part.first_trade_id, part.last_trade_id, part.volume * lot, part.notional * tick * lot,
                part.taker_buy_volume * lot, part.taker_buy_notional * tick * lot,
            )  # fmt: skip

    whole, *later = in_common_units()
    for part in later:
        whole.add(part)
    return pb.Candle(
        time=whole.time,
        open=format_units(whole.open, prices),
        high=format_units(whole.high, prices),
        low=format_units(whole.low, prices),
        close=format_units(whole.close, prices),
        volume=format_units(whole.volume, quantities),
        notional=format_units(whole.notional, prices + quantities),
        trades=whole.trades,
        first_trade_id=whole.first_trade_id,
        last_trade_id=whole.last_trade_id,
        taker_buy_volume=format_units(whole.taker_buy_volume, quantities),
        taker_buy_notional=format_units(whole.taker_buy_notional, prices + quantities),
    )
