"""Converts a caller's numbers to whole ticks or lots, and back to exact decimals or the nearest floats.

The engine counts in integers, but callers pass floats such as 0.1 + 0.2, which are not exact multiples of a tick.  A
step is one tick or one lot.

Rules of this file.  Only floats are rounded to a step, and only by as much as floating-point error explains.  No result
depends on the decimal context.  ``fast_numbers.pyx`` gives the same results.
"""

import sys
from collections.abc import Callable
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal, InvalidOperation
from fractions import Fraction
from functools import lru_cache, partial
from numbers import Integral, Real
from typing import Any, Final, SupportsFloat

from matchengine.exchange.decimals import MAX_TEXT
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.exchange.types import MAX_INT64

#: An ``int``, ``str``, ``Decimal`` or ``float``, or a NumPy scalar.
type Number = str | SupportsFloat

#: The base tolerance: how far, in steps, a float may be from a whole number of steps.  The rounding error in a sum of
#: prices is far smaller.  :func:`is_near` adds an allowance that grows with the value, for the float's own precision.
FLOAT_SLACK: Final = 1e-6
#: The largest tolerance, in steps.  A float so imprecise that it needs more is read as the decimal that it prints as.
MAX_FLOAT_SLACK: Final = 0.01
#: A decimal context in which multiplication never rounds.
EXACT: Final = Context(prec=MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX, clamp=0, traps=[])
#: The maximum number of converted values in each cache of a scale.  Books with the same step share these caches.
#: Caching also saves memory, because records with equal prices or quantities then share one object.
_REMEMBERED: Final = 4096


class _Table[Key, Value](dict[Key, Value]):
    """A bounded cache of a function's results.  A lookup takes less than half as long as a call of ``lru_cache``."""

    def __init__(self, compute: Callable[[Key], Value]) -> None:
        self._compute = compute

    def __missing__(self, key: Key) -> Value:
        if len(self) >= _REMEMBERED:
            self.clear()
        self[key] = value = self._compute(key)
        return value


class Scale:
    """The multiples of a step, which is ``units`` times 10^-``decimals``; ``name`` appears in error messages."""

    def __init__(self, name: str, units: int, decimals: int) -> None:
        self.name = name
        self.units = units
        self.decimals = decimals
        self.float_step: float = units / 10**decimals
        self._units_in_one: int = 10**decimals
        self.values: dict[int, Decimal] = _Table(partial(EXACT.multiply, EXACT.scaleb(units, -decimals)))
        # Dividing two integers rounds only once, and so gives the nearest float.
        self.floats: dict[int, float] = _Table(lambda count: count * units / 10**decimals)

    def results(self, *, floats: bool) -> dict[int, Any]:
        """The table from a number of steps to the float or Decimal that the caller gets."""
        return self.floats if floats else self.values

    def count(self, field: str, value: Number, lowest: int = 1, highest: int = MAX_INT64) -> int:
        """The whole number of steps in a value.  TypeError or ValueError says why ``field`` is invalid."""
        steps = self.steps_in(field, value)
        if not lowest <= steps <= highest:
            raise ValueError(f"{field}: {shown(value)} is not from {self.values[lowest]:f} to {self.values[highest]:f}")
        if steps.denominator != 1:
            raise ValueError(f"{field}: {shown(value)} is not a multiple of the {self.name} {self.values[1]:f}")
        return steps.numerator

    def steps_in(self, field: str, value: Number) -> Fraction | int:
        """The number of steps in a finite value.  Unlike in :meth:`count`, it may be fractional or out of range."""
        if epsilon := _epsilon_of(value):
            steps = float(value) / self.float_step
            if abs(steps) <= MAX_INT64 and is_near(steps, whole := round(steps), epsilon):
                return whole
        if type(value) is int and abs(value) <= MAX_INT64:
            numerator, denominator = value, 1
        else:
            numerator, denominator = _exact(field, value).as_integer_ratio()
        numerator *= self._units_in_one
        denominator *= self.units
        return Fraction(numerator, denominator) if numerator % denominator else numerator // denominator


shared_scale: Final = lru_cache(maxsize=32)(Scale)


def parse_scale(name: str, step: Number) -> Scale:
    """The scale of a tick or a lot."""
    exact = _exact(name, step)
    decimals = max(0, -int(exact.as_tuple().exponent))
    units = int(Fraction(exact) * 10**decimals)
    if decimals > MAX_DECIMALS or not 0 < units <= MAX_INT64:
        raise ValueError(f"{name}: {shown(step)} is not above 0, with at most {MAX_DECIMALS} digits and decimals")
    return shared_scale(name, units, decimals)


def is_near(steps: Any, whole: Any, epsilon: float) -> Any:
    """Whether ``steps`` differs from ``whole`` only by floating-point error.

    False if the tolerance would exceed ``MAX_FLOAT_SLACK``.  ``steps`` and ``whole`` may be NumPy arrays.
    """
    slack = FLOAT_SLACK + 2 * epsilon * abs(steps)
    return (abs(steps - whole) <= slack) & (slack <= MAX_FLOAT_SLACK)


def shown(value: object) -> str:
    """Format a value for an error message, truncated if it is long."""
    text = repr(str(value)) if isinstance(value, str) else str(Decimal(value) if type(value) is int else value)
    return text if len(text) <= MAX_TEXT else f"{text[:MAX_TEXT]}..."


def _epsilon_of(value: object) -> float:
    """The machine epsilon of a float's type, but no finer than for Python's float; 0 for any other value."""
    if isinstance(value, float):
        return sys.float_info.epsilon
    numpy = sys.modules.get("numpy")
    if numpy is not None and isinstance(value, numpy.floating):
        return max(float(numpy.finfo(value.dtype).eps), sys.float_info.epsilon)
    return 0


def _exact(field: str, value: object) -> Decimal:
    if isinstance(value, bool) or not isinstance(value, (str, Decimal, Real)):
        raise TypeError(f"{field}: {shown(value)} is {type(value).__name__}, not a number")
    try:
        exact = Decimal(int(value) if isinstance(value, Integral) else str(value))
    except InvalidOperation:
        exact = Decimal("NaN")
    if not exact.is_finite():
        raise ValueError(f"{field}: {shown(value)} is not a finite decimal number, such as 99.95")
    # Without this limit, converting "1e999999999" to an integer would take hours.
    _, digits, exponent = exact.as_tuple()
    if max(len(digits), abs(int(exponent))) > MAX_TEXT:
        raise ValueError(f"{field}: {shown(value)} has more than {MAX_TEXT} digits")
    return exact
