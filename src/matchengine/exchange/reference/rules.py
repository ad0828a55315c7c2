"""The rules of an instrument: its phases, its tick table, and the limits of its orders."""

from __future__ import annotations

from typing import Final

from matchengine.exchange.layout import MAX_INSTRUMENTS
from matchengine.exchange.phases import PHASES
from matchengine.exchange.reference.orders import BUY, NO_REASON
from matchengine.exchange.reference.queues import Queues
from matchengine.exchange.types import A_DAY, MAX_INT64, MAX_RANGES, Phase, Reason, Rule

#: The rules by which phases begin every day.
DAILY: Final = tuple(rule for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT)
_INSTANTS: Final = (Rule.DUE, Rule.DAY_END)
_ORDER_LIMITS: Final = slice(Rule.LOW_PRICE, Rule.MAX_AMOUNT + 1)


class Rules:
    """``rules[rule]`` is the value of a rule, or 0.

    ``is_continuous``, ``is_delisted`` and ``accepted`` follow from the phase.  The rules keep themselves in two indexes
    of all instruments: ``schedule``, by the time at which they next begin a phase or end the day, and ``anonymous``.
    """

    def __init__(self, instrument: int, schedule: Queues[Rules], anonymous: set[int]) -> None:
        self.instrument = instrument
        self._schedule = schedule
        self._anonymous = anonymous
        self._values = [0] * (max(Rule) + 1)
        #: The tick table, as (from price, step).
        self.steps: list[tuple[int, int]] = []
        #: Whether the end of the day that a calendar has made due is a close.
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
            self.is_continuous, self.accepted = value == Phase.CONTINUOUS, PHASES[Phase(value)]
            self.is_delisted = value == Phase.DELISTED
        if rule == Rule.ANONYMOUS:
            (self._anonymous.add if value else self._anonymous.discard)(self.instrument)

    @property
    def due(self) -> int:
        """When a phase begins or the day ends next, or 0."""
        return min(filter(None, (self[Rule.DUE], self[Rule.DAY_END])), default=0)

    @property
    def has_sessions(self) -> bool:
        """Whether the trading day has an end of its own, which need not be midnight."""
        return bool(self[Rule.CLOSED_AT] or self[Rule.CALENDAR])

    def _turn(self) -> int:
        """Of instruments that are due at the same time, the older one comes first."""
        return self.due * MAX_INSTRUMENTS + self.instrument

    def in_force(self) -> list[tuple[int, int]]:
        """(rule, value) of those that are not 0."""
        return [(rule, value) for rule, value in enumerate(self._values) if value]

    def delist(self) -> None:
        """Drop all rules; the phase stays as it is from now on."""
        for rule, _ in self.in_force():
            self[rule] = 0
        self[Rule.PHASE], self.steps = Phase.DELISTED, []

    # --- phases ----------------------------------------------------------------------------

    def begin_phase(self, phase: Phase, time: int) -> None:
        """Set the phase, and when it ends if it does so by itself."""
        self[Rule.PHASE] = int(phase)
        lasts = self[Rule.AUCTION_TIME] if phase == Phase.VOLATILITY_AUCTION else 0
        self[Rule.AUCTION_END] = time + lasts if 0 < lasts <= MAX_INT64 - time else 0

    def plan(self, time: int) -> None:
        """Note when the next phase begins by itself: a day after it last did."""
        times = (self._next_time(rule, time) for rule in DAILY)
        self[Rule.DUE] = min(filter(None, (*times, self[Rule.AUCTION_END])), default=0)

    def plan_day(self, time: int, *, has_day_orders: bool) -> None:
        """Note when the day ends by itself: at the close, or without sessions at midnight, if an order waits for it."""
        if self[Rule.CALENDAR]:
            self[Rule.DAY_END] = 0
        elif self[Rule.CLOSED_AT]:
            self[Rule.DAY_END] = self._next_time(Rule.CLOSED_AT, time)
        else:
            self[Rule.DAY_END] = next_midnight(time) if has_day_orders and time < MAX_INT64 else 0

    def is_close_due(self, time: int) -> bool:
        """Whether the instrument should have closed by a time; nothing but a command ends a halt."""
        closes = self.is_closing if self[Rule.CALENDAR] else bool(self[Rule.CLOSED_AT])
        return closes and 0 < self[Rule.DAY_END] <= time and self[Rule.PHASE] != Phase.HALTED

    def due_phase(self, time: int) -> Phase:
        """The last phase that should have begun by a time; nothing but a command ends a halt."""
        phase, end = Phase(self[Rule.PHASE]), self[Rule.AUCTION_END]
        if phase == Phase.HALTED:
            return phase
        times = [(end, 0, Phase.CONTINUOUS)] if 0 < end <= time else []
        times += [(self._last_time(rule, time), rule, Phase(rule - DAILY[0])) for rule in DAILY if self[rule]]
        # Only the latest one.  Phases that have passed while there was no leader are left out.
        return max((each for each in times if each[0] >= self[Rule.DUE]), default=(0, 0, Phase.CONTINUOUS))[2]

    def _next_time(self, rule: Rule, time: int) -> int:
        """When the phase of a rule begins next, or 0."""
        # The next day may exceed 64 bits if a leader's clock is far ahead.
        return self._last_time(rule, time) + A_DAY if self[rule] and time <= MAX_INT64 - 2 * A_DAY else 0

    def _last_time(self, rule: Rule, time: int) -> int:
        """The last time up to now at which the phase of a rule should have begun."""
        today = time // A_DAY * A_DAY + self[rule]
        return today if today <= time else today - A_DAY

    # --- prices and quantities -------------------------------------------------------------

    def add_step(self, start: int, step: int) -> bool:
        """Let a step hold from a price on, or none (0); False, and no change, if that cannot be."""
        if not step:
            if not start:
                self.steps = []
            return not start
        last_start, last_step = self.steps[-1] if self.steps else (-1, 1)
        if len(self.steps) == MAX_RANGES or step < 0 or start <= last_start or start % step or start % last_step:
            return False
        self.steps.append((start, step))
        return True

    def _step(self, price: int) -> int:
        """The distance between two prices that orders may have."""
        if self.steps:
            return next((step for start, step in reversed(self.steps) if start <= price), 1)
        digits = self[Rule.PRICE_DIGITS]
        return 10 ** max(len(str(price)) - digits, 0) if digits else 1

    def rounded(self, price: int, side: int) -> int:
        """The next price that an order may have, downwards for one to buy; 0 if there is none."""
        step = self._step(price)
        price = price // step * step if side == BUY else -(-price // step) * step
        return price if price <= MAX_INT64 else 0

    def allowed(self, price: int, side: int) -> int:
        """The next price, no better for the other side, that is on a step and within the limits; 0 if there is none."""
        low, high = self[Rule.LOW_PRICE], self[Rule.HIGH_PRICE] or MAX_INT64
        price = self.rounded(min(price, high) if side == BUY else max(price, low), side)
        return price if low <= price <= high else 0

    def fault(self, price: int, valued_at: int, quantity: int, whole: int) -> Reason:
        """The first limit that an order breaks; ``whole`` is as for :meth:`below_minimum`."""
        low, high, _, most, _, most_notional = self._values[_ORDER_LIMITS]
        if price % self._step(price):
            return Reason.PRICE_OFF_TICK
        if price and not low <= price <= (high or price):
            return Reason.PRICE_OUT_OF_LIMITS
        if 0 < most < quantity:
            return Reason.QUANTITY_OUT_OF_LIMITS
        is_too_much = 0 < most_notional < valued_at * quantity
        return self.below_minimum(price, whole) or (Reason.AMOUNT_OUT_OF_LIMITS if is_too_much else NO_REASON)

    def below_minimum(self, price: int, whole: int) -> Reason:
        """The first minimum that an order misses with its whole quantity, filled or not; none for the quantity 0."""
        if 0 < whole < self[Rule.MIN_QUANTITY]:
            return Reason.QUANTITY_OUT_OF_LIMITS
        return Reason.AMOUNT_OUT_OF_LIMITS if 0 < price * whole < self[Rule.MIN_AMOUNT] else NO_REASON


def next_midnight(time: int) -> int:
    """The end of the day in UTC, or of all time."""
    return MAX_INT64 if time > MAX_INT64 - A_DAY else (time // A_DAY + 1) * A_DAY
