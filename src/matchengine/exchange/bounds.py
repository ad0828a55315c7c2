"""The valid values of rules and limits, against which both commands and snapshots are checked."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from matchengine.exchange import levels
from matchengine.exchange.types import A_DAY, MAX_INT64, MAX_RANGES, WHOLE_RATE, Limit, Phase, Rule, Unit

#: The highest value of each account-wide limit.
HIGHEST_LIMITS: Final[dict[int, int]] = {
    **{limit: MAX_INT64 for limit in Limit if limit < Limit.MAX_ORDER_QUANTITY},
    Limit.BLOCKED: 1,
    Limit.GROUP: 2**32 - 1,
}
#: The units of the per-instrument limits, other than the fee rates.
LIMIT_UNITS: Final = {
    Limit.MAX_ORDER_QUANTITY: Unit.LOTS,
    Limit.MAX_ORDER_AMOUNT: Unit.AMOUNT,
    Limit.MAX_POSITION: Unit.LOTS,
}
#: The limits that hold an account's own fee rates in an instrument, each with the instrument rule that it overrides.
OWN_RATES: Final[dict[int, Rule]] = {Limit.MAKER_FEE: Rule.MAKER_FEE, Limit.TAKER_FEE: Rule.TAKER_FEE}


class RuleValues(NamedTuple):
    """A rule's unit, its highest value, and the feature level that introduced it (0 for the first rules)."""

    unit: Unit = Unit.NONE
    highest: int = MAX_INT64
    level: int = 0


#: The unit and the valid values of each rule.  Python code validates, formats and converts rules by this table; the
#: kernel has its own checks.  :func:`is_rule_value` has special cases for PHASE, END_DAY and a negative MAKER_FEE.
RULES: Final[dict[int, RuleValues]] = {
    Rule.PHASE: RuleValues(),
    Rule.LOW_PRICE: RuleValues(Unit.TICKS),
    Rule.HIGH_PRICE: RuleValues(Unit.TICKS),
    Rule.MIN_QUANTITY: RuleValues(Unit.LOTS),
    Rule.MAX_QUANTITY: RuleValues(Unit.LOTS),
    Rule.MIN_AMOUNT: RuleValues(Unit.AMOUNT),
    Rule.MAX_AMOUNT: RuleValues(Unit.AMOUNT),
    Rule.COLLAR: RuleValues(Unit.TICKS),
    Rule.BAND: RuleValues(Unit.TICKS),
    Rule.AUCTION_TIME: RuleValues(),
    Rule.AUCTION_END: RuleValues(),
    Rule.DUE: RuleValues(),
    Rule.POSITIONS: RuleValues(highest=1),
    Rule.MAKER_FEE: RuleValues(highest=WHOLE_RATE),
    Rule.TAKER_FEE: RuleValues(highest=WHOLE_RATE),
    Rule.CONTINUOUS_AT: RuleValues(highest=A_DAY),
    Rule.PRE_OPEN_AT: RuleValues(highest=A_DAY),
    Rule.OPENING_AUCTION_AT: RuleValues(highest=A_DAY),
    Rule.CLOSING_AUCTION_AT: RuleValues(highest=A_DAY),
    Rule.CLOSED_AT: RuleValues(highest=A_DAY),
    Rule.PRO_RATA: RuleValues(highest=1),
    Rule.MIN_SHARE: RuleValues(Unit.LOTS),
    Rule.PRICE_DIGITS: RuleValues(highest=len(str(MAX_INT64))),
    Rule.REPRICE_POST_ONLY: RuleValues(highest=1),
    Rule.REFRESH_SEED: RuleValues(),
    Rule.TOP_ORDER: RuleValues(highest=1, level=levels.TOP_ORDERS),
    Rule.TOP_BID: RuleValues(level=levels.TOP_ORDERS),
    Rule.TOP_ASK: RuleValues(level=levels.TOP_ORDERS),
    Rule.PRICE_STEP: RuleValues(level=levels.TICK_TABLES),
    Rule.ANONYMOUS: RuleValues(highest=1, level=levels.ANONYMOUS_INSTRUMENTS),
    Rule.CANCEL_BEYOND_BAND: RuleValues(highest=1, level=levels.CANCELLING_BANDS),
    Rule.STATIC_BAND: RuleValues(Unit.TICKS, level=levels.STATIC_BANDS),
    Rule.REFERENCE_PRICE: RuleValues(Unit.TICKS, level=levels.STATIC_BANDS),
    Rule.DAY_END: RuleValues(level=levels.TRADING_DAYS),
    Rule.CALENDAR: RuleValues(highest=1, level=levels.TRADING_DAYS),
    Rule.END_DAY: RuleValues(highest=1, level=levels.TRADING_DAYS),
    Rule.CLOSES_AT: RuleValues(level=levels.CLOSING_TIMES),
}
#: A closing time in an earlier year is a number in another unit than nanoseconds, and a later one exceeds 64 bits.
CLOSING_YEARS: Final = range(1974, 2262)
#: The rules that only the books set.
_READ_ONLY_RULES: Final = (Rule.AUCTION_END, Rule.DUE, Rule.TOP_BID, Rule.TOP_ASK, Rule.DAY_END)
#: The units of those rules that have one.
RULE_UNITS: Final = {Rule(rule): values.unit for rule, values in RULES.items() if values.unit}


def is_rule_value(rule: int, value: int, level: int) -> bool:
    """Whether a rule exists at a feature level, and the value is valid for it at that level.

    The books check separately whether a fee rate fits the instrument's assets.
    """
    if rule == Rule.PHASE:
        return value in list(Phase) and (value != Phase.DELISTED or level >= levels.RELISTING)
    if rule not in RULES or level < RULES[rule].level:
        return False
    if rule == Rule.END_DAY:
        return value == 1
    lowest = -WHOLE_RATE if rule == Rule.MAKER_FEE and level >= levels.BALANCES else 0
    return lowest <= value <= RULES[rule].highest


def can_set_rule(rule: int, value: int, level: int) -> bool:
    """Like :func:`is_rule_value`, but only for what a command may set."""
    is_delisting = rule == Rule.PHASE and value == Phase.DELISTED
    return rule not in _READ_ONLY_RULES and not is_delisting and is_rule_value(rule, value, level)


def can_add_step(steps: Sequence[tuple[int, int]], start: int, step: int) -> bool:
    """Whether a tick table of (first price, tick size) has room for this range, and may continue with it."""
    if step <= 0 or len(steps) == MAX_RANGES:
        return False
    last_start, last_step = steps[-1] if steps else (-1, 1)
    is_on_both_steps = start % step == 0 and start % last_step == 0
    return start > last_start and is_on_both_steps
