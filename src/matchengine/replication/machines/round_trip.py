"""Finds the places in a state that do not survive being written as JSON and read back.

Rules of this file.  ``==`` is not enough.  A restored state is the same if every object in it has the same class, the
same attributes and the same contents in the same order, and if the same places share a record or a container.
What cannot be compared counts as different.  A machine must not depend on the three things that may differ: the order
of a set, the class of a time zone with a fixed offset, and the identity of a frozen object in a derived attribute.

Commands wait for the comparison, so it takes no step in Python for a value that is the same.  It works on columns, such
as the prices of all orders, in loops that run in C.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime, time, timedelta, tzinfo
from decimal import Decimal
from enum import Enum
from functools import cache
from itertools import accumulate, chain, compress, count, repeat
from operator import attrgetter, eq, is_, is_not, methodcaller, not_
from types import MemberDescriptorType, ModuleType
from typing import Any, Final, NamedTuple
from zoneinfo import ZoneInfo

import msgspec

from matchengine.replication.machines.closed_list import SAME_IF_EQUAL, is_listed, is_record, is_value, recipe_of
from matchengine.replication.machines.constants import Constants, constants_near
from matchengine.replication.machines.fields import field_names, is_cached_property
from matchengine.replication.machines.places import (
    CONTAINERS,
    MISSING,
    Path,
    is_edited_in_place,
    rank_in_set,
    stored_names,
)

#: What msgspec raises for a value that it cannot encode; a lone surrogate is a ValueError.
ENCODE_ERRORS: Final = (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError)


class Change(NamedTuple):
    """A place whose ``value`` has come back as ``restored``.  Nothing inside that value was compared."""

    path: Path
    value: Any
    restored: Any
    #: The class and the stored name of the innermost attribute that contains the place.
    field: tuple[type, str]
    #: Another place of the same object, if the change is that the two have become separate objects.
    #: It is ``path`` itself for a cached property that only has to be computed again.
    shared_with: Path | None = None
    is_sentinel: bool = False
    #: Whether the change is that a separate object has become the object of another place.
    is_merged: bool = False

    @property
    def is_empty_cache(self) -> bool:
        """Whether the place is a cached property that only has to be computed again."""
        return self.shared_with == self.path


class _Column(NamedTuple):
    """Values, their restored counterparts, and the path for each row."""

    values: list[Any]
    restored: list[Any]
    path_of: Callable[[int], Path]
    field: tuple[type, str]
    #: For each container between the field and the values: whether they are in its keys.
    nesting: tuple[bool, ...] = ()

    def only(self, is_wanted: Iterable[bool]) -> _Column:
        wanted = list(is_wanted)
        rows = list(compress(count(), wanted))
        path_of = self.path_of
        values = list(compress(self.values, wanted))
        restored = list(compress(self.restored, wanted))
        return _Column(values, restored, lambda row: path_of(rows[row]), self.field, self.nesting)

    def without_identical(self) -> _Column:
        """An object that is on both sides, such as a function or a logger, belongs to the program."""
        return self.only(map(is_not, self.values, self.restored, strict=True))

    def change_at(self, row: int, shared_with: Path | None = None) -> Change:
        return Change(self.path_of(row), self.values[row], self.restored[row], self.field, shared_with)

    def attribute(self, kind: Any, name: str) -> _Column:
        step = stored_names(kind).get(name, name)
        path_of = self.path_of
        values = _attributes(self.values, name)
        restored = _attributes(self.restored, name)
        return _Column(values, restored, lambda row: (*path_of(row), step), (kind, step))

    def items(self, items_in: Callable[[Any], Iterable[Any]], *, are_keys: bool = False) -> _Column:
        """The contents of containers, each of which is as long as its counterpart."""
        starts = list(accumulate(map(len, self.values), initial=0))
        path_of_owner = self.path_of

        def path_of(row: int) -> Path:
            owner = bisect_right(starts, row) - 1
            position = row - starts[owner]
            return (*path_of_owner(owner), ~position if are_keys else position)

        values = list(chain.from_iterable(map(items_in, self.values)))
        restored = list(chain.from_iterable(map(items_in, self.restored)))
        return _Column(values, restored, path_of, self.field, (*self.nesting, are_keys))


def _merged(columns: list[_Column]) -> Iterator[_Column]:
    """One column for each field.  Otherwise each node of a binary tree would have columns of its own."""
    groups: defaultdict[object, list[_Column]] = defaultdict(list)
    for column in columns:
        groups[column.field, column.nesting].append(column)
    return map(_joined, groups.values())


def _joined(columns: list[_Column]) -> _Column:
    if len(columns) == 1:
        return columns[0]
    paths = _Paths()
    for column in columns:
        paths.add(column)
    values = list(chain.from_iterable(column.values for column in columns))
    restored = list(chain.from_iterable(column.restored for column in columns))
    return columns[0]._replace(values=values, restored=restored, path_of=paths.path_of)


class _Paths:
    """Numbers the rows of several columns, and finds the path for a number."""

    def __init__(self) -> None:
        self._starts = [0]
        self._paths: list[Callable[[int], Path]] = []

    def add(self, column: _Column) -> range:
        """Returns the numbers of its rows."""
        start = self._starts[-1]
        self._starts.append(start + len(column.values))
        self._paths.append(column.path_of)
        return range(start, self._starts[-1])

    def path_of(self, number: int) -> Path:
        column = bisect_right(self._starts, number) - 1
        return self._paths[column](number - self._starts[column])


def changes_of(state: object, restored: object) -> list[Change]:
    """The outermost places in which two machines of one class differ: those in fields first."""
    return _Comparison().changes_of(state, restored)


class _Comparison:
    """Needs no recursion, because a state may be as deep as msgspec allows."""

    def __init__(self) -> None:
        self._changes: list[Change] = []
        self._open: list[_Column] = []
        self._sets: list[_Column] = []
        self._unlisted: list[_Column] = []
        #: Kept alive, so that no other object gets the id of one of their parts.
        self._recipes: list[_Column] = []
        self._constants = Constants({}, {})
        self._known_classes: set[type] = set()
        # Each place of a record or a container gets a number.  These have the first one, by the object's id.
        self._first_places: dict[int, int] = {}
        self._first_restored_places: dict[int, int] = {}
        self._places = _Paths()
        #: True for what ``__post_init__`` makes.  It decides there which frozen objects are one, and no repair can.
        self._is_in_derived = False
        self._frozen_pairs: set[tuple[int, int]] = set()

    def changes_of(self, state: object, restored: object) -> list[Change]:
        kind: Any = type(state)
        root = self._with_same_sharing(_Column([state], [restored], lambda _: (), (kind, "")))
        self._learn_constants(kind)
        # An object that is also in a derived attribute must have its first place in a field.
        fields = set(stored_names(kind).values())
        for attribute in self._attribute_columns(kind, root):
            self._is_in_derived = attribute.field[1] not in fields
            self._compare_deeply(attribute)
        self._is_in_derived = True
        # No repair reaches into an unlisted object, so those wait until all else is the same.
        return self._changes or self._change_of_unlisted()

    def _compare_deeply(self, outermost: _Column) -> None:
        self._open.append(outermost)
        while self._open or self._sets:
            for column in self._next_columns():
                self._compare(column)

    def _change_of_unlisted(self) -> list[Change]:
        """The first unlisted object that was not made again from the same parts, if there is one."""
        columns = self._unlisted
        self._unlisted = []
        for column in columns:
            values, restored = (list(map(recipe_of, side)) for side in (column.values, column.restored))
            recipes = _Column(values, restored, lambda row: (row,), column.field)
            self._recipes.append(recipes)
            self._compare_deeply(self._where_same(recipes, map(is_not, values, repeat(None))))
            if inner := self._changes or self._change_of_unlisted():
                return [column.change_at(int(inner[0].path[0]))]
        return []

    def _next_columns(self) -> Iterator[_Column]:
        """The members of sets come last, because their other places help to pair them."""
        if self._open:
            columns = self._open
            self._open = []
        else:
            columns = [sets.items(self._members_of) for sets in self._sets]
            self._sets = []
        return _merged(columns)

    def _compare(self, column: _Column) -> None:
        kinds = set(map(type, column.values))
        if len(kinds) == 1 and kinds == set(map(type, column.restored)):
            self._compare_instances(kinds.pop(), column)
            return
        column = self._where_same(column, map(is_, map(type, column.values), map(type, column.restored), strict=True))
        # In the order of the rows, so that every node writes the same snapshot.
        kinds_in_order = dict.fromkeys(map(type, column.values))
        for kind in kinds_in_order:
            instances = column if len(kinds_in_order) == 1 else column.only(_are_of(kind, column.values))
            self._compare_instances(kind, instances)

    def _compare_instances(self, kind: Any, column: _Column) -> None:
        self._learn_constants(kind)
        self._note_sentinels(kind, column)
        if not is_value(kind):
            self._compare_objects(kind, column)
        elif not _are_surely_same(kind, column.values, column.restored):
            self._where_same(column, map(eq, map(_essence, column.values), map(_essence, column.restored), strict=True))

    def _compare_objects(self, kind: Any, column: _Column) -> None:
        if issubclass(kind, type | ModuleType):
            self._where_same(column, map(is_, column.values, column.restored, strict=True))
            return
        is_container = issubclass(kind, CONTAINERS)
        is_data = is_container or is_record(kind)
        if not is_data:
            column = column.without_identical()
        column = self._with_new_pairs(column) if self._counts_by_value(kind) else self._with_same_sharing(column)
        column = self._without_other_constants(column)
        if not column.values:
            return
        if is_container:
            column = self._where_same(column, map(eq, map(len, column.values), map(len, column.restored), strict=True))
            self._open_items(kind, column)
        self._open += self._attribute_columns(kind, column)
        if not is_listed(kind):
            self._unlisted.append(column)
        elif kind is object or issubclass(kind, bytearray):
            self._where_same(column, map(eq, column.values, column.restored, strict=True))

    def _counts_by_value(self, kind: Any) -> bool:
        return self._is_in_derived and not is_edited_in_place(kind)

    def _with_new_pairs(self, column: _Column) -> _Column:
        """Objects that count by value may still refer to each other, so each pair is compared once."""
        pairs = list(zip(map(id, column.values), map(id, column.restored), strict=True))
        are_new = list(map(not_, map(self._frozen_pairs.__contains__, pairs)))
        self._frozen_pairs.update(pairs)
        return column.only(are_new)

    def _learn_constants(self, kind: Any) -> None:
        if kind not in self._known_classes and is_record(kind):
            self._known_classes.add(kind)
            self._constants.named.update(constants_near(kind).named)
            self._constants.sentinels.update(constants_near(kind).sentinels)

    def _note_sentinels(self, kind: type, column: _Column) -> None:
        sentinels = self._constants.sentinels
        if kind not in map(type, sentinels.values()):
            return
        for row in compress(count(), map(sentinels.__contains__, map(id, column.values))):
            is_copied = column.values[row] is not column.restored[row]
            # A repair finds the very member of an enum, and no other constant.
            if is_copied and not issubclass(kind, Enum | bool):
                self._changes.append(column.change_at(row)._replace(is_sentinel=True))

    def _without_other_constants(self, column: _Column) -> _Column:
        """A constant that ``__post_init__`` puts in another object's place is replaced whole, and never edited."""
        named = self._constants.named
        if named.keys().isdisjoint(map(id, column.restored)):
            return column
        pairs = zip(column.values, column.restored, strict=True)
        return self._where_same(column, (value is restored or id(restored) not in named for value, restored in pairs))

    def _attribute_columns(self, kind: Any, column: _Column) -> Iterator[_Column]:
        """The fields of objects of one class, and whatever else any of them holds."""
        declared = _declared_attributes(kind)
        for name in declared:
            yield column.attribute(kind, name)
        if not column.values or not hasattr(column.values[0], "__dict__"):
            return
        held = set().union(*map(vars, column.values), *map(vars, column.restored))
        for name in sorted(held.difference(declared)):
            # Asking the other objects would compute their cached properties, and so change the state.
            holders = column.only(map(_is_held, repeat(name), column.values, column.restored))
            if is_cached_property(kind, name):
                holders = self._where_cached(kind, name, holders)
            yield holders.attribute(kind, name).without_identical()

    def _where_cached(self, kind: type, name: str, holders: _Column, /) -> _Column:
        """A property that is computed later may get another value, so an empty cache is a change."""
        if self._counts_by_value(kind):
            return holders
        are_cached = [name in vars(each) for each in holders.restored]
        for row in compress(count(), map(not_, are_cached)):
            path = (*holders.path_of(row), name)
            self._changes.append(Change(path, vars(holders.values[row])[name], MISSING, (kind, name), path))
        return holders.only(are_cached)

    def _open_items(self, kind: type, containers: _Column) -> None:
        if issubclass(kind, dict):
            self._open.append(containers.items(iter, are_keys=True))
            self._open.append(containers.items(methodcaller("values")))
        elif not issubclass(kind, set | frozenset):
            self._open.append(containers.items(iter))
        elif not _are_same_plain_sets(containers):
            self._sets.append(containers)

    def _members_of(self, members: Iterable[object]) -> list[object]:
        """Members with the same JSON are interchangeable, unless they have another place that tells them apart."""

        def rank(member: object) -> tuple[str, int]:
            place = self._first_places.get(id(member)) or self._first_restored_places.get(id(member), 0)
            return rank_in_set(member), place

        return sorted(members, key=rank)

    def _where_same(self, column: _Column, are_same: Iterable[bool]) -> _Column:
        """The rows that are the same; the others are noted as changes."""
        flags = list(are_same)
        if all(flags):
            return column
        for row in compress(count(), map(not_, flags)):
            self._changes.append(column.change_at(row))
        return column.only(flags)

    def _with_same_sharing(self, column: _Column) -> _Column:
        """The rows whose objects are met for the first time, on both sides.  Notes where the sides share otherwise."""
        numbers = list(self._places.add(column))
        firsts = list(map(self._first_places.setdefault, map(id, column.values), numbers, strict=True))
        restored_firsts = list(
            map(self._first_restored_places.setdefault, map(id, column.restored), numbers, strict=True)
        )
        if firsts == restored_firsts == numbers:
            return column
        are_new = []
        for row, (number, first, restored_first) in enumerate(zip(numbers, firsts, restored_firsts, strict=True)):
            if first == number != restored_first:
                self._changes.append(column.change_at(row)._replace(is_merged=True))
            elif first != restored_first:
                self._changes.append(column.change_at(row, self._places.path_of(first)))
            are_new.append(first == restored_first == number)
        return column.only(are_new)


def _are_of(kind: type, values: list[Any]) -> Iterator[bool]:
    return map(is_, map(type, values), repeat(kind))


# --- the parts of objects ------------------------------------------------------------------


def _are_same_plain_sets(sets: _Column) -> bool:
    """Pairing the members takes steps in Python, which equal sets of strings or of integers do not need."""
    kinds = set(map(type, chain.from_iterable(sets.values + sets.restored)))
    return len(kinds) <= 1 and kinds <= SAME_IF_EQUAL and sets.values == sets.restored


def _attributes(owners: list[Any], name: str) -> list[Any]:
    try:
        return list(map(attrgetter(name), owners))
    except AttributeError:
        return [getattr(owner, name, MISSING) for owner in owners]


def _is_held(name: str, owner: object, restored: object) -> bool:
    return name in vars(owner) or name in vars(restored)


@cache
def _declared_attributes(kind: type) -> tuple[str, ...]:
    owners = [each for each in kind.__mro__ if "__slots__" in vars(each)]
    slots = [name for each in owners for name, member in vars(each).items() if isinstance(member, MemberDescriptorType)]
    factory = ["default_factory"] if issubclass(kind, defaultdict) else []
    return tuple(dict.fromkeys((*field_names(kind), *slots, *factory)))


# --- scalars -------------------------------------------------------------------------------


def _are_surely_same(kind: type, values: list[Any], restored: list[Any]) -> bool:
    """A quick proof that the :func:`_essence` of all rows is the same."""
    if issubclass(kind, float):
        return array("d", values).tobytes() == array("d", restored).tobytes()
    if issubclass(kind, Decimal):
        return list(map(str, values)) == list(map(str, restored))
    views: tuple[Callable[[Any], object], ...] = ()
    if issubclass(kind, datetime | time):
        views = (attrgetter("tzinfo.__class__", "tzinfo"), attrgetter("fold"), methodcaller("tzname"))
    return values == restored and all(list(map(view, values)) == list(map(view, restored)) for view in views)


def _essence(value: object) -> object:
    """All that a program can learn from a scalar, given its class."""
    if isinstance(value, float | Decimal):
        return repr(value)  # shows the sign of a zero and the exponent, and equals itself for NaN
    if isinstance(value, datetime | time):
        return value.isoformat(), value.fold, _essence_of_zone(value.tzinfo), value.tzname()
    return value


def _essence_of_zone(zone: tzinfo | None) -> object:
    if isinstance(zone, ZoneInfo):
        return type(zone), zone.key
    # Each library has its own class for UTC, and all of them compute alike.
    offset = _fixed_offset(zone)
    return (type(zone), zone) if offset is None else offset


def _fixed_offset(zone: tzinfo | None) -> timedelta | None:
    """Only a zone with a fixed offset has an offset without a date."""
    try:
        return None if zone is None else zone.utcoffset(None)
    except AttributeError, TypeError:  # a program's own zone may count on a date
        return None
