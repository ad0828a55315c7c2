"""Relist an instrument with a new tick size or lot size.

Prices and quantities are stored as whole ticks and lots, so they change their meaning with the units.  A new instrument
therefore replaces the old one, and takes over its rules, positions and statistics in the new units.
"""

from collections.abc import Generator

from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.instruments import Ratios, nearest
from matchengine.exchange.positions import converted
from matchengine.exchange.queries import DaySummary
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_INT64, Rule, Unit


def replace_book(state: State, old: OrderBook, units: Ratios, time: int) -> Generator[None, None, bool]:
    """Add the successor's book, and delist the old book.

    Returns False, and changes nothing, if a rule, a limit or a position cannot be expressed in the new units.  The last
    price and the day's statistics are rounded.
    """
    multipliers, divisors = units
    misfits: list[int] = []

    def exact(value: int, unit: Unit) -> int:
        found, rest = divmod(value * multipliers[unit], divisors[unit])
        if rest or found > MAX_INT64:
            misfits.append(value)
        return found

    def near(value: int, unit: Unit = Unit.TICKS) -> int:
        return nearest(value, units, unit)

    rules = [(rule, exact(value, RULE_UNITS.get(Rule(rule), Unit.NONE))) for rule, value in old.rules.in_force()]
    steps = [(exact(start, Unit.TICKS), exact(step, Unit.TICKS)) for start, step in old.rules.steps]
    # Rebuild the whole dictionary, so that each converted position keeps its place in the order of insertion.
    positions = {}
    for (account, instrument), position in state.accounts.positions.items():
        if instrument != old.instrument:
            positions[account, instrument] = position
        else:
            moved = converted(position, units, state.level)
            if not moved:
                return False
            positions[account, len(state.books) + 1] = moved
        yield
    if misfits:
        return False
    state.accounts.positions = positions
    new = state.open_book()
    for rule, value in rules:
        new.rules[rule] = value
    new.rules.steps = steps
    new.sequence = old.sequence
    new.last_price = near(old.last_price)
    day = old.statistics(time, state.level)
    new_day = DaySummary(
        open=near(day.open),
        high=near(day.high),
        low=near(day.low),
        volume=near(day.volume, Unit.LOTS),
    )
    new.set_statistics(time, new_day)
    old.delist(state.level)
    return True
