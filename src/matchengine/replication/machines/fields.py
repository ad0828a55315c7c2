"""The fields of the classes that msgspec encodes: structs, dataclasses and attrs classes."""

import dataclasses
from functools import cache, cached_property
from typing import Any

import msgspec


@cache
def field_names(kind: Any) -> tuple[str, ...]:
    """The names of the fields in Python; empty for any other class."""
    if issubclass(kind, msgspec.Struct):
        return tuple(kind.__struct_fields__)
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else getattr(kind, "__attrs_attrs__", ())
    return tuple(field.name for field in fields)


def is_cached_property(kind: type, name: str) -> bool:
    """Whether reading the attribute stores its value in the object."""
    return isinstance(getattr(kind, name, None), cached_property)


def set_field(owner: object, name: str, value: object) -> None:
    """Sets a field or another attribute, also of a frozen object."""
    if not isinstance(owner, msgspec.Struct):
        object.__setattr__(owner, name, value)
    elif name in owner.__struct_fields__:
        msgspec.structs.force_setattr(owner, name, value)
    else:
        vars(owner)[name] = value
