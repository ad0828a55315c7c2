"""An instrument gets other units: the next one takes over all that it has."""

from __future__ import annotations

from collections.abc import Generator
from fractions import Fraction
from typing import Final

from msgspec.structs import astuple, replace

from matchengine.exchange.instruments import Ratios
from matchengine.exchange.queries import DaySummary, Position
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_INT64, RULE_UNITS, Rule, Unit

_MAX_SUM: Final = 2**160 - 1
#: The unit and the highest value of each field of a position, but for the fees in the quote asset, which stay.
_POSITION: Final = (
    *((unit, _MAX_SUM) for unit in (Unit.LOTS, Unit.AMOUNT, Unit.LOTS, Unit.AMOUNT, Unit.AMOUNT)),
    *((unit, MAX_INT64) for unit in (Unit.LOTS, Unit.AMOUNT, Unit.LOTS)),
)


def replace_book(state: State, old: OrderBook, units: Ratios, time: int) -> Generator[None, None, bool]:
    """Add the next book, and delist the old one; False, and no change, if a rule, a limit or a position does not fit.

    The prices and the volume of the day are rounded.
    """
    misfits: list[int] = []

    def exact(value: int, unit: Unit, most: int = MAX_INT64) -> int:
        found, rest = divmod(value * units[0][unit], units[1][unit])
        if rest or found > most:
            misfits.append(value)
        return found

    def near(value: int, unit: Unit = Unit.TICKS) -> int:
        found = int(Fraction(value * units[0][unit], units[1][unit]) + Fraction(1, 2))
        return value and min(max(found, 1), MAX_INT64)

    rules = [(rule, exact(value, RULE_UNITS.get(Rule(rule), Unit.NONE))) for rule, value in old.rules.in_force()]
    steps = [(exact(start, Unit.TICKS), exact(step, Unit.TICKS)) for start, step in old.rules.steps]
    # All positions, because each keeps its place among them.
    positions = {}
    for (account, instrument), position in state.accounts.positions.items():
        if instrument == old.instrument:
            fields = (exact(value, *how) for value, how in zip(astuple(position)[:-1], _POSITION, strict=True))
            positions[account, len(state.books) + 1] = replace(Position(*fields), quote_fees=position.quote_fees)
        else:
            positions[account, instrument] = position
        yield
    if misfits:
        return False
    new, day = state.open_book(), old.statistics(time, state.level)
    for rule, value in rules:
        new.rules[rule] = value
    new.rules.steps, state.accounts.positions = steps, positions
    new.sequence, new.last_price = old.sequence, near(old.last_price)
    new.set_statistics(time, DaySummary(near(day.open), near(day.high), near(day.low), near(day.volume, Unit.LOTS)))
    old.delist(state.level)
    return True
