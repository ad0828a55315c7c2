"""What a type looks like in JSON, as data that can be stored.

The classes of this file are the format of ``classes.json`` (docs/specifications/files.md).  Names of Python classes are
only for messages.

Files of old releases lack some keys: ``members`` and ``drops_bits`` in 0.4.0, and ``python`` up to 0.5.0.  That key
tells apart types with the same JSON, so a type that was recorded without it fits each of those.
"""

from collections.abc import Iterable, Iterator
from enum import Enum, Flag
from functools import reduce
from itertools import chain, repeat
from operator import or_
from typing import Any, Final, NamedTuple, get_origin

import msgspec
from msgspec import inspect as info
from msgspec.structs import replace

#: Kinds that differ in Python only.
_SAME: Final = {"vartuple": "list", "frozenset": "set", "bytearray": "bytes", "memoryview": "bytes", "raw": "any"}
#: The kinds that stand for several types.
_AMBIGUOUS: Final = frozenset({*_SAME.values(), "class"})
LOWER_LIMITS: Final = ("gt", "ge", "min_length")
UPPER_LIMITS: Final = ("lt", "le", "max_length")
_LIMITS: Final = (*LOWER_LIMITS, *UPPER_LIMITS, "multiple_of", "pattern", "tz")
#: The values of structs and of dataclasses behave alike.
_CLASSES: Final[dict[type, str]] = {
    info.StructType: "object",
    info.DataclassType: "object",
    info.TypedDictType: "typeddict",
    info.NamedTupleType: "namedtuple",
}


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
    #: The type in Python, where the other fields leave it open.  Releases up to 0.5.0 did not record it.
    python: str = ""

    def __post_init__(self) -> None:
        if not all(self.parts) or (self.kind == "dict" and len(self.parts) != 2):
            raise ValueError(f"a {self.kind} lacks the type of a part")

    def python_type(self) -> str:
        """What a value is decoded to, such as ``frozenset`` or ``enum``; empty if that was not recorded."""
        if self.members:
            return "enum"
        if self.values or self.kind in _AMBIGUOUS:
            return self.python
        return self.kind


type Shapes = tuple[Shape, ...]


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
    #: By place in its start value, the names of the class there.  Releases up to 0.6.0 did not record them.
    start_classes: dict[str, tuple[str, ...]] = {}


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
        return tuple(replace(shape, python=shape.kind) for shape in _choices(list(kind.values), {}))
    if isinstance(kind, info.CustomType):
        # msgspec accepts plain JSON that is an instance of the class, as all JSON is of ``object``.
        return (Shape("any", python="any") if _takes_plain_json(kind.cls) else Shape("custom"),)
    if isinstance(kind, info.StructType | info.DataclassType | info.TypedDictType | info.NamedTupleType):
        if kind.cls not in numbers:
            numbers[kind.cls] = len(classes)
            classes.append(described := Class(kind.cls.__name__, is_array=isinstance(kind, info.NamedTupleType)))
            omits = False
            if isinstance(kind, info.StructType):
                described.is_array = kind.array_like
                omits = _plain_class(kind.cls).__struct_config__.omit_defaults
                described.tag = None if kind.tag is None else (kind.tag_field or "", kind.tag)
            described.fields = tuple(_field(each, _shapes(each.type, classes, numbers), omits) for each in kind.fields)
        return (Shape("class", number=numbers[kind.cls], python=_CLASSES[type(kind)]),)
    name = type(kind).__name__.removesuffix("Type").lower()
    parts = [getattr(kind, part) for part in ("item_type", "key_type", "value_type") if hasattr(kind, part)]
    inner = tuple(_shapes(part, classes, numbers) for part in getattr(kind, "item_types", parts))
    limits = {limit: value for limit in _LIMITS if (value := getattr(kind, limit, None)) is not None}
    stored_as = _SAME.get(name, name)
    return (Shape(stored_as, inner, limits=limits, python=name if stored_as in _AMBIGUOUS else ""),)


def _plain_class(kind: Any) -> Any:
    """``Page`` for ``Page[int]``, which hides the special attributes of its class."""
    return get_origin(kind) or kind


def _drops_bits(kind: type[Enum]) -> bool:
    """True for a flag with the boundary CONFORM."""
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
    except TypeError, ValueError:  # there is none, or it cannot be stored
        text = ""
    is_unset = default is factory is msgspec.NODEFAULT  # msgspec.UNSET, or an optional key of a typed dict
    return Field(field.encode_name, shapes, field.required, text, not field.required and (omits_defaults or is_unset))


# --- one type ------------------------------------------------------------------------------


def classes_in(kind: Any) -> list[Any]:
    """The classes that occur in the type, in the order of :attr:`Description.classes`."""
    classes: dict[object, int] = {}
    _shapes(info.type_info(kind), [], classes)
    return list(classes)


def has_post_init(kind: Any) -> bool:
    """Whether a class that occurs in the type has a ``__post_init__`` that the program has written."""
    owners = (owner for each in classes_in(kind) for owner in _plain_class(each).__mro__)
    methods = (vars(owner)["__post_init__"] for owner in owners if "__post_init__" in vars(owner))
    return not all(getattr(method, "is_added", False) for method in methods)


def class_named_by(description: Description, data: bytes) -> str:
    """The member of a union with whose tag the JSON ``data`` begins, or else all members, by name."""
    classes = [description.classes[shape.number] for shape in description.type if shape.kind == "class"]
    for each in classes:
        if each.tag and data.startswith(_start_of(each.tag, is_array=each.is_array)):
            return each.name
    return " | ".join(name_of(shape, description.classes) for shape in description.type)


def name_of(shape: Shape, classes: list[Class]) -> str:
    """What messages call a member of a union."""
    if shape.kind == "class":
        return classes[shape.number].name
    return (shape.python_type() or shape.kind).removeprefix("var")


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
