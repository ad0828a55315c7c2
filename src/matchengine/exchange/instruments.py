"""Instruments: their symbols, tick sizes and lot sizes, and the table that numbers them."""

from collections.abc import Callable, Sequence
from math import gcd
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.layout import (
    INSTRUMENT,
    MAX_DECIMALS,
    MAX_INSTRUMENTS,
    MAX_SYMBOL_BYTES,
)
from matchengine.exchange.types import MAX_INT64, Listing, Reason, Unit

_FIRST_SYMBOL_CHARACTER = 0x21
_LAST_SYMBOL_CHARACTER = 0x7E
#: The offset of the :class:`Listing` byte in a definition.
_LISTING = 3
_MAX_EARLIER_INSTRUMENTS: Final = 4096

#: The multipliers and divisors that convert a value into another instrument's units, each indexed by :class:`Unit`.
type Ratios = tuple[list[int], list[int]]


class Instrument(msgspec.Struct, frozen=True, gc=False):
    """One instrument; ``tick_size`` and ``lot_size`` are in units of 10^-decimals."""

    number: int
    symbol: str
    price_decimals: int
    quantity_decimals: int
    tick_size: int
    lot_size: int

    def pack(self) -> bytes:
        """The instrument's packed definition, which is the body of a KIND_INSTRUMENT batch."""
        symbol = self.symbol.encode()
        return (
            INSTRUMENT.pack(self.price_decimals, self.quantity_decimals, len(symbol), 0, self.tick_size, self.lot_size)
            + symbol
        )


def max_instruments(level: int) -> int:
    """How many instruments an exchange can have at a feature level, delisted ones included."""
    return MAX_INSTRUMENTS if level >= levels.MORE_LISTINGS else _MAX_EARLIER_INSTRUMENTS


def nearest(value: int, units: Ratios, unit: Unit) -> int:
    """Convert a value to other units, rounded to the nearest and clamped to 64 bits; only 0 becomes 0."""
    if not value:
        return 0
    multipliers, divisors = units
    rounded = (2 * value * multipliers[unit] + divisors[unit]) // (2 * divisors[unit])
    return min(max(rounded, 1), MAX_INT64)


def ratios(old: Instrument, new: Instrument) -> Ratios:
    """The ratios that convert ticks, lots and notionals of the instrument ``old`` into the units of ``new``."""
    tick = _reduced(old.tick_size * 10**new.price_decimals, new.tick_size * 10**old.price_decimals)
    lot = _reduced(old.lot_size * 10**new.quantity_decimals, new.lot_size * 10**old.quantity_decimals)
    by_unit = {Unit.NONE: (1, 1), Unit.TICKS: tick, Unit.LOTS: lot, Unit.AMOUNT: (tick[0] * lot[0], tick[1] * lot[1])}
    return [by_unit[unit][0] for unit in Unit], [by_unit[unit][1] for unit in Unit]


def _reduced(up: int, down: int) -> tuple[int, int]:
    common = gcd(up, down)
    return up // common, down // common


def split_listing(definition: bytes) -> tuple[int, bytes]:
    """Split a definition into its :class:`Listing` action and the same definition with the action ADD."""
    return definition[_LISTING], definition[:_LISTING] + bytes([Listing.ADD]) + definition[_LISTING + 1 :]


def definition_size(fixed: bytes) -> int:
    """Size in bytes of a definition that begins with ``fixed``, its part of fixed size."""
    return INSTRUMENT.size + fixed[2]


def is_definition(body: bytes) -> bool:
    """Whether ``body`` has the size of a definition, as :func:`parse_definition` requires."""
    return len(body) >= INSTRUMENT.size and len(body) == definition_size(body)


def parse_definition(body: bytes, number: int) -> Instrument | None:
    """The instrument that a definition describes, or None if it breaks a rule."""
    price_decimals, quantity_decimals, _, reserved, tick_size, lot_size = INSTRUMENT.unpack_from(body)
    symbol = body[INSTRUMENT.size :]
    if reserved or max(price_decimals, quantity_decimals) > MAX_DECIMALS or min(tick_size, lot_size) <= 0:
        return None
    if not 1 <= len(symbol) <= MAX_SYMBOL_BYTES:
        return None
    # Printable ASCII without spaces, so that logs and FIX messages can carry a symbol as it is.
    if min(symbol) < _FIRST_SYMBOL_CHARACTER or max(symbol) > _LAST_SYMBOL_CHARACTER:
        return None
    return Instrument(number, symbol.decode("ascii"), price_decimals, quantity_decimals, tick_size, lot_size)


class InstrumentTable:
    """All instruments in the order of their numbers.  Instruments are never removed, so numbers stay valid.

    From level 3 on, a symbol may be listed again when its instrument has been delisted.
    """

    def __init__(self) -> None:
        self._all: list[Instrument] = []
        self._by_symbol: dict[str, Instrument] = {}
        self._listed: dict[int, Instrument] = {}
        self._predecessors: dict[int, Instrument] = {}

    def all(self) -> Sequence[Instrument]:
        """Every instrument, without a copy; number n is at position n - 1."""
        return self._all

    def listed(self) -> tuple[Instrument, ...]:
        """The instruments that are not delisted, in the order of their numbers."""
        return tuple(self._listed.values())

    def delist(self, number: int) -> None:
        """Take an instrument out of :meth:`listed`."""
        del self._listed[number]

    def __len__(self) -> int:
        return len(self._all)

    def get(self, number: int) -> Instrument | None:
        """The instrument with this number, or None."""
        return self._all[number - 1] if 0 < number <= len(self._all) else None

    def find(self, symbol: str) -> Instrument | None:
        """The latest instrument with this symbol, or None."""
        return self._by_symbol.get(symbol)

    def before(self, instrument: Instrument) -> Instrument | None:
        """The previous instrument with the same symbol, or None."""
        return self._predecessors.get(instrument.number)

    def with_symbol(self, symbol: str) -> list[Instrument]:
        """All instruments that have had this symbol, the oldest first."""
        found = []
        instrument = self.find(symbol)
        while instrument is not None:
            found.append(instrument)
            instrument = self.before(instrument)
        return found[::-1]

    def define(self, definition: bytes, level: int, is_delisted: Callable[[int], bool]) -> tuple[int, Reason]:
        """Add an instrument; returns (its number, NONE), or (0, the reason for the rejection).

        ``is_delisted(number)`` says whether an instrument is delisted, in which case its symbol may be reused.
        """
        instrument = parse_definition(definition, len(self._all) + 1)
        if instrument is None:
            return 0, Reason.INVALID_INSTRUMENT
        same = self._by_symbol.get(instrument.symbol)
        if same is not None and not is_delisted(same.number):
            return 0, Reason.DUPLICATE_INSTRUMENT
        # Instruments are never removed, so without a limit a client could fill every replica's memory with them.
        if len(self._all) == max_instruments(level):
            return 0, Reason.TOO_MANY_INSTRUMENTS
        self._all.append(instrument)
        self._listed[instrument.number] = instrument
        if same is not None:
            self._predecessors[instrument.number] = same
        # The new instrument takes over the symbol.  Delisted ones keep their numbers, which old reports refer to.
        self._by_symbol[instrument.symbol] = instrument
        return instrument.number, Reason.NONE
