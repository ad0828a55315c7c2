"""What a type looks like in JSON, as data that can be stored, and whether one type reads what another has written.

The classes of this file are the format of ``classes.json`` (docs/specifications/files.md).  Names of Python classes are
only for messages: two types with the same JSON have no differences.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, Flag
from functools import reduce
from itertools import chain, repeat
from operator import or_
from typing import Any, Final, NamedTuple, TypeAlias, get_origin

import msgspec
from msgspec import inspect as info

#: Kinds that differ in Python only.
_SAME: Final = {"vartuple": "list", "frozenset": "set", "bytearray": "bytes", "memoryview": "bytes", "raw": "any"}
_WIDER: Final = {"int": ("float", "decimal"), "set": ("list",)}
#: All of these are strings in JSON, so a stored value does not show which it was.
_TEXTS: Final = frozenset({"str", "bytes", "decimal", "uuid", "datetime", "date", "time", "timedelta"})
_LOWER_LIMITS: Final = ("gt", "ge", "min_length")
_UPPER_LIMITS: Final = ("lt", "le", "max_length")
_LIMITS: Final = (*_LOWER_LIMITS, *_UPPER_LIMITS, "multiple_of", "pattern", "tz")
_CLASSES: Final = (info.StructType, info.DataclassType, info.TypedDictType, info.NamedTupleType)


class Shape(msgspec.Struct, frozen=True, omit_defaults=True):
    """One member of a union, such as ``int``, ``list`` or ``class``."""

    kind: str
    #: The types of a list's items, of a dict's keys and values, or of a tuple's places.
    parts: tuple[tuple[Shape, ...], ...] = ()
    #: All values of an enum or a literal.
    values: tuple[Any, ...] = ()
    limits: dict[str, int | float | str | bool] = {}
    #: The place of a class in :attr:`Description.classes`, which lets a class contain itself.
    number: int = 0
    #: The value of each member of an enum or a flag.  Only values are stored, but names are what a program means.
    members: dict[str, Any] = {}
    #: Whether it is a flag that silently drops the bits for which it has no member.
    drops_bits: bool = False

    def __post_init__(self) -> None:
        if not all(self.parts) or (self.kind == "dict" and len(self.parts) != 2):
            raise ValueError(f"a {self.kind} lacks the type of a part")


Shapes: TypeAlias = tuple[Shape, ...]


class Field(msgspec.Struct, frozen=True, omit_defaults=True):
    """A field under its name in JSON."""

    name: str
    type: Shapes
    is_required: bool = False
    #: The JSON of its default; empty if there is none.  What a function of the user makes is there only for the fields
    #: of a machine itself.
    default: str = ""
    #: Whether the class writes it only if it has another value than its default.
    may_be_omitted: bool = False


class Class(msgspec.Struct, omit_defaults=True):
    """A struct, dataclass, typed dict or named tuple."""

    name: str
    fields: tuple[Field, ...] = ()
    tag: tuple[str, str | int] | None = None
    is_array: bool = False

    def fields_by_key(self) -> dict[str | int, Field]:
        """The fields by their names, or by their places if the class is stored as an array."""
        return {place if self.is_array else field.name: field for place, field in enumerate(self.fields)}

    def values_by_key(self, value: Any) -> dict[str | int, Any] | None:
        """The values in an object's plain JSON, by the keys of :meth:`fields_by_key`; None if it has another class."""
        if isinstance(value, list) is not self.is_array:
            return None
        stored = dict(enumerate(value, -1 if self.tag else 0)) if self.is_array else dict(value)
        if self.tag and stored.pop(-1 if self.is_array else self.tag[0], self.tag[1]) != self.tag[1]:
            return None
        return stored


class Description(msgspec.Struct, frozen=True):
    """A type, with all classes that occur in it."""

    type: Shapes
    classes: list[Class]

    def __post_init__(self) -> None:
        shapes = [*self.type, *(shape for each in self.classes for field in each.fields for shape in field.type)]
        for shape in shapes:
            if shape.kind == "class" and not 0 <= shape.number < len(self.classes):
                raise ValueError(f"there is no class with the number {shape.number}")
            shapes.extend(inner for part in shape.parts for inner in part)


def describe(kind: Any) -> Description:
    """The description of any type that msgspec accepts."""
    classes: list[Class] = []
    return Description(_shapes(info.type_info(kind), classes, {}), classes)


def _shapes(kind: info.Type, classes: list[Class], numbers: dict[object, int]) -> Shapes:
    if isinstance(kind, info.Metadata):
        return _shapes(kind.type, classes, numbers)
    if isinstance(kind, info.UnionType):
        return tuple(shape for each in kind.types for shape in _shapes(each, classes, numbers))
    if isinstance(kind, info.EnumType):
        members = {name: each.value for name, each in kind.cls.__members__.items()}
        return _choices([each.value for each in kind.cls], members, drops_bits=_drops_bits(kind.cls))
    if isinstance(kind, info.LiteralType):
        return _choices(list(kind.values), {})
    if isinstance(kind, info.CustomType):
        # msgspec accepts plain JSON that is an instance of the class, as all JSON is of ``object``.
        return (Shape("any" if _takes_plain_json(kind.cls) else "custom"),)
    if isinstance(kind, _CLASSES):
        if kind.cls not in numbers:
            numbers[kind.cls] = len(classes)
            classes.append(described := Class(kind.cls.__name__, is_array=isinstance(kind, info.NamedTupleType)))
            omits = False
            if isinstance(kind, info.StructType):
                described.is_array = kind.array_like
                omits = _plain_class(kind.cls).__struct_config__.omit_defaults
                described.tag = None if kind.tag is None else (kind.tag_field or "", kind.tag)
            described.fields = tuple(_field(each, _shapes(each.type, classes, numbers), omits) for each in kind.fields)
        return (Shape("class", number=numbers[kind.cls]),)
    name = type(kind).__name__.removesuffix("Type").lower()
    parts = [getattr(kind, part) for part in ("item_type", "key_type", "value_type") if hasattr(kind, part)]
    inner = tuple(_shapes(part, classes, numbers) for part in getattr(kind, "item_types", parts))
    limits = {limit: value for limit in _LIMITS if (value := getattr(kind, limit, None)) is not None}
    return (Shape(_SAME.get(name, name), inner, limits=limits),)


def _plain_class(kind: Any) -> Any:
    """``Page`` for ``Page[int]``, which hides the special attributes of its class."""
    return get_origin(kind) or kind


def _drops_bits(kind: type[Enum]) -> bool:
    """True for a flag with the boundary CONFORM, which is the default in the first releases of Python 3.11."""
    if not issubclass(kind, Flag) or not kind.__members__:
        return False
    unknown_bit = 1 << max(each.value.bit_length() for each in kind.__members__.values())
    try:
        return kind(unknown_bit) == kind(0)
    except ValueError:
        return False


def _choices(values: list[Any], members: dict[str, Any], *, drops_bits: bool = False) -> Shapes:
    kinds: dict[str, list[Any]] = {}
    for value in values:
        kinds.setdefault(type(value).__name__.removesuffix("Type").lower(), []).append(value)
    return tuple(
        Shape(kind, values=tuple(each), members=members, drops_bits=drops_bits) for kind, each in kinds.items()
    )


def _takes_plain_json(custom: type) -> bool:
    plain: tuple[object, ...] = (None, 0, 0.0, "", [], {})
    try:
        return any(isinstance(value, _plain_class(custom)) for value in plain)
    except TypeError:  # a protocol that cannot be checked
        return False


def _field(field: info.Field, shapes: Shapes, omits_defaults: bool) -> Field:
    factory = field.default_factory
    default = factory() if factory in (list, dict, set) else field.default
    try:
        text = msgspec.json.encode(default).decode()
    except (TypeError, ValueError):  # there is none, or it cannot be stored
        text = ""
    is_unset = default is factory is msgspec.NODEFAULT  # msgspec.UNSET, or an optional key of a typed dict
    return Field(field.encode_name, shapes, field.required, text, not field.required and (omits_defaults or is_unset))


# --- one type ------------------------------------------------------------------------------


def has_post_init(kind: Any) -> bool:
    """Whether a class that occurs in the type has a ``__post_init__``."""
    classes: dict[object, int] = {}
    _shapes(info.type_info(kind), [], classes)
    return any(hasattr(_plain_class(each), "__post_init__") for each in classes)


def class_named_by(description: Description, data: bytes) -> str:
    """The member of a union with whose tag the JSON ``data`` begins, or else all members, by name."""
    classes = [description.classes[shape.number] for shape in description.type if shape.kind == "class"]
    for each in classes:
        if each.tag and data.startswith(_start_of(each.tag, is_array=each.is_array)):
            return each.name
    return " | ".join(_name(shape, description.classes) for shape in description.type)


def _start_of(tag: tuple[str, str | int], *, is_array: bool) -> bytes:
    field, value = tag
    return msgspec.json.encode([value] if is_array else {field: value})[:-1]


def unstorable_field(description: Description) -> str:
    """A field whose declared type JSON cannot hold, and why; ``""`` if there is none."""
    for each in description.classes:
        for field in each.fields:
            if reason := _why_unstorable(field.type):
                return f"{each.name}.{field.name} cannot be stored in a snapshot: {reason}"
    return ""


def _why_unstorable(shapes: Shapes) -> str:
    if len(shapes) != 1:
        return ""  # the value may always be of another member, such as None
    (shape,) = shapes
    if shape.kind == "custom":
        return "its type is or contains a class that msgspec cannot read back"
    if shape.kind == "dict" and all(key.parts or key.kind == "class" for key in shape.parts[0]):
        return "the keys of a dict must be strings or numbers"
    return next(filter(None, map(_why_unstorable, shape.parts)), "")


class UnknownField(NamedTuple):
    """A field in JSON that its class lacks; ``key`` is its name, or its place in an array.

    Bits that a flag lacks count as such a field.

    ``may_be_renamed`` if the JSON also lacks a field of the class, and so is not just that of a newer version.
    """

    owner: str
    key: str | int
    value: object
    may_be_renamed: bool

    def __str__(self) -> str:
        return f"{self.owner}.{self.key}"


def unknown_fields(description: Description, shapes: Shapes, value: Any, place: str) -> Iterator[UnknownField]:
    """The fields that msgspec has skipped silently when it accepted the plain JSON ``value`` as one of ``shapes``.

    ``place`` is the name of the field that has the value.
    """
    if isinstance(value, int):
        yield from _unknown_bits(shapes, value, place)
    is_array = isinstance(value, list)
    for shape in shapes if is_array or isinstance(value, dict) else ():
        contents: Iterable[tuple[Shapes, object]] = ()
        if shape.kind == "dict" and not is_array:
            contents = zip(repeat(shape.parts[1]), value.values())
            if any(key.drops_bits for key in shape.parts[0]):
                contents = chain(contents, ((shape.parts[0], int(key)) for key in value if key.isdecimal()))
        elif shape.kind in ("list", "set") and is_array:
            contents = zip(repeat(shape.parts[0]), value)
        elif shape.kind == "tuple" and is_array:
            contents = zip(shape.parts, value, strict=False)
        elif shape.kind == "class":
            yield from _unknown_in(description, description.classes[shape.number], value)
        for part, inner in contents:
            yield from unknown_fields(description, part, inner, place)


def _unknown_bits(shapes: Shapes, value: int, place: str) -> Iterator[UnknownField]:
    for shape in shapes:
        if shape.drops_bits and value > 0 and (bits := value & ~reduce(or_, shape.members.values())):
            yield UnknownField(place, f"<flag {bits}>", value, may_be_renamed=False)


def _unknown_in(description: Description, owner: Class, value: Any) -> Iterator[UnknownField]:
    stored = owner.values_by_key(value) or {}
    fields = owner.fields_by_key()
    lacks_one = any(key not in stored and not field.may_be_omitted for key, field in fields.items())
    for key, inner in stored.items():
        if key in fields:
            yield from unknown_fields(description, fields[key].type, inner, f"{owner.name}.{fields[key].name}")
        else:
            yield UnknownField(owner.name, key, inner, lacks_one)


# --- two types -----------------------------------------------------------------------------


class Difference(NamedTuple):
    """Why a new type cannot read all values of an old one.

    ``is_hidden`` if it may decode them without an error, but as something else.
    """

    text: str
    is_hidden: bool = False


def differences(old: Description, new: Description, place: str) -> list[Difference]:
    """What keeps ``new`` from reading every value of ``old``; ``place`` names the whole value in the texts."""
    return list(_Comparison(old, new).of_unions(old.type, new.type, place))


def misfits(old: Description, readers: Sequence[Description], place: str) -> list[Difference]:
    """The differences of the first reader from ``old`` that none of the others, its migrations, covers."""
    found: list[Difference] = []
    for shape in old.type if readers else ():
        member = Description((shape,), old.classes)
        present, *earlier = (differences(member, reader, place) for reader in readers)
        if not all(earlier):
            # A migration is never called for data that the present classes accept.
            found += [each for each in present if each.is_hidden]
        elif present:
            misreading = [of_one for of_one in earlier if all(each.is_hidden for each in of_one)]
            found += chain(present, *misreading)
    return found


def paired_fields(old: Description, new: Description) -> dict[str, tuple[Field | None, Field]]:
    """By its place, each field of ``new`` that reads data of ``old``, after the field that wrote it, if any did."""
    comparison = _Comparison(old, new)
    list(comparison.of_unions(old.type, new.type, ""))
    return comparison.pairs


class _Comparison:
    def __init__(self, old: Description, new: Description) -> None:
        self._old, self._new = old.classes, new.classes
        self._compared: set[tuple[int, int]] = set()
        #: See :func:`paired_fields`.
        self.pairs: dict[str, tuple[Field | None, Field]] = {}

    def of_unions(self, old: Shapes, new: Shapes, place: str) -> Iterator[Difference]:
        if any(each.kind == "any" for each in new):
            return
        for shape in old:
            kinds = (shape.kind, *_WIDER.get(shape.kind, ()))
            match = next((each for kind in kinds for each in new if each.kind == kind), None)
            if match is None:
                now = " | ".join(_name(each, self._new) for each in new)
                is_hidden = shape.kind in _TEXTS and any(each.kind in _TEXTS for each in new)
                yield Difference(f"{place} was {_name(shape, self._old)} and is now {now}", is_hidden)
            elif shape.kind == "class":
                yield from self._of_class(shape.number, [each.number for each in new if each.kind == "class"])
            else:
                yield from self._of_shapes(shape, match, place)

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
            if old.parts[0][0].kind != "any" and not before <= now:
                yield Difference(f"the keys of {place} were {min(before - now)} and are now {min(now)}", is_hidden=True)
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
            if not of_type:
                self.pairs[place] = (was, field)
            yield from of_type

    def _has_other_default(self, was: Field, field: Field) -> bool:
        are_known = bool(was.default and field.default)
        return are_known and was.default != field.default and not is_same_default(self._new, field, was.default)


def _name(shape: Shape, classes: list[Class]) -> str:
    return classes[shape.number].name if shape.kind == "class" else shape.kind


def _is_within(name: str, old: Any, new: Any) -> bool:
    """Whether all values within the old limit of this name are within the new one."""
    if (
        not isinstance(old, int | float)
        or not isinstance(new, int | float)
        or name not in (*_LOWER_LIMITS, *_UPPER_LIMITS)
    ):
        return bool(old == new)
    return bool(old >= new if name in _LOWER_LIMITS else old <= new)


def is_same_default(classes: list[Class], field: Field, default: str) -> bool:
    """Whether the JSON ``default`` of an earlier version means the default of ``field``, a field in ``classes``."""
    try:
        return _is_same(classes, field.type, msgspec.json.decode(default), msgspec.json.decode(field.default))
    except (ValueError, RecursionError, msgspec.MsgspecError):  # a damaged description
        return False


def _is_same(classes: list[Class], shapes: Shapes, old: Any, new: Any) -> bool:
    """Whether two plain JSON values are equal apart from the order of sets, new fields and wider types."""
    if old == new:
        return True
    are_lists = isinstance(old, list) and isinstance(new, list)
    are_dicts = isinstance(old, dict) and isinstance(new, dict)
    for shape in shapes:
        if shape.kind == "decimal" and str(old) == new:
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
