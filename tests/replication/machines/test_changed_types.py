"""A change of a stored type is refused in place, and a backup with ``restore`` gives all replicas one state."""

import dataclasses
import enum
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, Self, TypedDict
from uuid import UUID

import msgspec
import pytest
from backend_nodes import ALONE
from library_nodes import TIMEOUT_S, back_up
from tests.replication.conftest import on_each_backend

from matchengine import Machine, MachineError, Node, NodeConfig, UnstorableStateError, migration, restore
from matchengine.cluster.processes import free_addresses
from matchengine.replication.machines.differences import differences, misfits, replaced_types
from matchengine.replication.machines.machine import codec_of
from matchengine.replication.machines.shapes import Description, describe

Letter = enum.Enum("Letter", {"A": "a"})
Letters = enum.Enum("Letter", {"A": "a", "B": "b"})


class Point(msgspec.Struct):
    x: int


@dataclasses.dataclass
class DataPoint:
    x: int


class TuplePoint(NamedTuple):
    x: int


class DictPoint(TypedDict):
    x: int


HARMLESS = [
    (int, int | None),
    (int, int | float),
    (int, int | Decimal),
    (str, str | list[str]),
    (Annotated[int, msgspec.Meta(le=5)], int),
    (Letter, Letters),
    (Literal["a"], str),
    (Point, DataPoint),
    (dict[str, list[int]], Any),
    (list[str], list),
]
COUNTED = [
    (int, float),
    (int, Decimal),
    (float, Decimal),
    (float, float | int),
    (int | float, float),
    (set[int], list[int]),
    (set[int], frozenset[int]),
    (list[int], tuple[int, ...]),
    (tuple[int, int], list[int]),
    (tuple[int], TuplePoint),
    (bytes, bytearray),
    (str, Letter),
    (Literal["a"], Letter),
    (str, UUID),
    (dict[str, int], dict[int, int]),
    (dict[str, int], Point),
    (Point, DictPoint),
    (dict[str, list[int | None]], dict[str, list[float | None]]),
    (float, Any),
    (Decimal, Any),
    (Point, Any),
    (list[Letter], Any),
    (dict[int, int], Any),
    (Any, msgspec.Raw),
]


def hidden(old, new):
    return [each for each in misfits(old, [new], "it") if each.is_hidden]


def without_python_types(plain):
    """The plain JSON of descriptions as 0.5.0 wrote it."""
    if isinstance(plain, dict):
        return {key: without_python_types(part) for key, part in plain.items() if key != "python"}
    return list(map(without_python_types, plain)) if isinstance(plain, list | tuple) else plain


@pytest.mark.parametrize(("old", "new"), HARMLESS, ids=str)
def test_a_type_in_which_old_values_behave_as_before_is_no_difference(old, new):
    assert not misfits(describe(old), [describe(new)], "it")
    assert not hidden(describe(new), describe(old)), "old nodes take part in a rolling upgrade"


@pytest.mark.parametrize(("old", "new"), COUNTED, ids=str)
def test_any_other_type_is_a_difference_that_reading_would_not_show(old, new):
    assert hidden(describe(old), describe(new))
    assert hidden(describe(new), describe(old))


def test_an_unchanged_type_is_no_difference_from_the_description_of_an_earlier_release():
    for kind in dict.fromkeys(kind for pair in HARMLESS + COUNTED for kind in pair):
        now = describe(kind)
        earlier = msgspec.convert(without_python_types(msgspec.to_builtins(now)), Description)
        for old, new in (now, now), (earlier, now), (now, earlier):
            assert not misfits(old, [new], "it"), kind


def test_a_conversion_does_not_hide_another_meaning_inside_it():
    old = describe(set[enum.Enum("Status", "OPEN PAID")])
    new = describe(list[enum.Enum("Status", "OPEN VOID PAID")])
    assert [each.is_conversion for each in differences(old, new, "it")] == [True, False]


@pytest.mark.parametrize(
    ("old", "new", "is_counted"),
    [
        (float, Decimal, True),
        (dict[str, float], dict[str, int], True),
        (dict[int, int], dict[int, Decimal], True),
        (set[str], list[str], True),
        (int, int, False),
        (list[str], str, False),
    ],
)
def test_a_new_name_does_not_hide_another_arithmetic_or_order(old, new, is_counted):
    before = describe(msgspec.defstruct("Till", [("euros", old)]))
    after = describe(msgspec.defstruct("Till", [("money", new)]))
    assert bool(replaced_types(before, after)) is is_counted


# --- on nodes ------------------------------------------------------------------------------


def sums(command, key, value):
    class Sums(Machine[command, str]):
        sums: dict[key, value] = {}

        def execute(self, amount):
            self.sums[7] = self.sums.get(7, 0) + amount
            return repr(self.sums[7])

    return Sums


Floats = sums(float, int, float)
Integers = sums(int, int, int)
Widened = sums(int, int, Decimal)


class OldSums(msgspec.Struct):
    sums: dict[int, float]


class Decimals(sums(Decimal, int, Decimal)):
    @classmethod
    @migration
    def from_floats(cls, old: OldSums) -> Self:
        return cls({key: Decimal(f"{value:.2f}") for key, value in old.sums.items()})


class Renamed(Machine[float, str]):
    exact: dict[int, Decimal] = {}

    def execute(self, amount):
        self.exact[7] = self.exact.get(7, 0) + Decimal(str(amount))
        return repr(self.exact[7])

    @classmethod
    @migration
    def from_floats(cls, old: OldSums) -> Self:
        return cls(Decimals.from_floats(old).sums)


@pytest.fixture
def config(tmp_path, engine, request):
    """Makes the settings of a node by its name."""
    if engine != "matchengine":
        request.getfixturevalue("go_programs")

    def make(name, **settings):
        (address,) = free_addresses(1)
        return NodeConfig(name, address, tmp_path / name, timing=ALONE, engine=engine, **settings)

    return make


async def answers(config, machine, *commands, snapshot=False, backup=None):
    async with Node(config, machine()) as node, node.client(timeout_s=TIMEOUT_S) as client:
        found = [await client.apply(command) for command in commands]
        if snapshot:
            await node.snapshot()
        if backup:
            await back_up(node, backup)
    return found


@on_each_backend
@pytest.mark.parametrize(
    ("old", "first", "new", "then", "answer"),
    [
        (Floats, [0.1, 0.7], Decimals, Decimal("-0.8"), "Decimal('0.00')"),
        (Floats, [0.1, 0.7], Renamed, -0.8, "Decimal('0.00')"),
        (Integers, [10], Widened, 1, "Decimal('11')"),
    ],
    ids=["with a migration", "under a new name", "without code"],
)
async def test_the_refusal_names_a_way_that_converts_the_state(config, tmp_path, old, first, new, then, answer):
    founder = config("a", bootstrap=True)
    await answers(founder, old, *first, snapshot=True)
    with pytest.raises(MachineError, match=r"\.sums was .*`matchengine backup`.*matchengine\.restore"):
        await answers(founder, new)
    await answers(founder, old, backup=tmp_path / "backup")
    restored = config("b")
    restore(tmp_path / "backup", restored, new())
    assert await answers(restored, new, then) == [answer]


async def test_the_type_of_a_command_counts_without_a_snapshot(config):
    founder = config("a", bootstrap=True)
    await answers(founder, Floats, 0.1)
    with pytest.raises(MachineError, match="the command was float and is now decimal"):
        await answers(founder, Decimals)


async def test_a_wrong_annotation_can_be_corrected_while_no_snapshot_exists(config):
    founder = config("a", bootstrap=True)
    with pytest.raises(UnstorableStateError):
        await answers(founder, sums(int, str, int), 1, snapshot=True)
    assert await answers(founder, Integers, 1, snapshot=True) == ["2"]
    assert await answers(founder, Integers, 1) == ["3"]


def record_as_an_earlier_release(directory, *machines):
    codecs = map(codec_of, machines)
    versions = [{"command": each.commands[0].description, "state": each.state_descriptions[0]} for each in codecs]
    record = without_python_types(msgspec.to_builtins({"format": 1, "versions": versions}))
    (directory / "classes.json").write_bytes(msgspec.json.encode(record))


@pytest.mark.parametrize(
    ("old", "command", "new", "answer"),
    [(Integers, 1, Widened, "Decimal('2')"), (Integers, 1, Floats, "2.0"), (Floats, 0.5, Renamed, "Decimal('1.00')")],
    ids=["state", "command", "under a new name"],
)
async def test_a_directory_whose_types_an_earlier_release_has_changed_opens(
    config, tmp_path, old, command, new, answer
):
    founder = config("a", bootstrap=True)
    await answers(founder, old, command, snapshot=True)
    record_as_an_earlier_release(tmp_path / "a", old, new)
    assert await answers(founder, new, command) == [answer]


def till(command, *earlier):
    """Counts its commands; each of the ``earlier`` commands has a migration."""

    def migration_from(kind):
        def convert(cls, old):
            return command(*msgspec.structs.astuple(old))

        convert.__annotations__ = {"old": kind, "return": command}
        return classmethod(migration(convert))

    def execute(self, command):
        self.count += 1
        return self.count

    members = {"execute": execute, **{f"from_{kind.__name__}": migration_from(kind) for kind in earlier}}

    class Counting(Machine[command, int]):
        count: int = 0

    return msgspec.defstruct("Till", [], bases=(Counting,), namespace=members)


async def test_a_type_that_an_earlier_release_has_changed_can_be_renamed_and_then_needs_its_migration(config, tmp_path):
    whole = msgspec.defstruct("Whole", [("quantity", int)])
    widened = msgspec.defstruct("Widened", [("quantity", float)])
    renamed = msgspec.defstruct("Renamed", [("amount", float)])
    founder = config("a", bootstrap=True)
    await answers(founder, till(whole), whole(1))
    record_as_an_earlier_release(tmp_path / "a", till(whole), till(widened), till(renamed, widened))
    assert await answers(founder, till(renamed, widened), renamed(0.5)) == [2]
    with pytest.raises(MachineError, match="quantity"):
        await answers(founder, till(renamed))


async def test_classes_that_a_release_below_level_6_has_recorded_are_not_new(config, tmp_path, earlier_release):
    class Add(msgspec.Struct):
        amount: int

    def adding(command):
        class Adding(Machine[command, int]):
            def execute(self, command):
                return command.amount

        return Adding

    with earlier_release(5) as settings:
        founder = config("a", bootstrap=True, **settings)
        await answers(founder, adding(Add), Add(1))
    record_as_an_earlier_release(tmp_path / "a", adding(Add), adding(Add | None))
    assert await answers(founder, adding(Add), Add(2)) == [2]
