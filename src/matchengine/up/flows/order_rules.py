"""The prices and quantities that an instrument's rules allow, in ticks and lots."""

from collections.abc import Callable
from decimal import Decimal
from typing import Final

from matchengine.exchange import decimals
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import MAX_INT64, Reason
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import decimal_text
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.tick_table import TickTable

#: A quantity above the maximum of an order is divided into at most this many orders.
MAX_PARTS: Final = 1000


class OrderRules:
    """Those of an instrument with this status.  A band that the instrument lacks is 0."""

    def __init__(self, status: pb.InstrumentStatusResponse) -> None:
        rules = status.rules
        self.instrument = instrument_of(status.instrument)
        self.band, self.static_band = self.ticks(rules.band), self.ticks(rules.static_band)
        self.reference_price = self.ticks(rules.reference_price)
        #: The longest move of one trade.  Only half the band, because a triggered order can take the last price back.
        self.band_step = self.band // 2 or 1
        #: The notional of one lot at one tick, in the quote asset.
        self.unit = Decimal(status.instrument.tick_size) * Decimal(status.instrument.lot_size)
        self._prices = range(self.ticks(rules.low_price) or 1, (self.ticks(rules.high_price) or MAX_INT64) + 1)
        self._step = TickTable(status).step
        self.min_quantity = self.lots(rules.min_quantity) or 1
        self._max_lots = self.lots(rules.max_quantity) or MAX_INT64
        self._min_amount, _ = decimals.parse_amount(self.instrument, rules.min_amount)
        self._max_amount, _ = decimals.parse_amount(self.instrument, rules.max_amount)

    # --- texts of the exchange -------------------------------------------------------------

    def ticks(self, price: str) -> int:
        """0 for a price that is missing."""
        return decimals.parse_price(self.instrument, price)[0]

    def lots(self, quantity: str) -> int:
        """0 for a quantity that is missing."""
        return decimals.parse_quantity(self.instrument, quantity)[0]

    def price_text(self, ticks: int) -> str:
        """A decimal string."""
        return decimals.format_price(self.instrument, ticks)

    def quantity_text(self, lots: int) -> str:
        """A decimal string."""
        return decimals.format_quantity(self.instrument, lots)

    # --- texts of users --------------------------------------------------------------------

    def parse_price(self, field: str, text: str) -> int:
        """Ticks; ValueError unless an order can have this price."""
        price = self._parse(field, text, decimals.parse_price, f"the tick size {self.price_text(1)}")
        if price % (step := self._step(price)):
            raise ValueError(f"{field}: {text} is not a multiple of {self.price_text(step)}, the tick size there")
        if price < self._prices[0]:
            raise ValueError(f"{field}: {text} is below the instrument's low_price {self.price_text(self._prices[0])}")
        if price > self._prices[-1]:
            raise ValueError(
                f"{field}: {text} is above the instrument's high_price {self.price_text(self._prices[-1])}"
            )
        return price

    def parse_quantity(self, field: str, text: str) -> int:
        """Lots; ValueError unless it is a multiple of the lot size."""
        return self._parse(field, text, decimals.parse_quantity, f"the lot size {self.quantity_text(1)}")

    def check_size(self, field: str, lots: int, price: int, *, is_market: bool = False) -> None:
        """Raise ValueError unless orders at this price can have this many lots together."""
        least = self.min_quantity if is_market else self.min_lots(price)
        most = MAX_PARTS * self.max_lots(price)
        if not least <= lots <= most:
            rule = f"less than {self.quantity_text(least)}, the smallest order that the instrument allows"
            if lots > most:
                rule = f"more than {self.quantity_text(most)}, which is {MAX_PARTS} of the instrument's largest orders"
            raise ValueError(f"{field}: {self.quantity_text(lots)} is {rule} at {self.price_text(price)}")

    def _parse(self, field: str, text: str, parse: Callable[[Instrument, str], tuple[int, Reason]], step: str) -> int:
        text = decimal_text(field, text)
        number, reason = parse(self.instrument, text)
        if not number:
            rules = {
                "MALFORMED": "is not a decimal number such as 1000 or 0.5",
                "ZERO": "is not above 0",
                "NEGATIVE": "is not above 0",
                "OVERFLOW": f"is too large for {step}",
            }
            rule = rules.get(reason.name.partition("_")[2], f"is not a multiple of {step}")
            raise ValueError(f"{field}: {text[:40]!r} {rule}")
        return number

    # --- what is allowed -------------------------------------------------------------------

    def allows(self, price: int) -> bool:
        """Whether a price is within the limits."""
        return price in self._prices

    def clamped(self, price: int) -> int:
        """The nearest price within the limits."""
        return min(max(price, self._prices[0]), self._prices[-1])

    def is_in_static_band(self, price: int) -> bool:
        """Whether a trade at this price keeps to the static band, if there is one."""
        has_static_band = self.static_band and self.reference_price
        return not has_static_band or abs(price - self.reference_price) <= self.static_band

    def rounded(self, price: int, direction: int) -> int:
        """The nearest price on the tick table, downwards for a ``direction`` of -1 and upwards for 1."""
        return price + direction * (-direction * price % self._step(price))

    def next_price(self, price: int, direction: int) -> int:
        """The neighbour of a price on the tick table."""
        return self.rounded(price + direction, direction)

    def min_lots(self, price: int) -> int:
        """The smallest order at this price."""
        return max(self.min_quantity, -(-self._min_amount // price))

    def max_lots(self, price: int) -> int:
        """The largest order that is valued at this price."""
        return max(1, min(self._max_lots, self._max_amount // price)) if self._max_amount else self._max_lots
