"""The values of one column as buffers.  Their layout is Arrow's, except that a flag takes a byte."""

from collections.abc import Callable
from enum import IntEnum
from itertools import pairwise
from typing import Any, Final, Literal, NamedTuple

#: Stands for the futures part among the ``HAS_`` bits of a full report.
HAS_FUTURES: Final = 256
#: The start of a part that a record does not have.
ABSENT: Final = -1


class Integers(NamedTuple):
    """A field of all rows, as little-endian integers of ``width`` bytes each."""

    data: bytes
    width: int
    is_signed: bool = False


class Numbers(NamedTuple):
    """Values of the type that ``code`` has in :mod:`struct`.  ``present`` is 1 for each row with a value, or else 0."""

    data: bytes
    code: Literal["?", "I", "q", "Q"]
    present: bytes

    def values(self) -> list[Any]:
        """One for each row, or None."""
        numbers = memoryview(self.data).cast(self.code)
        return [number if is_present else None for number, is_present in zip(numbers, self.present, strict=True)]


class Texts(NamedTuple):
    """Texts in UTF-8, each between two ``offsets`` of 32 bits.  An empty text is not ``present``."""

    data: bytes
    offsets: bytes
    present: bytes

    def values(self) -> list[Any]:
        """One for each row, or None."""
        data = self.data
        offsets = memoryview(self.offsets).cast("i")
        return [data[start:end].decode() if start < end else None for start, end in pairwise(offsets)]


type Cells = Numbers | Texts


class Formula(IntEnum):
    """How the two integers of a row give a whole number of the last decimal place."""

    #: It is not known, so the text is always asked for.
    NONE = 0
    #: ``first * factor + second * second_factor``
    SUM = 1
    #: ``first * factor / (second * second_factor)``, rounded half to even.
    ROUNDED = 2
    #: The same quotient, truncated; 0 if it is below 0, or if ``second`` is 0.
    TRUNCATED = 3


class DecimalFormat(NamedTuple):
    """How the integers of a row become a decimal string, which ``text`` defines.

    The other fields let compiled code write the same string as long as all numbers fit into 128 bits.  It has
    ``places`` decimal places, of which the last ``optional_places`` are left out if they are zeros.
    """

    text: Callable[[int, int], str]
    formula: Formula = Formula.NONE
    factor: int = 0
    second_factor: int = 0
    places: int = 0
    optional_places: int = 0
