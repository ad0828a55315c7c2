"""Whether a new type reads what an old one has written, and whether the values then behave as they did.

Rule of this file: that the JSON decodes proves nothing.  A node converts what its snapshot holds and executes the rest
of its log again, and nodes take their snapshots at different entries.  So a value that comes back with another type is
a difference, however wide that type is.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, product
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.replication.machines.shapes import (
    LOWER_LIMITS,
    UPPER_LIMITS,
    Class,
    Description,
    Field,
    Shape,
    Shapes,
    name_of,
)

_NUMBERS: Final = ("int", "float", "decimal")
_SEQUENCES: Final = ("list", "set", "tuple")
#: The kinds that accept each type of JSON.  In a union, msgspec takes the first of them.
_READERS: Final = {
    "null": ("none", "any"),
    "boolean": ("bool", "any"),
    "integer": (*_NUMBERS, "any"),
    "fraction": ("float", "decimal", "any"),
    "string": ("str", "bytes", "decimal", "uuid", "datetime", "date", "time", "timedelta", "any"),
    "array": (*_SEQUENCES, "class", "any"),
    "object": ("dict", "class", "any"),
}
_ANY: Final = (Shape("any", python="any"),)
#: What ``Any`` makes of JSON.
_PLAIN: Final = (
    *map(Shape, ("none", "bool", "int", "float", "str")),
    Shape("list", (_ANY,), python="list"),
    Shape("dict", ((Shape("str"),), _ANY)),
)
#: The kinds with which the same commands make another value: they round otherwise, or remember an order.
_UNLIKE: Final = {
    "int": ("float", "decimal"),
    "float": ("int", "decimal"),
    "decimal": ("int", "float"),
    "set": ("list", "tuple"),
}


class Difference(NamedTuple):
    """Why a new type does not read all values of an old one as they were."""

    text: str
    #: Whether it may decode them without an error, but as something else.
    is_hidden: bool = False
    #: Whether that is the same value in another type, such as ``Decimal(5)`` for ``5``.
    is_conversion: bool = False


def differences(old: Description, new: Description, place: str) -> list[Difference]:
    """What keeps ``new`` from reading every value of ``old``; ``place`` names the whole value in the texts."""
    return list(_Comparison(old, new).of_unions(old.type, new.type, place))


def misfits(old: Description, readers: Sequence[Description], place: str) -> list[Difference]:
    """The differences of the first reader from ``old`` that none of the others, its migrations, covers."""
    found: list[Difference] = []
    for shape in old.type if readers else ():
        present, *earlier = (list(_Comparison(old, new).of_member(shape, old.type, new.type, place)) for new in readers)
        if not all(earlier):
            # A node never calls a migration for data that the present classes accept.
            found += [each for each in present if each.is_hidden]
        elif present:
            misreading = [of_one for of_one in earlier if all(each.is_hidden for each in of_one)]
            found += chain(present, *misreading)
    return found


def state_misfits(old: Description, readers: Sequence[Description]) -> list[Difference]:
    """The :func:`misfits` of a state, and the changes of type that a migration makes under new names."""
    has_migration = len(readers) > 1
    return misfits(old, readers, "the state") + (replaced_types(old, readers[0]) if has_migration else [])


def replaced_types(old: Description, new: Description) -> list[Difference]:
    """The fields that are gone, if new fields have a type that executes the same commands otherwise."""
    gone = _kinds_only_in(old, new)
    added = _kinds_only_in(new, old)
    found = []
    # By their numbers, because an int may remain in a new field as the key of a dict, for example.
    for kind, unlike in _UNLIKE.items():
        has_become_rarer = len(gone[kind]) > len(added[kind])
        successors = [each for each in unlike if len(added[each]) > len(gone[each])]
        if has_become_rarer and successors:
            text = f"{gone[kind][0]} was {kind}, and the new field {added[successors[0]][0]} is {successors[0]}"
            found.append(Difference(text, is_hidden=True))
    return found


def _kinds_only_in(description: Description, other: Description) -> defaultdict[str, list[str]]:
    """For each kind, the places at which it occurs in fields whose names ``other`` lacks."""
    known = {field.name for each in other.classes for field in each.fields}
    places = defaultdict(list)
    for each in description.classes:
        for field in each.fields:
            for kind in () if field.name in known else _kinds_in(field.type):
                places[kind].append(f"{each.name}.{field.name}")
    return places


def _kinds_in(shapes: Iterable[Shape]) -> Iterator[str]:
    for shape in shapes:
        if not shape.values:
            yield shape.kind
        yield from _kinds_in(chain.from_iterable(shape.parts))


def paired_fields(old: Description, new: Description) -> dict[str, tuple[Field | None, Field]]:
    """By its place, each field of ``new`` that reads data of ``old``, after the field that wrote it, if any did."""
    comparison = _Comparison(old, new)
    list(comparison.of_unions(old.type, new.type, ""))
    return comparison.pairs


class _Comparison:
    def __init__(self, old: Description, new: Description) -> None:
        self._old = old.classes
        self._new = new.classes
        self._compared: set[tuple[int, int]] = set()
        #: See :func:`paired_fields`.
        self.pairs: dict[str, tuple[Field | None, Field]] = {}

    def of_unions(self, old: Shapes, new: Shapes, place: str) -> Iterator[Difference]:
        for shape in old:
            yield from self.of_member(shape, old, new, place)

    def of_member(self, shape: Shape, old: Shapes, new: Shapes, place: str) -> Iterator[Difference]:
        """The differences for the values of ``shape``, which is a member of the union ``old``."""
        now = " | ".join(name_of(each, self._new) for each in new)
        text = f"{place} was {name_of(shape, self._old)} and is now {now}"
        if shape.kind == "any":
            is_hidden = self._has_other_reader_for_any(shape, new)
            if is_hidden or not any(each.kind == "any" for each in new):
                yield Difference(text, is_hidden, is_conversion=is_hidden)
            return
        if any(map(_is_plain_any, new)):
            new = _PLAIN
        others = self._other_readers(shape, old, new)
        match = next((each for each in new if each.kind == shape.kind), None)
        if others:
            yield Difference(text, is_hidden=True, is_conversion=all(_keeps_value(shape, each) for each in others))
        if match is None and not others:
            yield Difference(text)
        elif match is None:
            yield from self._of_items(shape, others[0], place)
        elif shape.kind == "class":
            yield from self._of_class(shape.number, [each.number for each in new if each.kind == "class"])
        else:
            yield from self._of_shapes(shape, match, place)

    def _has_other_reader_for_any(self, shape: Shape, new: Shapes) -> bool:
        if match := next((each for each in new if each.kind == "any"), None):
            return not _is_alike(shape, match)
        return not _is_plain_any(shape) or any(each.is_hidden for each in self.of_unions(_PLAIN, new, ""))

    def _other_readers(self, shape: Shape, old: Shapes, new: Shapes) -> list[Shape]:
        """The members of ``new`` that make something else of JSON which ``shape`` has read."""
        json_types = [each for each in _READERS if _reader_of(each, old, self._old) is shape]
        readers = (_reader_of(each, new, self._new) for each in json_types)
        return [reader for reader in readers if reader is not None and not _is_alike(shape, reader)]

    def _of_items(self, old: Shape, new: Shape, place: str) -> Iterator[Difference]:
        if old.kind in _SEQUENCES and new.kind in _SEQUENCES:
            for old_part, new_part in product(old.parts, new.parts):
                yield from self.of_unions(old_part, new_part, place)

    def _of_shapes(self, old: Shape, new: Shape, place: str) -> Iterator[Difference]:
        for name, value in old.members.items():
            if (now_value := new.members.get(name, value)) != value:
                yield Difference(f"the member {name} of {place} was {value!r} and is now {now_value!r}", is_hidden=True)
        if new.values and not old.values:
            yield Difference(f"{place} now allows only {list(new.values)}")
        elif new.values and (gone := [each for each in old.values if each not in new.values]):
            yield Difference(f"{place} no longer allows {gone}")
        for name, limit in new.limits.items():
            if not _is_within(name, old.limits.get(name), limit):
                yield Difference(f"{place} has the narrower limit {name}={limit!r}")
        if len(old.parts) != len(new.parts):
            yield Difference(f"{place} had {len(old.parts)} items and now has {len(new.parts)}")
            return
        if old.kind == "dict":
            # Every key is a string in JSON, and ``Any`` reads it as one.
            before, now = ({key.kind.replace("any", "str") for key in each.parts[0]} for each in (old, new))
            if not before <= now:
                text = f"the keys of {place} were {min(before - now)} and are now {min(now)}"
                yield Difference(text, is_hidden=True, is_conversion="bytes" not in before | now)
        for old_part, new_part in zip(old.parts, new.parts, strict=True):
            yield from self.of_unions(old_part, new_part, place)

    def _of_class(self, number: int, candidates: list[int]) -> Iterator[Difference]:
        old = self._old[number]
        match = next((each for each in candidates if self._new[each].tag == old.tag), None)
        if match is None and old.tag is None and not old.is_array and len(candidates) == 1:
            (match,) = candidates  # outside of a union, msgspec does not require the tag
        if match is None and old.tag is None:
            yield Difference(f"{old.name} was stored without a tag, and now needs one")
        elif match is None and old.tag is not None:
            yield Difference(f"{old.name} was stored with the tag {old.tag[0]}={old.tag[1]!r}, which no class has now")
        elif match is not None and (number, match) not in self._compared:
            self._compared.add((number, match))
            yield from self._of_fields(old, self._new[match])

    def _of_fields(self, old: Class, new: Class) -> Iterator[Difference]:
        if old.is_array is not new.is_array:
            yield Difference(f"{new.name} was stored with array_like={old.is_array}")
            return
        before, now = ({field.name: field for field in each.fields} for each in (old, new))
        if old.is_array and (moved := [name for name, other in zip(before, now, strict=False) if name != other]):
            yield Difference(f"another field of the array has the place of {new.name}.{moved[0]}", is_hidden=True)
            return
        yield from (Difference(f"{new.name}.{name} was removed or renamed") for name in before if name not in now)
        for name, field in now.items():
            place, was = f"{new.name}.{name}", before.get(name)
            if field.is_required and not (was and was.is_required):
                yield Difference(f"{place} is now required")
            elif was and was.may_be_omitted and self._has_other_default(was, field):
                yield Difference(f"{place} had the default {was.default}, which is not stored", is_hidden=True)
            of_type = list(self.of_unions(was.type, field.type, place)) if was else []
            are_numbers = was is not None and all(each.kind in _NUMBERS for each in was.type + field.type)
            if are_numbers or not of_type:
                self.pairs[place] = (was, field)
            yield from of_type

    def _has_other_default(self, was: Field, field: Field) -> bool:
        are_known = bool(was.default and field.default)
        return are_known and was.default != field.default and not is_same_default(self._new, field, was.default)


def _reader_of(json_type: str, union: Shapes, classes: list[Class]) -> Shape | None:
    """The member of ``union`` that decodes JSON of this type."""
    is_array = json_type == "array"
    for kind, shape in product(_READERS[json_type], union):
        if shape.kind == kind and (kind != "class" or classes[shape.number].is_array is is_array):
            return shape
    return None


def _is_plain_any(shape: Shape) -> bool:
    return shape.kind == "any" and shape.python != "raw"


def _is_alike(old: Shape, new: Shape) -> bool:
    """Whether both give the same type in Python, as far as their descriptions say."""
    known = {old.python_type(), new.python_type()} - {""}
    return old.kind == new.kind and len(known) <= 1


def _keeps_value(old: Shape, new: Shape) -> bool:
    """Bytes are stored as base64, so they are not the text that the same JSON is for another kind."""
    return (old.kind == "bytes") is (new.kind == "bytes")


def _is_within(name: str, old: Any, new: Any) -> bool:
    """Whether all values within the old limit of this name are within the new one."""
    if (
        not isinstance(old, int | float)
        or not isinstance(new, int | float)
        or name not in (*LOWER_LIMITS, *UPPER_LIMITS)
    ):
        return bool(old == new)
    return bool(old >= new if name in LOWER_LIMITS else old <= new)


def is_same_default(classes: list[Class], field: Field, default: str) -> bool:
    """Whether the JSON ``default`` of an earlier version means the default of ``field``, a field in ``classes``."""
    try:
        return _is_same(classes, field.type, msgspec.json.decode(default), msgspec.json.decode(field.default))
    except ValueError, RecursionError, msgspec.MsgspecError:  # a damaged description
        return False


def _is_same(classes: list[Class], shapes: Shapes, old: Any, new: Any) -> bool:
    """Whether two plain JSON values are equal apart from the order of sets, new fields and wider types."""
    if old == new:
        return True
    are_lists = isinstance(old, list) and isinstance(new, list)
    are_dicts = isinstance(old, dict) and isinstance(new, dict)
    for shape in shapes:
        if shape.kind == "decimal" and isinstance(old, int | float) and isinstance(new, str) and old == float(new):
            return True
        if shape.kind == "class" and (are_lists or are_dicts) and _is_same_object(classes, shape.number, old, new):
            return True
        if shape.kind == "dict" and are_dicts and old.keys() == new.keys():
            return all(_is_same(classes, shape.parts[1], old[key], new[key]) for key in old)
        if shape.kind in ("list", "set", "tuple") and shape.parts and are_lists and len(old) == len(new):
            items = tuple(each for part in shape.parts for each in part)
            if shape.kind == "set":
                return all(any(_is_same(classes, items, one, other) for other in new) for one in old)
            return all(_is_same(classes, items, one, other) for one, other in zip(old, new, strict=True))
    return False


def _is_same_object(classes: list[Class], number: int, old: Any, new: Any) -> bool:
    owner = classes[number]
    before, now = owner.values_by_key(old), owner.values_by_key(new)
    if before is None or now is None:
        return False
    for key, field in owner.fields_by_key().items():
        if key in before and key in now:
            is_same = _is_same(classes, field.type, before[key], now[key])
        elif key in before or key in now:
            is_same = is_same_default(classes, field, msgspec.json.encode((before | now)[key]).decode())
        else:
            is_same = True
        if not is_same:
            return False
    return True
