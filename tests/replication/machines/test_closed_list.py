"""Whatever a state holds, its snapshot fails or restores what ``copy.deepcopy`` makes of it."""

import enum
import re
from collections import Counter, OrderedDict, defaultdict, deque
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime, time
from decimal import Decimal
from fractions import Fraction
from functools import cached_property, partial
from random import Random
from types import FunctionType, MethodType
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import attrs
import msgspec
import pytest

from matchengine import Machine, UnstorableStateError
from tiers import ci


class Holder(Machine[int, None], dict=True):
    items: list[Any] = []

    def execute(self, command):
        self.items = [each for each in self.items if each is not REMOVED and NOBODY is not each and each != USUAL]

    @cached_property
    def size(self):
        return len(self.items)


class Colour(enum.StrEnum):
    RED = "red"


@dataclass(frozen=True)
class Frozen:
    part: Any


class FrozenStruct(msgspec.Struct, frozen=True):
    part: Any


@attrs.define(unsafe_hash=True)
class Hashed:
    part: Any = attrs.field(eq=False)


class Named(NamedTuple):
    part: Any


class Stack(list):
    pass


class Window(deque):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.title = "recent"


class Tally:
    def __init__(self, count):
        self.count = count


REMOVED = "<removed>"
NOBODY = Frozen("nobody")
USUAL = Frozen("usual")
SLOW = Tally(1)
FAST = Tally(2)


def adder(number):
    return lambda other: other + number


@dataclass
class Table:
    """Its attributes are of unlisted classes."""

    seed: int

    def __post_init__(self):
        self.dice = Random(self.seed)
        self.step = self.deal
        self.window = Window()
        self.pattern = re.compile(r"a+")
        self.odds = Fraction(1, 3)
        self.bonus = adder(1)
        self.limit = partial(min, 5)
        self.tally = Tally(0)
        self.pace = SLOW
        self.wins = defaultdict(int)

    def deal(self):
        self.step = self.roll

    def roll(self):
        self.dice.random()

    @cached_property
    def double(self):
        return 2 * self.seed


USES = [
    Table.deal,
    Table.roll,
    lambda table: table.double,
    lambda table: table.window.append(1),
    lambda table: vars(table.tally).update(count=4),
    lambda table: vars(table).update(pattern=re.compile(r"b+")),
    lambda table: vars(table).update(odds=Fraction(1, 2)),
    lambda table: vars(table).update(bonus=adder(2)),
    lambda table: vars(table).update(limit=partial(min, 6)),
    lambda table: vars(table).update(pace=FAST),
    lambda table: vars(table).update(wins=defaultdict(float)),
]
ZONES = (None, UTC, ZoneInfo("UTC"), ZoneInfo("Asia/Tokyo"))
VALUES = [None, True, 1, -0.0, "a", b"a", Decimal("1.0"), Colour.RED]
VALUES += [time(9, tzinfo=zone) for zone in ZONES] + [datetime(2030, 1, 1, tzinfo=zone) for zone in ZONES]


def draw(chance, made, depth, *, with_unlisted):
    if made and chance.random() < 0.25:
        return chance.choice(made)
    if with_unlisted and chance.random() < 0.1:
        table = Table(1)
        chance.choice(USES)(table)
        made.append(table if chance.random() < 0.9 else chance.choice([deque([1]), Tally(1), object()]))
        return made[-1]
    if depth == 0:
        return chance.choice(VALUES)
    parts = [draw(chance, made, depth - 1, with_unlisted=with_unlisted) for _ in range(chance.randint(1, 2))]
    pairs = list(zip("ba", parts, strict=False))
    choices = [parts, tuple(parts), Stack(parts), dict(pairs), OrderedDict(pairs), defaultdict(list, pairs)]
    choices += [record(parts[0]) for record in (Frozen, FrozenStruct, Hashed, Named)]
    made.append(chance.choice([*choices, Counter("aab"), {1, 2}, frozenset("ab"), bytearray(b"a")]))
    return made[-1]


def walk(value, seen):
    """Classes, attributes, order and sharing, found without the code under test."""
    if isinstance(value, (*map(type, VALUES), type, re.Pattern, Fraction, partial)):
        return type(value), repr(value)
    if id(value) in seen:
        return seen[id(value)]
    seen[id(value)] = len(seen)
    names = sorted({*getattr(value, "__dict__", ()), "part", "default_factory"})
    attributes = [(name, walk(getattr(value, name, None), seen)) for name in names]
    return type(value), attributes, [walk(part, seen) for part in contents(value)]


def contents(value):
    match value:
        case dict():
            return [*value, *value.values()]
        case set() | frozenset():
            return sorted(value)
        case Random():
            return [repr(value.getstate())]
        case MethodType():
            return [value.__name__, value.__self__]
        case FunctionType():
            return [value(0)]
    return value if isinstance(value, list | tuple | deque | bytearray) else []


def restored(items):
    other = Holder()
    other.restore(Holder(items).snapshot())
    return other.items


@pytest.mark.parametrize("with_unlisted", [False, True])
@pytest.mark.parametrize("seeds", [range(60), *ci([range(60, 400)])])
def test_a_snapshot_is_exact_and_fails_only_for_unlisted_classes(seeds, with_unlisted):
    refused = []
    for seed in seeds:
        chance, made = Random(seed), []
        items = [draw(chance, made, 3, with_unlisted=with_unlisted) for _ in range(3)]
        wanted = walk(deepcopy(items), {})
        try:
            assert walk(restored(items), {}) == wanted, seed
        except UnstorableStateError:
            refused.append(seed)
        assert walk(items, {}) == wanted, seed
    assert bool(refused) == with_unlisted, refused
    assert SLOW.count == 1


@pytest.mark.nightly
@pytest.mark.parametrize("with_unlisted", [False, True])
def test_the_same_holds_with_fresh_seeds(search, with_unlisted):
    test_a_snapshot_is_exact_and_fails_only_for_unlisted_classes(search(seconds=30, at_least=1000), with_unlisted)


def test_unlisted_objects_that_are_made_again_keep_the_snapshot():
    table = Table(1)
    table.tally.count = table.double
    assert walk(restored([table]), {}) == walk([table], {})


def test_an_unlisted_object_that_has_changed_is_named():
    table = Table(1)
    table.roll()
    with pytest.raises(UnstorableStateError, match=r"Holder\.items\[1\]\.dice is a Random.* keep all data in fields"):
        restored([Table(1), table])


@pytest.mark.parametrize("sentinel", [REMOVED, NOBODY, object()])
def test_a_sentinel_is_refused_with_the_remedy(sentinel):
    with pytest.raises(UnstorableStateError, match=r"Holder\.items\[0\] .* use a member of an enum"):
        restored([sentinel])


def test_a_constant_that_is_compared_by_value_is_no_sentinel():
    assert restored([USUAL]) == [USUAL]


STANDARD = Frozen("standard")
EXPRESS = Frozen("express")
CANCELLED = Frozen("cancelled")
RETURNED = Frozen("returned")


def label(terms=STANDARD, *, speed=EXPRESS):
    if terms is STANDARD:
        terms = None
    return terms, EXPRESS is speed


def is_cancelled(order=STANDARD):
    return order is CANCELLED


def is_returned(orders, order=RETURNED):
    order = orders[0]
    return order is RETURNED


def test_a_constant_that_only_shows_an_omitted_argument_is_no_sentinel():
    assert restored([STANDARD, EXPRESS]) == [STANDARD, EXPRESS]


@pytest.mark.parametrize("sentinel", [CANCELLED, RETURNED])
def test_a_parameter_with_another_default_or_a_new_value_still_shows_a_sentinel(sentinel):
    with pytest.raises(UnstorableStateError, match="compares by identity"):
        restored([sentinel])


@pytest.mark.parametrize("cache", [{}, {"size": 2}])
def test_a_restore_replaces_what_the_machine_has_cached(cache):
    leader, follower = Holder([1, 2]), Holder([1])
    vars(leader).update(cache)
    assert follower.size == 1
    follower.restore(leader.snapshot())
    assert vars(follower) == cache
