"""The trades of an instrument as messages for one subscriber, packed or typed."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from matchengine.exchange.kernel.public_trades import pack_trades
from matchengine.exchange.layout import TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.feeds import FeedGap, next_steps
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.subscribers import UPDATES_PER_SLICE, FeedKind, Subscribers
from matchengine.venue.typed_records import add_trades, trade_rows

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.venue.journal.records import Step


async def next_trades(
    subscribers: Subscribers, instrument: Instrument, sequence: int, *, is_packed: bool
) -> AsyncIterator[pb.TradesResponse]:
    """Some of what has come behind a sequence, or that there is a gap; the last response has the new sequence."""
    share, number = subscribers.share, instrument.number
    last = subscribers.sequence_of((FeedKind.BOOK, number))
    description = wire_instrument(subscribers.engine, instrument)
    max_bytes = subscribers.read_bytes
    steps: list[Step] | FeedGap = await subscribers.read(share, next_steps, number, sequence, last, max_bytes)
    if isinstance(steps, FeedGap):
        yield pb.TradesResponse(sequence=steps.sequence, gap=True, complete_since=steps.complete_since)
        return
    with share.working():
        trades = b"".join([pack_trades(step.records, number, step.index, step.time) for step in steps])
    reached = steps[-1].sequence
    del steps
    size = TRADE.size * (max_bytes // TRADE.size if is_packed else UPDATES_PER_SLICE)
    for start in range(0, len(trades) or 1, size):
        await share.wait()
        with share.working():
            packed, more = trades[start : start + size], start + size < len(trades)
            response = pb.TradesResponse(sequence=sequence if more else reached, more=more)
            if not is_packed:
                add_trades(response, trade_rows(packed, instrument))
            elif packed:
                response.packed = packed
                response.instrument.CopyFrom(description)
        yield response
