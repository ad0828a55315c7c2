"""A restored machine is exactly like the one that wrote the snapshot, or the snapshot is refused with the field."""

import dataclasses
import enum
import math
import sys
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Sequence
from contextvars import copy_context
from datetime import UTC, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from random import Random
from typing import Any, Generic, NamedTuple, Self, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import dateutil.tz
import msgspec
import pydantic
import pytest

from matchengine import Machine, UnstorableStateError, migration
from matchengine.replication.machines.machine import IS_CHECKED_SNAPSHOT
from matchengine.replication.sessions import SessionMachine
from tiers import ci

T = TypeVar("T")


class Idle(Machine[int, None]):
    def execute(self, command):
        pass


def holder(kind, **options):
    return msgspec.defstruct("Holder", [("field", kind, None)], bases=(Idle,), module=__name__, **options)


def restored(machine, kind=None):
    """As a node restores it, which stops at a field that its classes lack."""
    other = (kind or type(machine))()
    context = copy_context()
    context.run(IS_CHECKED_SNAPSHOT.set, True)
    context.run(other.restore, machine.snapshot())
    return other


class Summer(tzinfo):
    """A zone whose offset depends on the date, and which is not from ``zoneinfo``."""

    def utcoffset(self, moment):
        return moment and timedelta(hours=2 if moment.month > 3 else 1)

    def dst(self, moment):
        return None

    def tzname(self, moment):
        return "UTC+01:00"


class Size(enum.IntEnum):
    SMALL = 1


class Right(enum.IntFlag):
    READ = 1
    WRITE = 2


class Colour(enum.StrEnum):
    RED = "red"


class Job(msgspec.Struct):
    done: bool = False


class UrgentJob(Job):
    limit: float = 1.0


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


class Overdue(Pending):
    days: int = 1


class Page(msgspec.Struct, Generic[T]):  # noqa: UP046 - users write it so too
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
        (tuple[Page[float], Page[Job]], (Page(1), Page(Job()))),
    ],
)
def test_a_value_comes_back_exactly(kind, value):
    machine = holder(kind)(field=value)
    other = restored(machine)
    assert repr(other) == repr(machine)
    assert other.state_hash() == machine.state_hash()
    assert b"$repairs" not in b"".join(machine.snapshot())  # so nodes of 0.5.0 restore it exactly too


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[Price], [Price("shared")] * 2),
        (list[tuple[Rate, Size]], [(Rate(1), Size.SMALL)] * 2),
        (list[Pending], [Pending()] * 2),
        (Basket, basket(total=3)),
        (datetime, MARCH.astimezone(ZoneInfo("UTC"))),
    ],
)
def test_a_state_that_json_restores_only_by_value_gets_repairs(kind, value):
    assert b"$repairs" in b"".join(SessionMachine(holder(kind)(field=value)).snapshot())


class Greenwich(tzinfo):
    """UTC as pytz defines it: with a ``dst`` of zero instead of None."""

    def utcoffset(self, moment):
        return timedelta(0)

    def dst(self, moment):
        return timedelta(0)

    def tzname(self, moment):
        return "UTC"


def parsed_zone(suffix):
    return pydantic.TypeAdapter(datetime).validate_python(f"2027-01-01T00:00{suffix}").tzinfo


@pytest.mark.parametrize(
    "zone", [Greenwich(), dateutil.tz.UTC, dateutil.tz.tzoffset("JST", 32400), parsed_zone("Z"), parsed_zone("-03:00")]
)
def test_a_fixed_zone_of_another_library_comes_back_with_its_offset_and_name(zone):
    moment = MARCH.astimezone(zone)
    [back] = restored(holder(list[datetime])(field=[moment])).field
    for days in (0, 200):
        assert f"{back + timedelta(days):%c %z %Z}" == f"{moment + timedelta(days):%c %z %Z}"


class Doubling(msgspec.Struct):
    numbers: list[int]

    def __post_init__(self):
        self.numbers = self.numbers * 2


def both(value):
    return [value, value]


def moved_to_end():
    ordered = OrderedDict(a=Job(), b=None, c=Job(done=True))
    ordered.move_to_end("a")
    return ordered


BERLIN = ZoneInfo("Europe/Berlin")
TOKENS = [Token(number % 2) for number in range(20)]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[Job], both(Job())),
        (dict[str, list[int]], dict(zip("ab", both([]), strict=True))),
        (list[Box], both(Box([1]))),
        (list[Token], both(Token(1))),
        (tuple[list[Token], set[Token]], (TOKENS, set(TOKENS))),
        (list[list[Job]], both(both(Job()))),
        (list[dict[str, list[int]]], both(defaultdict(list, a=[Size.SMALL]))),
        (list[dict[str, float]], [Counter(a=1), defaultdict(Job)]),
        (dict[str, Job | None], moved_to_end()),
        (list[datetime], [MARCH.astimezone(BERLIN), datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=BERLIN)]),
        (datetime, MARCH.replace(tzinfo=timezone(timedelta(hours=1), "CET"))),
        (list[time], [time(2, 30, fold=1)]),
        (tuple[int, float, Row], (True, False, Row(True, Decimal(1)))),
        (dict[str, float], {"a": math.inf, "b": -math.inf, "c": math.nan, "d": 1}),
        (list[float | None], [math.inf, None]),
        (list[int], [Size.SMALL, Right.READ | Right.WRITE, Right(0)]),
        (dict[int, int], {2: 2, Size.SMALL: Size.SMALL}),
        (set[int], {Size.SMALL, 2}),
        (set[Price], {Price(Colour.RED, 2), Price("blue")}),
        (Size, 1),
        (Decimal, 0.5),
        (set[int], frozenset({1})),
        (bytes, bytearray(b"a")),
        (Sequence[int], (1, 2)),
        (tuple[float, float], Point(1, math.inf)),
        (list[Job], both(UrgentJob(limit=math.inf))),
        (Any, [Size.SMALL, (1, {2: Decimal(3)}), {MARCH.astimezone(BERLIN)}, *both(Basket([1])), b"x", Pending()]),
        (Basket, basket(owner=Job(), total=4)),
        (Doubling, Doubling([1])),
        (list[Pending], [Pending(), Overdue(3)]),
        (set[float], {10**16}),
        (Line, {"price": 2.0, "count": 1, "note": "extra"}),
        (tuple[msgspec.Raw, float], (msgspec.Raw(b'{"a":1,\n"$repairs":[]}'), 1)),
    ],
)
def test_what_json_does_not_show_comes_back_too(kind, value):
    machine = holder(kind)(field=value)
    assert anatomy(restored(machine)) == anatomy(machine)


@pytest.mark.parametrize("options", [{"array_like": True}, {"rename": "upper"}, {"forbid_unknown_fields": True}])
def test_the_options_of_the_machine_make_no_difference(options):
    machine = holder(list[Job], **options)(field=both(Job()))
    assert anatomy(restored(machine)) == anatomy(machine)


def anatomy(value, seen=None):
    """All that a program can learn from a value, found without the code under test."""
    seen = {} if seen is None else seen
    if isinstance(value, list | dict | set | Job | Token | Basket):
        if id(value) in seen:
            return seen[id(value)]
        seen[id(value)] = f"object {len(seen)}"
    if isinstance(value, set | frozenset):
        parts = sorted(value, key=repr)
        return type(value), sorted(repr(anatomy(part, seen)) for part in parts)
    if isinstance(value, dict):
        parts = [*value, *value.values(), getattr(value, "default_factory", None)]
    elif isinstance(value, list | tuple):
        parts = value
    elif isinstance(value, msgspec.Struct):
        parts = msgspec.structs.astuple(value)
    elif dataclasses.is_dataclass(value):
        parts = [part for _, part in sorted(vars(value).items())]
    else:
        return type(value), bytes(value) if isinstance(value, msgspec.Raw) else repr(value)
    return type(value), [anatomy(part, seen) for part in parts]


SCALARS = (0, 1, True, 1.0, -0.0, math.inf, "", "red", None, Size.SMALL, Colour.RED, Decimal("1.0"), MARCH, b"x")


def random_value(chance, made, depth):
    """Anything, with objects from ``made`` in further places."""
    if made and chance.random() < 0.2:
        return chance.choice(made)
    if depth == 0 or chance.random() < 0.2:
        return chance.choice(SCALARS)
    parts = [random_value(chance, made, depth - 1) for _ in range(chance.randrange(4))]
    numbers = [chance.choice((1, Size.SMALL, True, 7)) for _ in parts]
    pairs = list(zip(chance.choice(("abc", (1, 2, 3))), parts, strict=False))
    choices = [parts, tuple(parts), dict(pairs), defaultdict(list, pairs), OrderedDict(pairs), Page(parts)]
    choices += [Basket(numbers), Box(numbers), set(numbers), Point(1, 2.0), UrgentJob()]
    made.append(chance.choice(choices))
    return made[-1]


@pytest.mark.parametrize("seeds", [range(40), *ci([range(40, 400)])])
def test_a_random_state_comes_back_exactly(seeds):
    kind = holder(list[Any])
    for seed in seeds:
        chance, made = Random(seed), []
        machine = kind(field=[random_value(chance, made, 3) for _ in range(3)])
        assert anatomy(restored(machine)) == anatomy(machine), seed


@pytest.mark.nightly
def test_a_fresh_random_state_comes_back_exactly(search):
    test_a_random_state_comes_back_exactly(search(seconds=30, at_least=1000))


class Link(msgspec.Struct):
    left: Link | None = None
    right: Link | None = None
    size: int = 0


def test_a_change_is_found_at_the_end_of_a_long_chain():
    chain = Link(size=Size.SMALL)
    for number in range(150):
        chain = Link(chain, Link()) if number % 2 else Link(Link(), chain)
    machine = holder(Link)(field=chain)
    assert repr(restored(machine)) == repr(machine)


def test_members_of_a_set_with_the_same_json_stay_in_their_other_places():
    machine = holder(tuple[set[Token], list[Token]])(field=(set(TOKENS), TOKENS[:15]))
    members, listed = restored(machine).field
    assert (len(members), len(members & set(listed))) == (20, 15)
    assert repr(listed) == repr(TOKENS[:15])


def test_a_snapshot_computes_no_cached_property_of_the_state():
    machine = holder(list[Basket])(field=[basket(total=3), basket()])
    machine.snapshot()
    assert "total" not in vars(machine.field[1])


def test_a_comparison_takes_no_step_in_python_for_each_object():
    def steps_for(size):
        baskets = {f"{number}": (Basket([number]), Row(number, Decimal(1)), MARCH, 0.5) for number in range(size)}
        machine = holder(dict[str, tuple[Basket, Row, datetime, float]])(field=baskets)
        machine.snapshot()
        steps = []
        tracer = sys.gettrace()
        sys.settrace(lambda _frame, event, _argument: steps.append(event) or sys.gettrace())
        try:
            machine.snapshot()
        finally:
            sys.settrace(tracer)
        return len(steps)

    assert steps_for(300) < steps_for(10) + 290


# --- what no snapshot can hold -----------------------------------------------------------------


def local_size():
    return enum.IntEnum("Size", "SMALL").SMALL


def own_parent():
    link = Link()
    link.left = link
    return link


@dataclasses.dataclass
class Draft:
    def __post_init__(self):
        self.is_new = True


class Stock(msgspec.Struct):
    count: int

    def __post_init__(self):
        assert self.count > 0


def sold_out():
    stock = Stock(1)
    stock.count = 0
    return stock


def draft_without_its_attribute():
    draft = Draft()
    del draft.is_new
    return draft


@pytest.mark.parametrize(
    ("kind", "value", "words", "mended"),
    [
        (dict[str, int], {7: 1}, r"a key of Holder\.field is 7 .* store a value of the declared type", {"7": 1}),
        (list[str], [None], r"\$\.field\[0\].* store a value of the declared type", [""]),
        (list[float], [None], r"Holder\.field\[0\] is None .* store a value of the declared type", [0.0]),
        (list[str], [Path("a")], r"Holder\.field\[0\] cannot be encoded.* store a value of the declared", ["a"]),
        (Draft | None, draft_without_its_attribute(), r"Holder\.field\.is_new .* keep all data in fields", Draft()),
        (Stock, sold_out(), r"AssertionError(?s:.*) let __post_init__ accept", Stock(1)),
        (Link, own_parent(), r"Holder\.field\.left.* store a key instead of the object", Link(size=1)),
        (int, local_size(), r"Holder\.field is .* define Size under a name at the top", Size.SMALL),
        (dict[str, int], defaultdict(lambda: 0), r"Holder\.field is .* define <lambda> under", defaultdict(int)),
        (datetime, MARCH.replace(tzinfo=Summer()), r"Holder\.field is .* from zoneinfo", MARCH.astimezone(BERLIN)),
    ],
)
def test_a_value_that_would_change_is_named_and_the_remedy_works(kind, value, words, mended):
    with pytest.raises(UnstorableStateError, match=words):
        holder(kind)(field=value).snapshot()
    machine = holder(kind)(field=mended)
    assert anatomy(restored(machine)) == anatomy(machine)


# --- other versions of the classes -------------------------------------------------------------


class JobWithOwner(msgspec.Struct, rename={"is_done": "done"}):
    owner: str = "nobody"
    is_done: bool = False


def test_repairs_outlast_new_fields_and_new_names():
    old = holder(dict[str, list[Job]])(field={"a": both(Job(done=True))})
    first, second = restored(old, holder(dict[str, list[JobWithOwner]])).field["a"]
    assert first is second
    assert first == JobWithOwner(is_done=True)


class OldBest(msgspec.Struct):
    record: int = 0


class Best(Idle):
    seconds: float = math.inf
    jobs: list[Job] = []

    @classmethod
    @migration
    def from_record(cls, old: OldBest) -> Self:
        return cls(old.record)


def test_a_repaired_snapshot_is_not_taken_for_an_earlier_class():
    machine = Best(jobs=[UrgentJob()])
    assert anatomy(restored(machine)) == anatomy(machine)


def test_a_field_that_no_repair_brings_back_is_still_missed():
    newer = holder(list[JobWithOwner])(field=both(JobWithOwner()))
    with pytest.raises(ValueError, match=r"lacks the field Job\.owner"):
        restored(newer, holder(list[Job]))


class Queues(Idle):
    waiting: list[Job] = []
    running: list[Job] = []


class RenamedWaiting(Idle):
    queued: list[Job] = []
    running: list[Job] = []


class RenamedRunning(Idle):
    waiting: list[Job] = []
    active: list[Job] = []


@pytest.mark.parametrize(("newer", "name"), [(RenamedWaiting, "waiting"), (RenamedRunning, "running")])
def test_a_renamed_field_is_named_also_if_a_repair_leads_through_it(newer, name):
    job = Job()
    with pytest.raises(ValueError, match=rf"lacks the field {newer.__name__}\.{name}"):
        restored(Queues([job], [job]), newer)


def test_a_version_without_repairs_reads_the_fields():
    kind = holder(tuple[list[Job], str])
    data = b"".join(kind(field=(both(Job()), Colour.RED)).snapshot())
    assert msgspec.json.decode(data, type=kind).field == ([Job(), Job()], "red")


def test_an_enum_that_only_a_repair_names_must_keep_its_name_and_values(monkeypatch):
    kind, module = holder(int), sys.modules[__name__]
    snapshot = list(kind(field=Size.SMALL).snapshot())
    monkeypatch.setattr(module, "Size", enum.IntEnum("Size", "TINY SMALL"))
    with pytest.raises(ValueError, match="member SMALL of Size was 1"):
        kind().restore(snapshot)
    monkeypatch.delattr(module, "Size")
    with pytest.raises(ValueError, match="object of Size; make that name available"):
        kind().restore(snapshot)
    renamed = enum.IntEnum("Format", "SMALL")
    monkeypatch.setattr(module, "Size", renamed, raising=False)
    machine = kind()
    machine.restore(snapshot)
    assert machine.field is renamed.SMALL


@pytest.mark.parametrize(
    "repair",
    [
        '["share",["field",9],["field",0]]',
        '["share",["field",0],["gone"]]',
        '["convert",["field"],"builtins:int"]',
        '["convert",["field"],"builtins:print"]',
        '["replace",["field",0,0],"builtins:int","1"]',
        '["replace",["field"],"this:s","1"]',
        '["rezone",["field"],"../x",null,0]',
        '["explode",[]]',
    ],
)
def test_a_damaged_repair_is_refused(repair):
    with pytest.raises(ValueError, match="snapshot of Holder"):
        holder(list[int])().restore([b'{"field":[1],\n"$repairs":[[%s]]}' % repair.encode()])
    assert "this" not in sys.modules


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
    with pytest.raises(UnstorableStateError, match=r"Indexed\.open is \[\]"):
        machine.snapshot()


def test_a_derived_attribute_follows_the_repairs_and_one_that_is_not_derived_can_become_a_field():
    machine = Indexed(jobs=both(Job()))
    other = restored(machine)
    assert other.open[0] is other.open[1] is other.jobs[0]
    declared = holder(tuple[list[Job], list[Job]])(field=(machine.jobs, machine.open[:1]))
    assert anatomy(restored(declared)) == anatomy(declared)


class Summed(Idle, dict=True):
    prices: list[float] = []

    def __post_init__(self):
        self.total = sum(self.prices)


def test_an_attribute_is_derived_from_the_integers_as_they_come_back():
    machine = Summed(prices=[5])
    assert repr(restored(machine).total) == "5"
    machine.total = 5.0
    with pytest.raises(UnstorableStateError, match=r"Summed\.total is 5\.0"):
        machine.snapshot()
