"""The rules of an instrument: its phase schedule, its tick table, and its limits on price, quantity and notional.

Each rule is one integer, except the tick table.  This module derives from the rules when the next phase is due, and
which prices and quantities an order may have.
"""

from typing import Final, NamedTuple

from matchengine.exchange.bounds import can_add_step
from matchengine.exchange.layout import MAX_INSTRUMENTS
from matchengine.exchange.phases import PHASES
from matchengine.exchange.reference.orders import BUY, NO_REASON
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.types import A_DAY, MAX_INT64, Phase, Reason, Rule

#: The rules that give the time of day at which a phase begins.
DAILY: Final = tuple(rule for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT)
_INSTANTS: Final = (Rule.DUE, Rule.DAY_END)

# Every order is checked against these rules, and a global is much faster to look up than an enum member.
_LOW_PRICE: Final = int(Rule.LOW_PRICE)
_HIGH_PRICE: Final = int(Rule.HIGH_PRICE)
_MIN_QUANTITY: Final = int(Rule.MIN_QUANTITY)
_MAX_QUANTITY: Final = int(Rule.MAX_QUANTITY)
_MIN_AMOUNT: Final = int(Rule.MIN_AMOUNT)
_MAX_AMOUNT: Final = int(Rule.MAX_AMOUNT)


class _PhaseChange(NamedTuple):
    """A scheduled phase change.  If two have the same time, the change with the higher rule number wins."""

    time: int
    #: The daily rule that schedules the change, or 0 for the end of a volatility auction.
    rule: int
    phase: Phase


class Rules:
    """The rules of one instrument.  ``rules[rule]`` is the value of a rule, or 0 if it is not set.

    ``is_continuous``, ``is_delisted`` and ``accepted`` (the kinds of orders that may be entered) are derived from the
    phase.  Setting a rule also updates two indexes that all instruments share: ``schedule``, sorted by the next phase
    change or end of day, and the set of ``anonymous`` instruments.
    """

    def __init__(self, instrument: int, schedule: Queues[Rules], anonymous: set[int]) -> None:
        self.instrument = instrument
        self._schedule = schedule
        self._anonymous = anonymous
        self._values = [0] * (max(Rule) + 1)
        #: The tick table, as (first price of the range, tick size).
        self.steps: list[tuple[int, int]] = []
        #: Whether the end of day that a calendar has scheduled also closes the instrument.
        self.is_closing = False
        self[Rule.PHASE] = 0

    def __getitem__(self, rule: int) -> int:
        return self._values[rule]

    def __setitem__(self, rule: int, value: int) -> None:
        if rule in _INSTANTS and self.due:
            self._schedule.remove(self._turn(), self.instrument)
        self._values[rule] = value
        if rule in _INSTANTS and self.due:
            self._schedule.add(self._turn(), self.instrument, self)
        if rule == Rule.PHASE:
            self.accepted = PHASES[Phase(value)]
            self.is_continuous = value == Phase.CONTINUOUS
            self.is_delisted = value == Phase.DELISTED
        if rule == Rule.ANONYMOUS and value:
            self._anonymous.add(self.instrument)
        elif rule == Rule.ANONYMOUS:
            self._anonymous.discard(self.instrument)

    @property
    def due(self) -> int:
        """The time of the next phase change or end of day, or 0."""
        return lowest(self[Rule.DUE], self[Rule.DAY_END])

    @property
    def has_sessions(self) -> bool:
        """Whether a daily close or a calendar ends the trading day, instead of midnight UTC."""
        return bool(self[Rule.CLOSED_AT] or self[Rule.CALENDAR])

    def _turn(self) -> int:
        """The key in the schedule: by due time, and then by instrument number."""
        return self.due * MAX_INSTRUMENTS + self.instrument

    def in_force(self) -> list[tuple[int, int]]:
        """The rules whose value is not 0, as (rule, value) pairs."""
        return [(rule, value) for rule, value in enumerate(self._values) if value]

    def delist(self) -> None:
        """Drop all rules, and set the phase to DELISTED for good."""
        for rule, _ in self.in_force():
            self[rule] = 0
        self[Rule.PHASE] = Phase.DELISTED
        self.steps = []

    # --- phases ----------------------------------------------------------------------------

    def begin_phase(self, phase: Phase, time: int) -> None:
        """Set the phase and, for a timed volatility auction, its end."""
        self[Rule.PHASE] = int(phase)
        duration = self[Rule.AUCTION_TIME]
        ends_by_itself = phase == Phase.VOLATILITY_AUCTION and 0 < duration <= MAX_INT64 - time
        self[Rule.AUCTION_END] = time + duration if ends_by_itself else 0

    def plan(self, time: int) -> None:
        """Schedule the next automatic phase change: a daily time, a volatility auction's end, or the closing time."""
        daily_times = [self._next_time(rule, time) for rule in DAILY]
        closing_time = 0 if self.has_ended(time) else self[Rule.CLOSES_AT]
        self[Rule.DUE] = lowest(*daily_times, self[Rule.AUCTION_END], closing_time)

    def has_ended(self, time: int) -> bool:
        """Whether the closing time has come."""
        return 0 < self[Rule.CLOSES_AT] <= time

    def must_end(self, time: int) -> bool:
        """Whether the closing time has come, and is still to be carried out: after that, DUE is later, or 0."""
        return self.has_ended(time) and 0 < self[Rule.DUE] <= self[Rule.CLOSES_AT]

    def plan_day(self, time: int, *, has_day_orders: bool) -> None:
        """Schedule the end of the day: at the daily close if there is one, or else at midnight if there are day orders.

        Nothing is scheduled for an instrument with a calendar, because the calendar ends its day.
        """
        if self[Rule.CALENDAR]:
            self[Rule.DAY_END] = 0
        elif self[Rule.CLOSED_AT]:
            self[Rule.DAY_END] = self._next_time(Rule.CLOSED_AT, time)
        elif has_day_orders and time < MAX_INT64:
            self[Rule.DAY_END] = next_midnight(time)
        else:
            self[Rule.DAY_END] = 0

    def is_close_due(self, time: int) -> bool:
        """Whether the scheduled close is due at ``time``.  It is never due in a halt, which only a command ends."""
        ends_with_close = self.is_closing if self[Rule.CALENDAR] else bool(self[Rule.CLOSED_AT])
        has_day_ended = 0 < self[Rule.DAY_END] <= time
        return ends_with_close and has_day_ended and self[Rule.PHASE] != Phase.HALTED

    def due_phase(self, time: int) -> Phase:
        """The latest phase that should have begun by ``time``.  Only a command ends a halt."""
        if self[Rule.PHASE] == Phase.HALTED:
            return Phase.HALTED
        changes = []
        auction_end = self[Rule.AUCTION_END]
        if 0 < auction_end <= time:
            changes.append(_PhaseChange(time=auction_end, rule=0, phase=Phase.CONTINUOUS))
        for rule in DAILY:
            if self[rule]:
                # A daily rule's number is CONTINUOUS_AT plus the number of its phase.
                phase = Phase(rule - Rule.CONTINUOUS_AT)
                changes.append(_PhaseChange(time=self._last_time(rule, time), rule=rule, phase=phase))
        missed = [change for change in changes if change.time >= self[Rule.DUE]]
        # Several changes may have been missed while there was no leader.  Skip all but the latest.
        return max(missed).phase if missed else Phase.CONTINUOUS

    def _next_time(self, rule: Rule, time: int) -> int:
        """The next time at which a daily rule's phase begins, or 0."""
        # A timestamp on the next day may exceed 64 bits if a leader's clock is far ahead.
        if not self[rule] or time > MAX_INT64 - 2 * A_DAY:
            return 0
        return self._last_time(rule, time) + A_DAY

    def _last_time(self, rule: Rule, time: int) -> int:
        """The latest time, up to ``time``, at which a daily rule's phase was due."""
        today = time // A_DAY * A_DAY + self[rule]
        return today if today <= time else today - A_DAY

    # --- prices and quantities -------------------------------------------------------------

    def add_step(self, start: int, step: int) -> bool:
        """Append a range to the tick table, or clear the table if both arguments are 0.

        Returns False, and changes nothing, if the range is invalid or the table is full.
        """
        if not step and not start:
            self.steps = []
            return True
        if not can_add_step(self.steps, start, step):
            return False
        self.steps.append((start, step))
        return True

    def _step(self, price: int) -> int:
        """The tick size at ``price``, from the tick table or from the limit on significant digits."""
        if self.steps:
            return next((step for start, step in reversed(self.steps) if start <= price), 1)
        digits = self[Rule.PRICE_DIGITS]
        if not digits:
            return 1
        zeros = max(len(str(price)) - digits, 0)
        return int(10**zeros)

    def rounded(self, price: int, side: int) -> int:
        """Round a price to a valid tick, down for a buy and up for a sell; 0 if there is no such price."""
        step = self._step(price)
        remainder = price % step
        price -= remainder
        if remainder and side != BUY:
            price += step
        return price if price <= MAX_INT64 else 0

    def allowed(self, price: int, side: int) -> int:
        """The nearest price on a tick and within the price limits that is no more aggressive than ``price``, or 0."""
        low = self[Rule.LOW_PRICE]
        high = self[Rule.HIGH_PRICE] or MAX_INT64
        price = min(price, high) if side == BUY else max(price, low)
        price = self.rounded(price, side)
        return price if low <= price <= high else 0

    def fault(self, price: int, valued_at: int, quantity: int, whole: int) -> Reason:
        """The first of the instrument's limits that an order breaks.

        ``valued_at`` is the price used for the maximum notional.  ``quantity`` is checked against the maximums, and
        ``whole``, which includes the filled quantity, against the minimums.
        """
        if price % self._step(price):
            return Reason.PRICE_OFF_TICK
        values = self._values
        is_too_low = price != 0 and price < values[_LOW_PRICE]
        is_too_high = 0 < values[_HIGH_PRICE] < price
        if is_too_low or is_too_high:
            return Reason.PRICE_OUT_OF_LIMITS
        if 0 < values[_MAX_QUANTITY] < quantity:
            return Reason.QUANTITY_OUT_OF_LIMITS
        reason = self.below_minimum(price, whole)
        if reason:
            return reason
        if 0 < values[_MAX_AMOUNT] < valued_at * quantity:
            return Reason.AMOUNT_OUT_OF_LIMITS
        return NO_REASON

    def below_minimum(self, price: int, whole: int) -> Reason:
        """Check an order's total quantity, fills included, against the minimum quantity and notional.

        A ``whole`` of 0 skips both checks, and a ``price`` of 0 skips the check of the notional.
        """
        if 0 < whole < self._values[_MIN_QUANTITY]:
            return Reason.QUANTITY_OUT_OF_LIMITS
        if 0 < price * whole < self._values[_MIN_AMOUNT]:
            return Reason.AMOUNT_OUT_OF_LIMITS
        return NO_REASON


def lowest(*values: int) -> int:
    """The lowest of some times or limits, ignoring 0, which means unset; 0 if all are unset."""
    return min(filter(None, values), default=0)


def next_midnight(time: int) -> int:
    """The next midnight UTC, capped at MAX_INT64."""
    if time > MAX_INT64 - A_DAY:
        return MAX_INT64
    return (time // A_DAY + 1) * A_DAY
