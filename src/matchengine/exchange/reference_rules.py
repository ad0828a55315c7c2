"""The rules of each instrument in the reference book."""

from __future__ import annotations

from matchengine.exchange.phases import PHASES, AcceptedOrders
from matchengine.exchange.types import A_DAY, MAX_INT64, MAX_RANGES, Phase, Reason, Rule, Side


class ReferenceRules:
    """The value of each rule that is set, by instrument and rule."""

    def __init__(self) -> None:
        self.values: dict[tuple[int, int], int] = {}
        #: For each instrument that has them, its steps as (from price, step).
        self.steps: dict[int, list[tuple[int, int]]] = {}

    def get(self, instrument: int, rule: Rule) -> int:
        """The value of a rule, or 0."""
        return self.values.get((instrument, rule), 0)

    def set(self, instrument: int, rule: int, value: int) -> None:
        """Set a rule without any effect on the rest."""
        self.values[instrument, rule] = value
        if not value:
            del self.values[instrument, rule]

    def delist(self, instrument: int) -> None:
        """Drop all rules of an instrument; the phase stays as it is from now on."""
        self.values = {place: value for place, value in self.values.items() if place[0] != instrument}
        self.set(instrument, Rule.PHASE, Phase.DELISTED)
        self.steps.pop(instrument, None)

    def accepted(self, instrument: int) -> AcceptedOrders:
        """What the instrument accepts in its phase."""
        return PHASES[Phase(self.get(instrument, Rule.PHASE))]

    def begin_phase(self, instrument: int, phase: Phase, time: int) -> None:
        """Set the phase, and when it ends if it does so by itself."""
        self.set(instrument, Rule.PHASE, phase)
        lasts = self.get(instrument, Rule.AUCTION_TIME) if phase == Phase.VOLATILITY_AUCTION else 0
        self.set(instrument, Rule.AUCTION_END, time + lasts if 0 < lasts <= MAX_INT64 - time else 0)
        self.plan(instrument, time)

    def plan(self, instrument: int, time: int) -> None:
        """Note when the next phase begins by itself: a day after it last did."""
        times = [self._last_time(instrument, rule, time) + A_DAY for rule in self._daily(instrument)]
        # The next day may exceed 64 bits if a leader's clock is far ahead.
        if time > MAX_INT64 - 2 * A_DAY:
            times = []
        times += [end] if (end := self.get(instrument, Rule.AUCTION_END)) else []
        self.set(instrument, Rule.DUE, min(times, default=0))

    def _daily(self, instrument: int) -> list[Rule]:
        return [rule for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT and self.get(instrument, rule)]

    def _last_time(self, instrument: int, rule: Rule, time: int) -> int:
        """The last time up to now at which the phase of a rule should have begun."""
        today = time // A_DAY * A_DAY + self.get(instrument, rule)
        return today if today <= time else today - A_DAY

    def next_due(self, time: int) -> tuple[int, int] | None:
        """(since when, instrument) of the first phase that should have begun."""
        due = [(at, number) for (number, rule), at in self.values.items() if rule == Rule.DUE and at <= time]
        return min(due, default=None)

    def due_phase(self, instrument: int, since: int, time: int) -> Phase:
        """The last phase that should have begun since a time; nothing but a command ends a halt."""
        if self.get(instrument, Rule.PHASE) == Phase.HALTED:
            return Phase.HALTED
        end = self.get(instrument, Rule.AUCTION_END)
        times = [(end, 0, Phase.CONTINUOUS)] if 0 < end <= time else []
        for rule in self._daily(instrument):
            times += [(self._last_time(instrument, rule, time), rule, Phase(rule - Rule.CONTINUOUS_AT))]
        # Only the latest one.  Phases that have passed while there was no leader are left out.
        return max(time for time in times if time[0] >= since)[2]

    def add_step(self, instrument: int, start: int, step: int) -> bool:
        """Let a step hold from a price on, or none (0); False, and no change, if that cannot be."""
        steps = self.steps.get(instrument, [])
        if not step:
            if not start:
                self.steps.pop(instrument, None)
            return not start
        last_start, last_step = steps[-1] if steps else (-1, 1)
        if len(steps) == MAX_RANGES or step < 0 or start <= last_start or start % step or start % last_step:
            return False
        self.steps[instrument] = [*steps, (start, step)]
        return True

    def _step(self, instrument: int, price: int) -> int:
        """The distance between two prices that orders may have."""
        if instrument in self.steps:
            return next((step for start, step in reversed(self.steps[instrument]) if start <= price), 1)
        digits = self.get(instrument, Rule.PRICE_DIGITS)
        return 10 ** max(len(str(price)) - digits, 0) if digits else 1

    def rounded(self, instrument: int, price: int, side: int) -> int:
        """The next price that an order may have, downwards for one to buy; 0 if there is none."""
        step = self._step(instrument, price)
        price = price // step * step if side == Side.BUY else -(-price // step) * step
        return price if price <= MAX_INT64 else 0

    def allowed(self, instrument: int, price: int, side: int) -> int:
        """The next price, no better for the other side, that is on a step and within the limits; 0 if there is none."""
        low, high = self.get(instrument, Rule.LOW_PRICE), self.get(instrument, Rule.HIGH_PRICE) or MAX_INT64
        price = self.rounded(instrument, min(price, high) if side == Side.BUY else max(price, low), side)
        return price if low <= price <= high else 0

    def limits(
        self, instrument: int, price: int, valued_at: int, quantity: int, *, is_new: bool
    ) -> list[tuple[bool, Reason]]:
        """The limits of an instrument; what is left of an old order may be below the minimum."""
        low, high, least, most, least_amount, most_amount = (
            self.get(instrument, rule) for rule in Rule if Rule.LOW_PRICE <= rule <= Rule.MAX_AMOUNT
        )
        return [
            (self.rounded(instrument, price, Side.BUY) != price, Reason.PRICE_OFF_TICK),
            (bool(price) and not low <= price <= (high or price), Reason.PRICE_OUT_OF_LIMITS),
            ((is_new and quantity < least) or quantity > (most or quantity), Reason.QUANTITY_OUT_OF_LIMITS),
            (is_new and 0 < price * quantity < least_amount, Reason.AMOUNT_OUT_OF_LIMITS),
            (0 < most_amount < valued_at * quantity, Reason.AMOUNT_OUT_OF_LIMITS),
        ]
