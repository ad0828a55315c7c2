"""The tick table of an instrument: the one place in which clients read ``price_steps`` and ``price_digits``."""

from matchengine.exchange.decimals import parse_price
from matchengine.exchange.types import MAX_INT64
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import instrument_of


class TickTable:
    """The prices that orders may have in an instrument with this status.  All numbers are ticks."""

    def __init__(self, status: pb.InstrumentStatusResponse) -> None:
        #: From which price on each step holds, in ascending order from 0.
        self.ranges = [(0, 1)]
        rules = status.rules
        # As at the exchange, the digits count only without steps.
        if rules.price_steps:
            instrument = instrument_of(status.instrument)
            for entry in rules.price_steps.split():
                start, step = (parse_price(instrument, text)[0] for text in entry.split(":"))
                self.ranges.append((start, step))
        elif rules.price_digits:
            for zeros in range(1, len(str(MAX_INT64))):
                self.ranges.append((10 ** (rules.price_digits + zeros - 1), 10**zeros))

    def step(self, price: int) -> int:
        """The distance between the allowed prices around ``price``."""
        return next((step for start, step in reversed(self.ranges) if start <= price), 1)

    def steps_between(self, low: int, high: int) -> list[int]:
        """All steps that hold somewhere from ``low`` to ``high``."""
        return [self.step(low), *(step for start, step in self.ranges if low < start <= high)]
