"""The rules of each instrument: its phase, its limits, and its day."""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i32_le, write_i64_le
from librt.vecs import append, vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.codes import (
    A_DAY,
    AMOUNT_OUT_OF_LIMITS,
    ANONYMOUS,
    AUCTION_END,
    AUCTION_TIME,
    BAND,
    CLOSED,
    CLOSED_AT,
    COLLAR,
    CONTINUOUS,
    CONTINUOUS_AT,
    DELISTED,
    DUE,
    HALTED,
    HIGH_PRICE,
    LOW_PRICE,
    MAX_AMOUNT,
    MAX_INT64,
    MAX_QUANTITY,
    MIN_AMOUNT,
    MIN_QUANTITY,
    PHASE,
    PRICE_DIGITS,
    PRICE_OFF_TICK,
    PRICE_OUT_OF_LIMITS,
    QUANTITY_OUT_OF_LIMITS,
    REFERENCE_PRICE,
    STATIC_BAND,
    TOP_BID,
    TOP_ORDER,
    VOLATILITY_AUCTION,
)
from matchengine.exchange.kernel.price_steps import PriceSteps, round_price, step_of_digits

#: How many numbers an instrument has room for.
RULES: Final = 40


@final
class InstrumentRules:
    """A number for each instrument and rule, 0 where none is set; and when the next phases begin."""

    def __init__(self, is_recorded: bool) -> None:
        #: The value of a rule is at RULES * instrument + rule.
        self.values: vec[i64] = vec[i64]([0] * RULES)
        #: How many values of each instrument are not 0.
        self.counts: vec[i32] = vec[i32]([0])
        #: Whether any rule was ever set.  Without rules, an order costs one comparison here.
        self.is_used: bool = False
        #: Whether any instrument was ever anonymous.
        self.hides_others: bool = False
        #: The next time at which the phase of an instrument changes by itself, and the first instrument for which that
        #: is so; or 0.
        self.next_due: i64 = 0
        self.first_due: i64 = 0
        self.steps: Final = PriceSteps()
        #: The instrument and the phase of each change that has not been taken yet, if changes are recorded.
        self.is_recorded: Final = is_recorded
        self.begun: list[int] = []

    def open_book(self) -> None:
        """Make room for the next instrument."""
        self.steps.open_book()
        self.counts = append(self.counts, 0)
        rule: i64 = 0
        while rule < RULES:
            self.values = append(self.values, 0)
            rule += 1

    def get(self, instrument: i64, rule: i64) -> i64:
        """The value of a rule, or 0."""
        at = RULES * instrument + rule
        return self.values[at]

    def set(self, instrument: i64, rule: i64, value: i64) -> None:
        """Set a rule without any effect on the rest."""
        if (value != 0) != (self.get(instrument, rule) != 0):
            self.counts[instrument] += 1 if value != 0 else -1
        self.values[RULES * instrument + rule] = value
        self.is_used = True
        if rule == ANONYMOUS and value != 0:
            self.hides_others = True

    def note_top(self, side: i64, order_id: i64, *, is_better: bool) -> None:
        """Note that an order comes to a queue, and whether it makes a better price for its side index."""
        instrument, rule = side >> 1, TOP_BID + (side & 1)
        if self.get(instrument, TOP_ORDER) == 0:
            return
        if is_better:
            self.set(instrument, rule, order_id)
        elif self.get(instrument, rule) == order_id:
            self.set(instrument, rule, 0)  # it has lost its place

    # --- phases ------------------------------------------------------------------------------

    def is_continuous(self, instrument: i64) -> bool:
        """Whether orders trade as they come."""
        return not self.is_used or self.get(instrument, PHASE) == CONTINUOUS

    def is_shut(self, instrument: i64) -> bool:
        """Whether orders can only be cancelled or reduced."""
        phase = self.get(instrument, PHASE)
        return phase == CLOSED or phase == HALTED or phase == DELISTED

    def is_delisted(self, instrument: i64) -> bool:
        """Whether the instrument, which may be 0 for none, is listed no longer."""
        return self.is_used and self.get(instrument, PHASE) == DELISTED

    def delist(self, instrument: i64) -> None:
        """Drop all rules; the phase never changes any more."""
        rule: i64 = 0
        while rule < RULES:
            self.set(instrument, rule, DELISTED if rule == PHASE else 0)
            rule += 1
        self.steps.add(instrument, 0, 0)
        self.find_next()

    def begin_phase(self, instrument: i64, phase: i64, time: i64) -> None:
        """Note the new phase, and when it ends if it does so by itself."""
        if self.is_recorded and phase != self.get(instrument, PHASE):
            self.begun.append(int(instrument))
            self.begun.append(int(phase))
        self.set(instrument, PHASE, phase)
        # Without a time, the auction lasts until a command ends it.
        lasts = self.get(instrument, AUCTION_TIME) if phase == VOLATILITY_AUCTION else 0
        self.set(instrument, AUCTION_END, time + lasts if lasts != 0 and time <= MAX_INT64 - lasts else 0)
        self.plan(instrument, time)

    def plan(self, instrument: i64, time: i64) -> None:
        """Enter the next change of the phase that comes after ``time``."""
        due = self.get(instrument, AUCTION_END)
        rule: i64 = CONTINUOUS_AT
        while rule <= CLOSED_AT:
            of_day = self.get(instrument, rule)
            # The leader's clock sets the time of the exchange.  If it is far ahead, the next day may exceed 64 bits.
            if of_day != 0 and time <= MAX_INT64 - 2 * A_DAY:
                at = last_time(of_day, time) + A_DAY
                if due == 0 or at < due:
                    due = at
            rule += 1
        self.set(instrument, DUE, due)
        if due != 0 and (self.next_due == 0 or due < self.next_due):
            self.next_due = due
            self.first_due = instrument
        elif due == self.next_due and instrument < self.first_due:
            self.first_due = instrument
        elif due != self.next_due and instrument == self.first_due:
            self._find_behind(instrument)

    def find_next(self) -> None:
        """Look at all instruments for the next time at which a phase changes.  There are at most 4,096."""
        # Phases change a few times a day.  A sorted list of them would have to be kept for every rule that is set.
        first: i64 = 0
        at: i64 = DUE
        end: i64 = len(self.values)
        while at < end:
            if self.values[at] != 0 and (first == 0 or self.values[at] < self.values[first]):
                first = at
            at += RULES
        self.first_due = first // RULES
        self.next_due = self.get(self.first_due, DUE)

    def _find_behind(self, instrument: i64) -> None:
        """The same when the instrument that was the first one has got a later time."""
        # All instruments may change at one time, as when the day begins.  Then the next one stands behind this one, and
        # to look at all of them for each would take a tenth of a second.
        at = RULES * instrument + DUE
        end: i64 = len(self.values)
        while at < end:
            if self.values[at] == self.next_due:
                self.first_due = at // RULES
                return
            at += RULES
        self.find_next()

    def due(self, time: i64) -> i64:
        """The instrument whose phase should have changed first, or 0; at one time, that with the lowest number."""
        return self.first_due if 0 < self.next_due <= time else 0

    def due_phase(self, instrument: i64, time: i64) -> i64:
        """The latest phase that should have begun since the instrument was due."""
        # A halt ends only by a command.
        if self.get(instrument, PHASE) == HALTED:
            return HALTED
        phase: i64 = CONTINUOUS
        latest = self.get(instrument, AUCTION_END)
        # Then a phase of the day was due, and not the end of the auction.
        if latest > time:
            latest = 0
        # Phases before the latest one are left out: while there is no leader, the exchange's time stands still.
        rule: i64 = CONTINUOUS_AT
        while rule <= CLOSED_AT:
            of_day = self.get(instrument, rule)
            at = last_time(of_day, time)
            if of_day != 0 and at >= self.get(instrument, DUE) and at >= latest:
                latest = at
                phase = rule - CONTINUOUS_AT
            rule += 1
        return phase

    # --- limits ------------------------------------------------------------------------------

    def fault_of_amounts(self, instrument: i64, price: i64, valued_at: i64, quantity: i64, is_new: bool) -> i64:
        """The first limit that an order breaks, or 0; what is left of an old one may be below the minimum.

        The smallest amount is measured at its own price, and the largest one at ``valued_at``.  Both may be 0, none.
        """
        # The order of these rules is replicated behaviour, because a report names the first one that is broken.
        if price % self.step_at(instrument, price) != 0:
            return PRICE_OFF_TICK
        low, high = self.get(instrument, LOW_PRICE), self.get(instrument, HIGH_PRICE)
        if price != 0 and (price < low or (high != 0 and price > high)):
            return PRICE_OUT_OF_LIMITS
        most = self.get(instrument, MAX_QUANTITY)
        if (is_new and quantity < self.get(instrument, MIN_QUANTITY)) or (most != 0 and quantity > most):
            return QUANTITY_OUT_OF_LIMITS
        # By division, because the amount may exceed 64 bits.
        least, most = self.get(instrument, MIN_AMOUNT), self.get(instrument, MAX_AMOUNT)
        if is_new and least != 0 and price != 0 and quantity <= (least - 1) // price:
            return AMOUNT_OUT_OF_LIMITS
        return AMOUNT_OUT_OF_LIMITS if most != 0 and valued_at != 0 and quantity > most // valued_at else 0

    def rounded(self, instrument: i64, price: i64, side: i64) -> i64:
        """The next price that an order may have, downwards for one to buy; 0 if there is none."""
        return round_price(price, self.step_at(instrument, price), side)

    def allowed(self, instrument: i64, price: i64, side: i64) -> i64:
        """The next price, no better for the other side, that is on a step and within the limits; 0 if there is none."""
        low, high = self.get(instrument, LOW_PRICE), self.get(instrument, HIGH_PRICE)
        if side & 1 != 0:
            price = max_of(price, low)
        elif high != 0 and price > high:
            price = high
        price = self.rounded(instrument, price, side)
        return price if price >= low and (high == 0 or price <= high) else 0

    def step_at(self, instrument: i64, price: i64) -> i64:
        """The distance between two prices that orders may have; a table of steps counts before a number of digits."""
        if self.steps.first[instrument] != 0:
            return self.steps.at(instrument, price)
        return step_of_digits(price, self.get(instrument, PRICE_DIGITS))

    def collared(self, side: i64, limit: i64, best: i64) -> i64:
        """The limit key of a market order that meets ``best``, the key of the best level."""
        collar = self.get(side >> 1, COLLAR)
        if collar == 0 or best > MAX_INT64 - collar:
            return limit
        return max_of(limit, -best - collar)

    def banded(self, side: i64, limit: i64, last: i64) -> i64:
        """The limit key up to which an order may trade after a trade at the price ``last``, or at 0, none."""
        static = self.get(side >> 1, STATIC_BAND)
        if static != 0:
            limit = within_band(side, limit, self.get(side >> 1, REFERENCE_PRICE), static)
        return within_band(side, limit, last, self.get(side >> 1, BAND))

    def note_auction(self, instrument: i64, price: i64) -> None:
        """Let the price of an auction be the middle of the static band, if there is one."""
        if self.get(instrument, STATIC_BAND) != 0:
            self.set(instrument, REFERENCE_PRICE, price)

    # --- snapshots ---------------------------------------------------------------------------

    def pack(self) -> bytes:
        """All values but 0, as snapshots have them."""
        out = BytesWriter()
        at: i64 = 0
        end: i64 = len(self.values) if self.is_used else 0
        while at < end:
            if self.values[at] != 0:
                write_i32_le(out, i32(at // RULES))
                write_i32_le(out, i32(at % RULES))
                write_i64_le(out, self.values[at])
            at += 1
        return out.getvalue()


def within_band(side: i64, limit: i64, middle: i64, band: i64) -> i64:
    """The limit key of an order that may trade at most ``band`` beyond the price ``middle``."""
    # Before the first trade or auction there is no price from which the band could be measured.
    if band == 0 or middle == 0:
        return limit
    if side & 1 != 0:
        return max_of(limit, middle - band)
    return max_of(limit, -middle - band) if middle <= MAX_INT64 - band else limit


def last_time(of_day: i64, time: i64) -> i64:
    """The last time up to ``time`` at which it was ``of_day``, a time since midnight."""
    at = time // A_DAY * A_DAY + of_day
    return at if at <= time else at - A_DAY


def max_of(a: i64, b: i64) -> i64:
    """The greater number."""
    return a if a > b else b
