"""Finds the classes in a declared result type that msgspec cannot encode."""

import inspect
from collections.abc import Iterator
from typing import Any, Final, NamedTuple, get_origin

from msgspec import inspect as info

from matchengine.replication.machines.closed_list import is_record, is_value
from matchengine.replication.machines.places import CONTAINERS

_PLAIN: Final = (str, int, float, list, dict)


class Unencodable(NamedTuple):
    """A class in a result type."""

    name: str
    #: False if some results do without it, such as None or an empty list.
    is_in_every_result: bool


def unencodable_in(result: Any) -> Unencodable | None:
    """The class that matters most; None if the type has none."""
    found = _unencodable_in(info.type_info(result), set(), is_certain=True)
    return max(found, key=lambda each: each.is_in_every_result, default=None)


def _unencodable_in(kind: Any, visited: set[object], *, is_certain: bool) -> Iterator[Unencodable]:
    if isinstance(kind, info.CustomType):
        custom = get_origin(kind.cls) or kind.cls
        if not _may_be_encoded(custom):
            yield Unencodable(custom.__name__, is_certain)
    elif (id(kind), is_certain) not in visited:  # a record may contain itself
        visited.add((id(kind), is_certain))
        for part, is_required in _parts_of(kind):
            yield from _unencodable_in(part, visited, is_certain=is_certain and is_required)


def _parts_of(kind: Any) -> Iterator[tuple[info.Type, bool]]:
    """The types directly inside a type, and whether every value has one of them."""
    if isinstance(kind, info.Metadata):
        yield kind.type, True
    yield from ((each, True) for each in getattr(kind, "item_types", ()))
    yield from ((field.type, field.required) for field in getattr(kind, "fields", ()))
    yield from ((each, False) for each in getattr(kind, "types", ()))
    yield from ((getattr(kind, name), False) for name in ("item_type", "value_type") if hasattr(kind, name))


def _may_be_encoded(custom: Any) -> bool:
    """A value is encoded by its own class, which may be more specific than the declared one."""
    if not isinstance(custom, type) or inspect.isabstract(custom) or getattr(custom, "_is_protocol", False):
        return True
    is_encoded = is_record(custom) or issubclass(custom, CONTAINERS) or any(map(is_value, custom.__mro__))
    covers_plain_json = any(issubclass(each, custom) for each in _PLAIN)
    return is_encoded or covers_plain_json or any(map(_may_be_encoded, type.__subclasses__(custom)))
