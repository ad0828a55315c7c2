"""A node never reads stored commands or a snapshot as something else than they were."""

import dataclasses
import enum
from collections import deque
from contextlib import nullcontext
from decimal import Decimal
from typing import Annotated, Literal, Self

import msgspec
import pytest
from backend_nodes import ALONE
from library_nodes import back_up, stop_without_snapshot
from tests.replication.conftest import on_each_backend

from matchengine import Entry, Machine, MachineError, Node, NodeConfig, RefusedError, migration
from matchengine.cluster.processes import free_addresses
from matchengine.errors import DataDirError
from matchengine.replication.machines.defaults import changed_defaults
from matchengine.replication.machines.differences import differences
from matchengine.replication.machines.machine import codec_of
from matchengine.replication.machines.shapes import describe
from matchengine.replication.sessions import SessionMachine
from restored_backups import restore_backup


def put(*fields, **options):
    return msgspec.defstruct("Put", fields, **options)


def machine(command, *fields, **options):
    """A machine that keeps the keys of its commands."""

    class Keys(Machine[command, None]):
        keys: list[str] = []

        def execute(self, command):
            self.keys.append(command.key)

    return msgspec.defstruct("Store", fields, bases=(Keys,), **options)


class Tree(msgspec.Struct):
    children: list[Tree]


Status, Inserted = enum.Enum("Status", "OPEN PAID"), enum.Enum("Status", "OPEN CANCELLED PAID")
KEY, TTL = ("key", str), ("ttl", int, 0)
Put, PutWithTtl, Other = put(KEY), put(KEY, TTL), msgspec.defstruct("Other", [], tag=True)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (Put, PutWithTtl, ""),
        (put(KEY, tag=True), put(KEY, tag=True) | Other, ""),
        (list[int], list[int | None], ""),
        (Tree, Tree, ""),
        (Status, enum.Enum("Status", "OPEN SETTLED CANCELLED"), ""),
        (dict[Status, int], dict[Inserted, int], "PAID of it was 2 and is now 3"),
        (enum.Flag("Right", "READ WRITE"), enum.Flag("Right", "READ LIST WRITE"), "WRITE of it was 2 and is now 4"),
        (Put, put(("name", str, msgspec.field(name="key"))), ""),
        (Put, put(KEY, ("ttl", int)), "Put.ttl is now required"),
        (dict[str, PutWithTtl], dict[str, Put], "Put.ttl was removed or renamed"),
        (put(("key", str | None)), Put, "Put.key was none and is now str"),
        (int, Annotated[int, msgspec.Meta(ge=0)], "narrower limit ge=0"),
        (Literal["a", "b"], Literal["a"], "no longer allows ['b']"),
        (put(KEY, tag=True) | Other, put(KEY, tag="Set") | Other, "tag type='Put'"),
        (Put, put(KEY, tag=True) | Other, "without a tag"),
        (Put, put(KEY, array_like=True), "array_like=False"),
        (put(KEY, ("b", str), array_like=True), put(("b", str), KEY, array_like=True), "place of Put.key"),
        (put(TTL, omit_defaults=True), put(("ttl", int, 5), omit_defaults=True), "had the default 0"),
        (put(TTL, omit_defaults=True), put(("ttl", int, 5)), "had the default 0"),
    ],
)
def test_what_counts_as_a_difference(old, new, words):
    found = "; ".join(each.text for each in differences(describe(old), describe(new), "it"))
    assert words in found if words else not found


@pytest.fixture
def run(tmp_path, engine, request):
    """Runs a node on one directory; returns its machine."""
    if engine != "matchengine":
        request.getfixturevalue("go_programs")

    async def life(kind, *commands, snapshot=False, **settings):
        config = NodeConfig("a", address, tmp_path, bootstrap=True, timing=ALONE, engine=engine, **settings)
        async with Node(config, kind()) as node, node.client(timeout_s=120) as client:
            for command in commands:
                await client.apply(command)
            if snapshot:
                await node.snapshot()
            await node.read_index()
            await client.close()
            await stop_without_snapshot(node)
        return node.machine

    (address,) = free_addresses(1)
    return life


@on_each_backend
@pytest.mark.ci
async def test_a_changed_command_is_refused_and_a_corrected_one_reads_the_log(run):
    await run(machine(Put), Put("a"))
    with pytest.raises(MachineError, match=r"Put\.ttl is now required.*default"):
        await run(machine(put(KEY, ("ttl", int))))
    assert (await run(machine(PutWithTtl), snapshot=True)).keys == ["a"]
    assert (await run(machine(Put))).keys == ["a"]


async def test_a_rollback_is_refused_once_the_log_has_the_new_field(run):
    await run(machine(Put), Put("a"))
    await run(machine(PutWithTtl), PutWithTtl("b", 5))
    with pytest.raises(MachineError, match=r"Put\.ttl was removed"):
        await run(machine(Put))


@pytest.mark.ci
async def test_a_rollback_is_possible_while_the_new_fields_are_not_stored(run):
    sparing = put(KEY, TTL, omit_defaults=True)
    newer = machine(sparing, ("limit", int, 100), ("notes", list[str], []), omit_defaults=True)
    await run(machine(Put), Put("a"))
    await run(newer, sparing("b"), snapshot=True)
    await run(newer, sparing("c"))
    assert (await run(machine(Put))).keys == ["a", "b", "c"]


@pytest.mark.parametrize("is_recorded", [True, False])
async def test_a_start_loses_no_field_of_the_snapshot(run, tmp_path, is_recorded):
    await run(lambda: machine(Put, TTL)(ttl=5), Put("a"), snapshot=True)
    if not is_recorded:
        (tmp_path / "classes.json").unlink()
    with pytest.raises(MachineError, match=r"Store\.ttl"):
        await run(machine(Put))
    assert (await run(machine(Put, TTL))).keys == ["a"]


async def test_a_text_is_not_read_as_bytes(run):
    await run(machine(Put, ("note", str, "abcd")), Put("a"), snapshot=True)
    with pytest.raises(MachineError, match=r"Store\.note was str and is now bytes"):
        await run(machine(Put, ("note", bytes, b"")))


@pytest.mark.ci
async def test_wrong_classes_for_an_old_log_warn_and_lock_no_right_ones_out(run, tmp_path, caplog, earlier_release):
    with earlier_release(5) as settings:
        await run(machine(Put), Put("a"), **settings)
    (tmp_path / "classes.json").unlink()
    await run(machine(put(KEY, ("ttl", int))))
    assert "missing required field `ttl`" in caplog.text
    assert (await run(machine(Put))).keys == ["a"]


@pytest.mark.parametrize(("content", "words"), [("{", "delete the file"), ('{"format":2}', "format version 2")])
async def test_an_unreadable_record_is_refused(run, tmp_path, content, words):
    await run(machine(Put))
    (tmp_path / "classes.json").write_text(content)
    with pytest.raises(DataDirError, match=words):
        await run(machine(Put))


class Name(msgspec.Struct):
    name: str = ""


class OldState(msgspec.Struct):
    keys: list[str]


class Names(Machine[Name, None]):
    names: str = ""

    def execute(self, command):
        self.names += command.name


class Migrating(Names):
    @classmethod
    @migration
    def from_put(cls, old: Put) -> Name:
        return Name(old.key)

    @classmethod
    @migration
    def from_keys(cls, old: OldState) -> Self:
        return cls("".join(old.keys))


@on_each_backend
@pytest.mark.ci
async def test_migrations_read_snapshot_and_log_and_cannot_go_while_the_log_needs_them(run):
    await run(machine(Put), Put("a"), snapshot=True)
    await run(machine(Put), Put("b"))
    assert (await run(Migrating, Name("c"), snapshot=True)).names == "abc"
    with pytest.raises(MachineError, match=r"Name\.key was removed or renamed"):
        await run(Names)


def test_a_migration_that_can_never_run_is_refused():
    class Counting(machine(Put, ("total", int, 0))):
        @classmethod
        @migration
        def count(cls, old: OldState) -> Self:
            return cls(old.keys, len(old.keys))

    class Shadowed(Migrating):
        @classmethod
        @migration
        def from_early_put(cls, old: PutWithTtl) -> Name:
            return Name(old.key)

    with pytest.raises(TypeError, match=r"Counting\.count"):
        codec_of(Counting)
    with pytest.raises(TypeError, match=r"Shadowed\.from_put .*Shadowed\.from_early_put"):
        codec_of(Shadowed)


async def test_an_enum_member_keeps_its_value(run):
    command = put(KEY, ("status", Status))
    await run(machine(command), command("a", Status.PAID))
    with pytest.raises(MachineError, match=r"PAID of Put\.status"):
        await run(machine(put(KEY, ("status", Inserted))))


async def test_a_start_value_stays(run):
    await run(machine(Put, ("funds", int, 1000)), Put("a"))
    with pytest.raises(MachineError, match=r"Store\.funds .*1000.*5000"):
        await run(machine(Put, ("funds", int, 5000)))


def made_by(factory):
    return msgspec.field(default_factory=factory)


Sparing = put(KEY, TTL, omit_defaults=True)


@pytest.mark.parametrize(
    ("history", "new", "is_changed"),
    [
        ([(dict[str, int], made_by(lambda: {"a": 1}))], (dict[str, int], made_by(lambda: {"a": 2})), True),
        ([(list[int], [])], (list[int], made_by(lambda: [1])), True),
        ([(list[int], made_by(lambda: [1, 2]))], (list[int], made_by(lambda: [2, 1])), True),
        ([(frozenset[int], frozenset([0, 8]))], (frozenset[int], frozenset([8, 0])), False),
        ([(int, 0)], (Decimal, Decimal(0)), False),
        ([(int, 0)], (float, 0.0), False),
        ([(float, 0.0)], (Decimal, Decimal(0)), False),
        ([(int, 1)], (Decimal, Decimal(5)), True),
        ([(Put, made_by(lambda: Put("a")))], (PutWithTtl, made_by(lambda: PutWithTtl("a"))), False),
        ([(Put, made_by(lambda: Put("a")))], (PutWithTtl, made_by(lambda: PutWithTtl("a", 1))), True),
        ([(Sparing, made_by(lambda: Sparing("a", 1)))], (Sparing, made_by(lambda: Sparing("a"))), True),
        ([(int, 1), (int, 2)], (int, 1), False),  # release 0.4.0 has let both versions run
        ([(PutWithTtl, None)], (put(KEY, ("ttl", int, 5)), None), False),
        ([(Put, None), (PutWithTtl, None)], (put(KEY, ("ttl", int, 5)), None), True),
    ],
)
def test_which_defaults_stored_data_depends_on(history, new, is_changed):
    *before, now = (codec_of(machine(Put, ("field", *each))).state_descriptions[0] for each in (*history, new))
    assert bool(changed_defaults(before, now, is_state=True)) is is_changed


async def test_data_from_a_node_with_other_classes_is_never_dropped_silently(run, caplog):
    store = await run(machine(Put, ("puts", dict[str, Put], {})))
    with pytest.raises(ValueError, match=r"Store\.items was removed or renamed"):
        store.restore([b'{"keys":[],"items":{}}'])
    store.restore([b'{"keys":[],"puts":{"a":{"key":"a","ttl":1}}}'])
    assert "restored without Put.ttl" in caplog.text
    store.apply([Entry(7, 1, data=b'{"key":"a","ttl":1}')])
    assert "entry 7 is executed without its unknown field Put.ttl" in caplog.text


def alone(name, directory, **settings):
    (address,) = free_addresses(1)
    return NodeConfig(name, address, directory / name, timing=ALONE, **settings)


@pytest.mark.parametrize(
    ("joining", "words"),
    [
        (machine(put(KEY, ("ttl", int))), r"Put\.ttl is now required"),
        (machine(Put, ("note", bytes, b"")), r"Store\.note was str and is now bytes"),
        (machine(Put, ("note", str, "x")), r"Store\.note had the start value"),
        (Migrating, ""),
    ],
)
async def test_a_node_joins_only_with_classes_that_read_the_clusters_data(tmp_path, joining, words):
    first, second = alone("a", tmp_path, bootstrap=True), alone("b", tmp_path)
    leader = Node(first, machine(Put, ("note", str, ""))())
    async with leader, leader.client(timeout_s=120), Node(second, joining()):
        with pytest.raises(RefusedError, match=words) if words else nullcontext():
            await leader.add_nonvoter("b", second.address)


@pytest.mark.ci
async def test_a_restored_backup_opens_with_a_migration_and_not_without(tmp_path):
    first, second, backup = alone("a", tmp_path, bootstrap=True), alone("b", tmp_path), tmp_path / "backup"
    async with Node(first, machine(Put)()) as node, node.client(timeout_s=120) as client:
        await client.apply(Put("a"))
        await back_up(node, backup)
    with pytest.raises(ValueError, match=r"Names\.keys was removed"):
        restore_backup(backup, second, SessionMachine(Names()))
    restore_backup(backup, second, SessionMachine(machine(Put)()))
    with pytest.raises(MachineError, match=r"Names\.keys was removed"):
        await Node(second, Names()).start()
    async with Node(second, Migrating()) as node, node.client(timeout_s=120) as client:
        assert (await client.query(Migrating.copy)).names == "a"
        await node.snapshot()
    async with Node(second, Names()) as node, node.client(timeout_s=120) as client:  # nothing needs the migrations
        assert (await client.query(Names.copy)).names == "a"


@dataclasses.dataclass(eq=False)
class Identity:
    number: int


@pytest.mark.parametrize(
    ("kind", "value", "words"),
    [
        (dict[str, str], {**dict.fromkeys(map(str, range(10_000)), "x" * 30), "n": 1}, r"\$\.field"),
        (list, [1, object()], r"Store\.field\[1\] cannot be encoded"),
    ],
)
def test_a_state_that_would_not_come_back_gets_no_snapshot(kind, value, words):
    with pytest.raises(MachineError, match=words):
        machine(Put, ("field", kind, None))(field=value).snapshot()


@pytest.mark.parametrize(
    ("kind", "value"),
    [(dict, {"a": [1]}), (object, 1), (float, 0), (Decimal, Decimal("NaN")), (set[Identity], {Identity(1)})],
)
def test_a_state_that_comes_back_is_stored(tmp_path, kind, value):
    store = machine(Put, ("field", kind, None))(field=value)
    Node(NodeConfig("a", "127.0.0.1:7001", tmp_path), store)
    store.restore(store.snapshot())


@pytest.mark.parametrize("kind", [deque[int], list[complex], dict[tuple[int, int], int]])
def test_a_type_that_cannot_be_stored_gets_no_node(tmp_path, kind):
    with pytest.raises(TypeError, match=r"Store\.field cannot be stored"):
        Node(NodeConfig("a", "127.0.0.1:7001", tmp_path), machine(Put, ("field", kind, None))())


def test_the_order_of_a_set_in_an_omitted_default_is_no_difference():
    def described(*members):
        return describe(put(("ids", frozenset[int], frozenset(members)), omit_defaults=True))

    assert described(0, 8) != described(8, 0)  # they collide, so the order differs as with another hash seed
    assert not differences(described(0, 8), described(8, 0), "")
    assert differences(described(0, 8), described(8, 1), "")
