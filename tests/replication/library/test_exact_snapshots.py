"""A restored machine is exactly like the one that wrote the snapshot, or the snapshot is refused with the field."""

import dataclasses
import enum
from collections import defaultdict
from datetime import UTC, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from functools import cached_property
from typing import Any, Generic, NamedTuple, TypedDict, TypeVar

import msgspec
import pytest

from matchengine import Machine, MachineError

T = TypeVar("T")


class Idle(Machine[int, None]):
    def execute(self, command):
        pass


def holder(kind, **options):
    return msgspec.defstruct("Holder", [("field", kind, None)], bases=(Idle,), **options)


def restored(machine, kind=None):
    other = (kind or type(machine))()
    other.restore(machine.snapshot())
    return other


class Summer(tzinfo):
    """A zone whose offset depends on the date; not every system has the database of ``zoneinfo``."""

    def utcoffset(self, moment):
        return moment and timedelta(hours=2 if moment.month > 3 else 1)

    def dst(self, moment):
        return None

    def tzname(self, moment):
        return "UTC+01:00"


class Size(enum.IntEnum):
    SMALL = 1


class Job(msgspec.Struct):
    done: bool = False


class UrgentJob(Job):
    pass


class Price(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    note: str = ""
    net_price: float = 1.5


class Row(msgspec.Struct, array_like=True, tag=True):
    count: int
    price: Decimal


class Box(msgspec.Struct, frozen=True):
    items: list[int]


class Token(msgspec.Struct, frozen=True, eq=False):
    number: int


class Pending(msgspec.Struct, tag=True):
    pass


class Page(msgspec.Struct, Generic[T]):
    first: T


class Point(NamedTuple):
    x: float
    y: float


class Line(TypedDict):
    count: int
    price: float


@dataclasses.dataclass(frozen=True)
class Rate:
    percent: float


@dataclasses.dataclass
class Basket:
    prices: list[int]

    @cached_property
    def total(self):
        return sum(self.prices)


def basket(**attributes):
    made = Basket([1, 2])
    vars(made).update(attributes)
    return made


MARCH = datetime(2027, 3, 27, 9, tzinfo=UTC)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (dict[int, float], {2: 0, 1: 0.0, 3: -0.0, 4: -7, 5: 1e22}),
        (list[float], [2**53 + 1, 10**30, 1.0]),
        (tuple[Decimal, ...], (0, Decimal(0), Decimal("1.10"), Decimal("1E+2"), Decimal("-0"), Decimal("sNaN"))),
        (dict[float, float], {2: 2, 1.0: 1.0}),
        (dict[Decimal, int], {2: 2, Decimal(1): 1}),
        (set[float], {1, 2.0}),
        (frozenset[tuple[str, Decimal]], frozenset({("a", 1)})),
        (set[Price], {Price(net_price=2)}),
        (list[Price], [Price(), Price(net_price=2), Price("5E0,")]),
        (Row | None, Row(1, 2)),
        (Point, Point(1, 2.0)),
        (Line, {"price": 2, "count": 1}),
        (Rate, Rate(3)),
        (tuple[Any, float], ({"5E0": [1, 1.0, True, 10**30]}, 1)),
        (list[datetime], [MARCH, MARCH.replace(tzinfo=None), MARCH.astimezone(timezone(timedelta(hours=1)))]),
        (list[Price], [Price("shared")] * 2),
        (list[tuple[Rate, Size]], [(Rate(1.0), Size.SMALL)] * 2),
        (list[Pending], [Pending()] * 2),
        (tuple[Page[float], Page[Job]], (Page(1), Page(Job()))),
        (Basket, basket(total=3)),
    ],
)
def test_a_value_comes_back_exactly(kind, value):
    machine = holder(kind)(field=value)
    other = restored(machine)
    assert repr(other) == repr(machine)
    assert other.state_hash() == machine.state_hash()


@pytest.mark.parametrize(
    ("kind", "value", "place"),
    [
        (list[Job], [Job()] * 2, r"field\[1\] and Holder\.field\[0\]"),
        (dict[str, list[int]], dict(zip("ab", [[]] * 2, strict=True)), r"field\['b'\] and Holder\.field\['a'\]"),
        (list[Box], [Box([1])] * 2, r"field\[1\]\.items and Holder\.field\[0\]\.items"),
        (list[Token], [Token(1)] * 2, r"field\[1\] and Holder\.field\[0\]"),
        (datetime, MARCH.replace(tzinfo=Summer()), "field is "),
        (datetime, MARCH.replace(tzinfo=timezone(timedelta(hours=1), "CET")), "field is "),
        (list[time], [time(2, 30, fold=1)], r"field\[0\] is "),
        (int, True, "field"),
        (list[int], [Size.SMALL], r"field\[0\] is "),
        (dict[int, int], {Size.SMALL: 1}, "field is "),
        (set[int], {Size.SMALL}, "field is "),
        (Size, 1, "field is "),
        (Decimal, 0.5, "field is "),
        (set[int], frozenset({1}), "field is "),
        (bytes, bytearray(b"a"), "field is "),
        (tuple[float, float], Point(1.0, 2.0), "field is "),
        (Job, UrgentJob(), "field is "),
        (list[dict[str, int]], [defaultdict(int)], r"field\[0\] is "),
        (Any, [Size.SMALL], r"field\[0\] is "),
        (Basket, basket(owner="a"), r"field\.owner "),
        (Basket, basket(total=4), r"field\.total is 4"),
    ],
)
def test_a_value_that_would_change_is_named(kind, value, place):
    with pytest.raises(MachineError, match=rf"(Holder|\$)\.{place}"):
        holder(kind)(field=value).snapshot()


def test_an_integer_is_converted_if_it_was_stored_under_the_type_int():
    old = holder(tuple[int, float])(field=(1, 2))
    assert repr(restored(old, holder(tuple[Decimal, float])).field) == "(Decimal('1'), 2)"


def test_a_version_without_marks_reads_a_marked_snapshot():
    kind = holder(tuple[float, Decimal, dict[float, int], dict[Decimal, int]])
    data = b"".join(kind(field=(1, 2, {3: 0}, {4: 0})).snapshot())
    assert repr(msgspec.json.decode(data, type=kind).field) == "(1.0, Decimal('2'), {3.0: 0}, {Decimal('4'): 0})"


class Indexed(Idle, dict=True):
    jobs: list[Job] = []

    def __post_init__(self):
        self.open = [job for job in self.jobs if not job.done]


def test_what_post_init_derives_is_derived_again():
    machine = Indexed(jobs=[Job(), Job(done=True)])
    other = restored(machine)
    assert [job is other.jobs[0] for job in other.open] == [True]
    machine.open.clear()
    with pytest.raises(MachineError, match=r"Indexed\.open is \[\]"):
        machine.snapshot()
