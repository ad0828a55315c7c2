"""Finds the place in a state that does not survive being written as JSON and read back.

Rule of this file: ``==`` is not enough.  A restored state is the same if every object in it has the same class, the
same attributes and the same contents in the same order, and if the same places share an object whose identity matters.
Only the order of a set may differ, on which a machine must not depend.
"""

from __future__ import annotations

import reprlib
from collections.abc import Iterable, Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache
from itertools import count, repeat
from types import MemberDescriptorType
from typing import Any, Final, TypeAlias
from uuid import UUID

import msgspec

from matchengine.replication.contracts.fields import field_names
from matchengine.replication.contracts.ordering import result_json

#: What msgspec raises for a value that it cannot encode; a lone surrogate is a ValueError.
ENCODE_ERRORS: Final = (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError)
#: The search for an unencodable value ends at this depth, because a state may contain itself.
_MAX_DEPTH: Final = 8
#: Equal values of one of these classes cannot be told apart.
_PLAIN: Final = frozenset({str, int, bytes, date, timedelta, UUID})
_SCALARS: Final = (*_PLAIN, float, Decimal, time, Enum, type(None))
_CONTAINERS: Final = (dict, list, tuple, set, frozenset)

#: The forms in which a place is named after its owner.
_FIELD: Final = "{owner}.{label}"
_ITEM: Final = "{owner}[{label!r:.40}]"
_KEY: Final = "a key of {owner}"
_MEMBER: Final = "a member of {owner}"
#: The name of the state, or a place's owner, form and label.  Only a place that is reported is put into words.
_Place: TypeAlias = "str | tuple[_Place, str, object]"
#: A form, and the labels and values of the parts that it names.
_Parts: TypeAlias = tuple[str, Iterable[object], Iterable[object]]
_MISSING: Final = object()


def unencodable_place(value: object, place: str, depth: int = 0) -> str:
    """The innermost place in ``value`` that msgspec cannot encode; ``value`` itself is at ``place``."""
    for form, labels, parts in _parts(value) if depth < _MAX_DEPTH else ():
        for label, part in zip(labels, parts, strict=False):
            try:
                msgspec.json.encode(part)
            except ENCODE_ERRORS:
                return unencodable_place(part, _named((place, form, label)), depth + 1)
    return place


def first_change(value: object, restored: object, place: str) -> str:
    """Where and how ``restored`` differs from ``value``, and the remedy; ``""`` if it does not."""
    return _Comparison().first_change(value, restored, place)


class _Comparison:
    """Visits each place once, and without recursion, because a state may be as deep as msgspec allows."""

    def __init__(self) -> None:
        self._open: list[tuple[Any, Any, _Place]] = []
        #: For the id of each object on either side whose identity matters: its counterpart, and its first place.
        self._seen: dict[int, tuple[object, _Place]] = {}

    def first_change(self, value: object, restored: object, place: str) -> str:
        self._open.append((value, restored, place))
        while self._open:
            if change := self._change_at(*self._open.pop()):
                return change
        return ""

    def _change_at(self, value: Any, restored: Any, place: _Place) -> str:
        kind = value.__class__
        if kind is not restored.__class__:
            return _changed(value, restored, place, "declare the exact type, or store a value of the declared type")
        if isinstance(value, _SCALARS):
            is_same = _essence(value) == _essence(restored)
            return "" if is_same else _changed(value, restored, place, "store what is lost in a field of its own")
        if _has_identity(kind):
            if seen := self._seen.get(id(value)) or self._seen.get(id(restored)):
                counterpart, first_place = seen
                is_same = counterpart is restored
                return "" if is_same else _split(first_place, place, is_shared=id(value) in self._seen)
            self._seen[id(value)] = (restored, place)
            self._seen[id(restored)] = (value, place)
        names = _attributes(value, restored)
        self._add(place, (_FIELD, names, _values(value, names)), _values(restored, names))
        if not isinstance(value, _CONTAINERS):
            is_same = bool(names) or _is_record(kind) or value == restored
            return "" if is_same else _changed(value, restored, place, "store only what msgspec can encode")
        if len(value) != len(restored):
            return _changed(value, restored, place, "declare the exact type, and keep all data in fields")
        if isinstance(value, set | frozenset):
            members, counterparts = _paired_members(value, restored)
            self._add(place, (_MEMBER, repeat(None), members), counterparts)
        else:
            for parts, (_, _, others) in zip(_parts(value), _parts(restored), strict=True):
                self._add(place, parts, others)
        return ""

    def _add(self, owner: _Place, parts: _Parts, others: Iterable[object]) -> None:
        form, labels, values = parts
        for label, value, other in zip(labels, values, others, strict=False):
            kind = type(value)
            is_same = value is other or (kind in _PLAIN and kind is type(other) and value == other)
            if not is_same:
                self._open.append((value, other, (owner, form, label)))


def _parts(value: Any) -> Iterator[_Parts]:
    """The contents or the fields of ``value``."""
    if isinstance(value, dict):
        yield _ITEM, value, value.values()
        yield _KEY, repeat(None), value
    elif isinstance(value, list | tuple):
        yield _ITEM, count(), value
    elif isinstance(value, set | frozenset):
        yield _MEMBER, repeat(None), value
    elif names := field_names(value.__class__):
        yield _FIELD, names, _values(value, names)


def _values(owner: object, names: tuple[str, ...]) -> list[object]:
    return [getattr(owner, name, _MISSING) for name in names]


def _paired_members(members: Iterable[object], restored: Iterable[object]) -> tuple[list[object], list[object]]:
    """The members of two sets in the same order.  Objects that compare by identity are paired by their JSON."""
    unpaired = {member: member for member in restored}
    paired = [member for member in members if member in unpaired]
    others = [member for member in members if member not in unpaired]
    counterparts = [unpaired.pop(member) for member in paired]
    return paired + sorted(others, key=result_json), counterparts + sorted(unpaired, key=result_json)


def _essence(value: object) -> object:
    """All that a program can learn from a scalar, given its class."""
    if isinstance(value, float | Decimal):
        return repr(value)  # shows the sign of a zero and the exponent, and equals itself for NaN
    if isinstance(value, datetime | time):
        # Only a zone with a fixed offset has an offset without a date.
        offset = None if value.tzinfo is None else value.tzinfo.utcoffset(None)
        return value.isoformat(), value.fold, offset, value.tzname()
    return value


def _attributes(value: Any, restored: object) -> tuple[str, ...]:
    """The fields of two objects of one class, and whatever else either of them holds, except for functions."""
    declared = _declared_attributes(value.__class__)
    if not hasattr(value, "__dict__"):
        return declared
    held = vars(restored) | vars(value)
    others = (name for name, part in held.items() if name not in declared and not callable(part))
    return (*declared, *others)


@cache
def _declared_attributes(kind: type) -> tuple[str, ...]:
    owners = [each for each in kind.__mro__ if "__slots__" in vars(each)]
    slots = [name for each in owners for name, member in vars(each).items() if isinstance(member, MemberDescriptorType)]
    return tuple(dict.fromkeys((*field_names(kind), *slots)))


def _is_record(kind: type) -> bool:
    return any(hasattr(kind, name) for name in ("__struct_fields__", "__dataclass_fields__", "__attrs_attrs__"))


@cache
def _has_identity(kind: Any) -> bool:
    """Whether sharing an instance differs from copying it: it can change, or it equals only itself."""
    if issubclass(kind, msgspec.Struct):
        options = kind.__struct_config__
        if not kind.__struct_fields__ and not options.dict:  # only a tag, so nothing in it can change
            return not options.eq
    elif hasattr(kind, "__dataclass_params__"):
        options = kind.__dataclass_params__
    else:
        # By Python's convention, what compares by value and can change has no hash.
        return kind.__hash__ is None or kind.__eq__ is object.__eq__
    return not (options.frozen and options.eq)


def _changed(value: object, restored: object, place: _Place, remedy: str) -> str:
    if value is _MISSING or restored is _MISSING:
        return f"{_named(place)} is an attribute that a snapshot does not hold; declare it as a field"
    if isinstance(value, datetime | time) and type(value) is type(restored):
        remedy = "store it in UTC, and the name of its time zone in another field"
    return f"{_named(place)} is {_shown(value)} and would come back as {_shown(restored)}; {remedy}"


def _split(first: _Place, second: _Place, *, is_shared: bool) -> str:
    change = "one object and would come back as two" if is_shared else "two objects and would come back as one"
    remedy = "keep the object in one place and its key in the other, store a copy, or make its class frozen"
    return f"{_named(first)} and {_named(second)} are {change}; {remedy}"


def _named(place: _Place) -> str:
    steps = []
    while not isinstance(place, str):
        place, form, label = place
        steps.append((form, label))
    for form, label in reversed(steps):
        place = form.format(owner=place, label=label)
    return place


def _shown(value: object) -> str:
    text = repr(value) if isinstance(value, datetime | time) else reprlib.repr(value)
    return f"{text} ({type(value).__name__})"
