"""Flat copies of any object's data, which show whether the data has changed within this process.

Data is what compares by value, an object of the program's own classes, a ``Random`` and an ``itertools.count``.  All
else is a tool, such as a logger, a metric, a lock or a function, and what happens inside a tool does not count.

Rule of this file: what a read leaves behind is no data, such as a cached property or a default in a ``defaultdict``.
"""

import builtins
import dis
import inspect
import sys
from collections import OrderedDict, defaultdict, deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, lru_cache
from itertools import chain, compress, count, repeat
from operator import is_not
from types import FunctionType, MemberDescriptorType
from typing import Any, Final, NamedTuple

from matchengine.replication.machines.closed_list import is_listed, is_record, is_value, recipe_of
from matchengine.replication.machines.constants import is_of_program
from matchengine.replication.machines.fields import is_cached_property

_INSTALLED: Final = ("site-packages", "dist-packages")
_COLLECTIONS: Final = (OrderedDict, dict, list, tuple, set, frozenset, deque)
#: An object may make new parts whenever it is asked, without end.
_MAX_DEPTH: Final = 1000
#: An array reveals its numbers as bytes.
_BYTES_PER_VALUE: Final = 256


def is_data(value: object) -> bool:
    """Whether a change of the object counts."""
    kind: Any = type(value)
    return _is_class_of_data(kind)


@cache
def _is_class_of_data(kind: Any) -> bool:
    hands_out_numbers = kind is count or hasattr(kind, "getrandbits")
    if is_record(kind) or is_value(kind) or hands_out_numbers:
        return True
    is_code = any("__call__" in vars(each) or "__get__" in vars(each) for each in kind.__mro__)
    compares_by_value = inspect.getattr_static(kind, "__eq__") is not object.__eq__
    return not is_code and (compares_by_value or is_own(kind.__module__))


def is_own(module: str) -> bool:
    """Whether the module is the program's, and not from an installed library."""
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    return is_of_program(module) and not any(directory in file for directory in _INSTALLED)


class _Visit(NamedTuple):
    """Objects of one class, and the parts that they had."""

    kind: type
    group: list[Any]
    parts: list[object]
    #: Reads add keys to a ``defaultdict``, which are no parts, but count for the size.
    keys: int

    def is_untouched(self) -> bool:
        if _keys_in(self.kind, self.group) != self.keys:
            return False
        parts = _parts_of(self.kind, self.group)
        if len(parts) != len(self.parts) or not {self.kind}.issuperset(map(type, self.group)):
            return False
        # A length is a new object each time, unless it is small.
        replaced = compress(count(), map(is_not, parts, self.parts, strict=True))
        return all(_are_equal_integers(parts[place], self.parts[place]) for place in replaced)


def _keys_in(kind: type, group: Iterable[Any]) -> int:
    return sum(map(len, group)) if kind is defaultdict else 0


def _are_equal_integers(one: object, other: object) -> bool:
    return type(one) is int and type(other) is int and one == other


@dataclass(frozen=True)
class Contents:
    """Equal for equal data.  ``size`` is the number of values that were visited."""

    size: int = field(compare=False)
    columns: list[object]
    #: The dicts of libraries that may fill themselves when they are read, such as a calendar of holidays.
    lazy_tables: list[Any] = field(compare=False)
    visits: list[_Visit] = field(compare=False)

    def is_untouched(self) -> bool:
        """Whether all objects still have the very same parts, which is far quicker to tell than their new contents."""
        try:
            return all(map(_Visit.is_untouched, self.visits))
        except Exception:  # noqa: BLE001 - as in contents_of
            return False


def contents_of(value: object) -> Contents:
    """Visits all objects of one depth and class together, so that the loops over a large table run in C."""
    columns: list[object] = []
    lazy_tables: list[Any] = []
    visits: list[_Visit] = []
    size = 0
    numbers: dict[int, int] = {}
    counter = count()
    kept_alive: list[object] = []  # a freed part would pass its id on
    level = [value]
    while level and len(kept_alive) < _MAX_DEPTH:
        kept_alive.append(level)
        size += len(level)
        kinds = list(map(type, level))
        columns.append(kinds)
        groups: dict[type, list[Any]] = defaultdict(list)
        for kind, each in zip(kinds, level, strict=True):
            groups[kind].append(each)
        level = []
        for kind, group in groups.items():
            if is_value(kind):
                columns.append(group)
            elif is_data(group[0]):
                unseen = {id(each): each for each in group if id(each) not in numbers}
                columns.append(list(map(numbers.setdefault, map(id, group), counter, strict=False)))
                if _may_be_lazy(kind):
                    lazy_tables += unseen.values()
                visit = _Visit(kind, list(unseen.values()), [], _keys_in(kind, unseen.values()))
                with suppress(Exception):  # a command must not fail because a constant cannot be examined
                    visit.parts.extend(_parts_of(kind, visit.group))
                visits.append(visit)
                level += visit.parts
        size += sum(map(len, groups.get(defaultdict, ())))  # the defaults are no parts, but they take time
        size += sum(map(len, groups.get(bytes, ()))) // _BYTES_PER_VALUE
    return Contents(size, columns, lazy_tables, visits)


def _may_be_lazy(kind: type) -> bool:
    return issubclass(kind, dict) and kind.__getitem__ is not dict.__getitem__ and not is_own(kind.__module__)


def _parts_of(kind: Any, group: list[Any]) -> list[object]:
    layout = _layout_of(kind)
    if layout is None:
        return list(map(_recipe_of, group))
    parts: list[object] = []
    if issubclass(kind, defaultdict):
        parts += _items_of(dict, list(map(_without_defaults, group)))
    elif layout.collection:
        parts += _items_of(layout.collection, group)
    for name in layout.names:
        parts += map(getattr, group, repeat(name), repeat(None))
    if layout.has_dict:
        attributes: list[Any] = list(map(vars, group))
        for name in dict.fromkeys(chain.from_iterable(attributes)):
            if not is_cached_property(kind, name):
                parts += [name, *map(dict.get, attributes, repeat(name))]
    return parts


def _items_of(collection: Any, group: list[Any]) -> list[object]:
    items = [*map(collection.__len__, group), *chain.from_iterable(map(collection.__iter__, group))]
    if issubclass(collection, dict):
        items += chain.from_iterable(map(collection.values, group))
    return items


class _Layout(NamedTuple):
    """Where the objects of a class keep their parts."""

    collection: type | None
    names: list[str]
    has_dict: bool


@cache
def _layout_of(kind: Any) -> _Layout | None:
    """None for a class that must be asked for its parts."""
    collection = next((each for each in _COLLECTIONS if issubclass(kind, each)), None)
    if collection is kind or kind is defaultdict:
        return _Layout(collection, [], has_dict=False)
    is_copied_plainly = kind.__getstate__ is object.__getstate__ and kind.__reduce__ is object.__reduce__
    shows_its_parts = is_record(kind) or is_copied_plainly or issubclass(kind, defaultdict)
    if not is_listed(kind) or not shows_its_parts:
        return None
    members = (member for owner in kind.__mro__ for member in vars(owner).items())
    slots = [name for name, member in members if type(member) is MemberDescriptorType and not name.startswith("__")]
    return _Layout(collection, slots, has_dict=bool(kind.__dictoffset__))


def _recipe_of(value: object) -> list[object]:
    if type(value) is count:  # newer versions of Python do not copy it
        return [repr(value)]
    try:
        parts = recipe_of(value) or []
    except Exception:  # noqa: BLE001 - a library's object may refuse a copy with any error
        return []
    return [_without_caches(type(value), part) for part in parts if part is not None]


def _without_caches(kind: type, part: object) -> object:
    """Reading a constant may fill its cached properties."""
    if type(part) is not dict:
        return part
    return {key: each for key, each in part.items() if not (isinstance(key, str) and is_cached_property(kind, key))}


def _without_defaults(table: Any) -> dict[object, object]:
    items = dict(table)
    if not items or not _makes_a_constant(table.default_factory):
        return items
    default = table.default_factory()
    return {key: each for key, each in items.items() if not _is_default(each, default)}


def _is_default(value: object, default: object) -> bool:
    if type(value) is not type(default):
        return False
    return (_without_defaults(value) if isinstance(value, defaultdict) else value) == default


@lru_cache
def _makes_a_constant(factory: object) -> bool:
    """Whether a call has no effect.  Another factory may hand out ids, and a call on one node would use one up."""
    if isinstance(factory, type):
        return is_value(factory) or factory in (*_COLLECTIONS, defaultdict)
    if not isinstance(factory, FunctionType) or factory.__closure__ or factory.__defaults__:
        return False
    used: list[object] = []
    for step in dis.get_instructions(factory):
        is_attribute = step.opname in ("LOAD_ATTR", "LOAD_METHOD")
        if step.opname == "LOAD_GLOBAL":
            used.append(factory.__globals__.get(step.argval, getattr(builtins, step.argval, object)))
        elif is_attribute and used:
            used.append(inspect.getattr_static(used.pop(), step.argval, object))
        elif step.opname.startswith(("STORE", "IMPORT", "MAKE_FUNCTION")):
            return False
    return all(_makes_a_constant(each) if isinstance(each, type) else is_value(type(each)) for each in used)
