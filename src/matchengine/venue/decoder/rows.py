"""Packed records as rows, and the steps from which their columns are made."""

from array import array
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from copy import copy
from functools import cache, reduce
from itertools import compress
from struct import Struct, calcsize
from typing import Any, ClassVar, Final, Literal, NamedTuple, Self

from matchengine.venue.decoder.cells import Cells, DecimalFormat, Integers, Numbers, Texts
from matchengine.venue.decoder.loops import loops

#: Some of the rows.  Row n is the lowest bit of byte n, so that ``&``, ``|`` and ``& ~`` work on all rows at once.
type Mask = int

#: A mask that leaves out no row.
EVERY_ROW: Final = -1
_START_BYTES: Final = 8


class Field(NamedTuple):
    """Where an integer is in a record, or in one of its optional parts."""

    offset: int
    width: int
    is_signed: bool
    part: int = 0


def fields_of(layout: str, names: str, part: int = 0, *, unsigned: Container[str] = ()) -> dict[str, Field]:
    """The fields of a format of :mod:`struct`.  Bytes, such as ``16s``, are a signed integer unless ``unsigned``."""
    fields = []
    offset = 0
    count = ""
    for letter in layout.removeprefix("<"):
        if letter.isdigit():
            count += letter
            continue
        width = calcsize(f"<{count}{letter}")
        if letter != "x":
            fields.append(Field(offset, width, letter.islower(), part))
        offset += width
        count = ""
    named = zip(names.split(), fields, strict=True)
    return {name: field._replace(is_signed=False) if name in unsigned else field for name, field in named}


class Keys(NamedTuple):
    """The different ``values`` of a field, and for each row the place of its own among them."""

    values: list[int]
    codes: bytes


class PackedRows:
    """The records that begin at ``starts``.  A subclass has their ``FIELDS``, and makes ``COLUMNS`` of them.

    Methods raise ValueError for bytes that are not whole records, and LookupError for a missing instrument or asset.
    """

    FIELDS: ClassVar[Mapping[str, Field]]
    COLUMNS: ClassVar[Mapping[str, Callable[[Any], Cells]]]

    def __init__(self, records: bytes, starts: bytes) -> None:
        self._records = records
        self._select(starts)

    def _select(self, starts: bytes) -> None:
        self._starts = {0: starts}
        self._keys: dict[str, Keys] = {}
        self._ones = b"\1" * len(self)
        self._all = int.from_bytes(self._ones, "little")

    def __len__(self) -> int:
        """The number of rows."""
        return len(self._starts[0]) // _START_BYTES

    def cells(self, name: str) -> Cells:
        """The column of this name."""
        return self.COLUMNS[name](self)

    def values(self, name: str) -> list[Any]:
        """The same as a list, with None where a row has no value."""
        return self.cells(name).values()

    # --- choosing rows ---------------------------------------------------------------------

    def where(self, mask: Mask) -> Self:
        """The rows in the mask."""
        return self._only(compress(array("q", self._starts[0]), self._bytes(mask)) if mask else ())

    def take(self, places: Iterable[int]) -> Self:
        """The rows at these places, in that order."""
        return self._only(map(array("q", self._starts[0]).__getitem__, places))

    def _only(self, starts: Iterable[int]) -> Self:
        rows = copy(self)
        rows._select(array("q", starts).tobytes())  # noqa: SLF001 - of its own class
        return rows

    def nonzero(self, name: str) -> Mask:
        """The rows in which a field is not 0."""
        return _mask(loops.nonzero(self.integers(name)))

    def among(self, name: str, values: Iterable[int]) -> Mask:
        """The rows in which a field of one byte has one of these values."""
        return _mask(self.integers(name).data.translate(_is_among(frozenset(values))))

    def has_bit(self, name: str, bit: int) -> Mask:
        """The rows in which a field has this bit."""
        field = self.FIELDS[name]
        byte, place = divmod(bit.bit_length() - 1, 8)
        return _mask(self.integers(name).data[byte :: field.width]) >> place & self._all

    def has_id(self, name: str, ids: Collection[int]) -> Mask:
        """The rows in which a field of 64 bits has one of these values."""
        if not ids:
            return 0
        return _mask(bytes(map(frozenset(ids).__contains__, array("Q", self.integers(name).data))))

    def has_key(self, name: str, keys: Container[int]) -> Mask:
        """The rows in which a field with few different values has one of these."""
        return _mask(self.words(name, lambda key: "x" if key in keys else "").present)

    def _bytes(self, mask: Mask) -> bytes:
        return self._ones if mask == EVERY_ROW else (mask & self._all).to_bytes(len(self), "little")

    # --- fields ----------------------------------------------------------------------------

    def integers(self, name: str, where: Mask = EVERY_ROW) -> Integers:
        """A field, which is 0 outside the mask and in rows that lack its part."""
        field = self.FIELDS[name]
        starts = self._part_starts(field.part)
        data = loops.gather(self._source(name), starts, field.offset, field.width, self._bytes(where))
        return Integers(data, field.width, field.is_signed)

    def _source(self, name: str) -> bytes:  # noqa: ARG002 - a subclass needs it
        """The bytes that have a field."""
        return self._records

    def _part_starts(self, part: int) -> bytes:
        if part not in self._starts:
            self._starts[part] = loops.part_starts(self._records, self._starts[0], part)
        return self._starts[part]

    def keys(self, name: str) -> Keys:
        """The different values of a field."""
        if name not in self._keys:
            self._keys[name] = Keys(*loops.distinct(self.integers(name)))
        return self._keys[name]

    # --- columns ---------------------------------------------------------------------------

    def ids(self, name: str, where: Mask = EVERY_ROW) -> Numbers:
        """A field of 64 bits that has no value if it is 0, as an id or a time."""
        integers = self.integers(name, where)
        return Numbers(integers.data, "q" if integers.is_signed else "Q", loops.nonzero(integers))

    def numbers(self, name: str, code: Literal["I", "q"], where: Mask = EVERY_ROW) -> Numbers:
        """An unsigned field in which 0 is a value, widened to the type ``code``."""
        data, width, _ = self.integers(name)
        wide = bytearray(calcsize(code) * len(self))
        for byte in range(width):
            wide[byte :: calcsize(code)] = data[byte::width]
        return Numbers(bytes(wide), code, self._bytes(where))

    def flags(self, mask: Mask, where: Mask = EVERY_ROW) -> Numbers:
        """Whether each row is in the mask."""
        return Numbers(self._bytes(mask), "?", self._bytes(where))

    def words(self, name: str, word: Callable[[int], str], where: Mask = EVERY_ROW) -> Texts:
        """The word for the value of a field.  ``word`` is called once for each value."""
        keys = self.keys(name)
        return loops.words(keys.codes, [word(key).encode() for key in keys.values], self._bytes(where))

    def strings(self, name: str, size: str, where: Mask = EVERY_ROW, *, after: str = "") -> Texts:
        """The text in a field, whose size is in another.  It follows a text whose size is in the field ``after``."""
        field = self.FIELDS[name]
        skips = self.integers(after).data if after else bytes(len(self))
        sizes = self.integers(size, where).data
        return loops.strings(self._records, self._part_starts(field.part), field.offset, skips, sizes)

    def decimals(
        self,
        integers: str | Integers,
        key: str,
        form: Callable[[int], DecimalFormat | None],
        where: Mask = EVERY_ROW,
        second: str = "",
    ) -> Texts:
        """A field, and perhaps a ``second`` one, in the format for the value of the field ``key``."""
        count = len(self)
        if not where & self._all:
            return Texts(b"", bytes(4 * count + 4), bytes(count))
        first = self.integers(integers) if isinstance(integers, str) else integers
        other = self.integers(second) if second else Integers(bytes(count), 1)
        keys = self.keys(key)
        return loops.decimals(first, other, keys.codes, [*map(form, keys.values)], self._bytes(where))


def fixed_starts(records: bytes, layout: Struct) -> bytes:
    """The starts of records that all have one layout."""
    if len(records) % layout.size:
        raise ValueError("the bytes are not whole records")
    return array("q", range(0, len(records), layout.size)).tobytes()


def first_of(*choices: Texts) -> Texts:
    """For each row, the first of the texts that it has."""
    return reduce(loops.either, [each for each in choices if each.data] or choices[:1])


def _mask(flags: bytes) -> Mask:
    return int.from_bytes(flags, "little")


@cache
def _is_among(values: frozenset[int]) -> bytes:
    return bytes(byte in values for byte in range(256))
