"""The leader logs only what it reads completely, so a node that cannot read a committed command stops."""

import asyncio
import enum

import msgspec
import pytest
from backend_nodes import ALONE
from tests.replication.conftest import on_each_backend

from matchengine import Client, Entry, Levels, Machine, MachineClient, MachineError, Node, NodeConfig, RejectedError
from matchengine.cluster.processes import free_addresses
from matchengine.replication.machines.machine import codec_of
from matchengine.replication.sessions import (
    SessionCommand,
    SessionMachine,
    decode_answer,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.testing.simulator import Plan, run

TIMEOUT_S = 120
SESSION = 7


class Put(msgspec.Struct):
    key: str

    def __post_init__(self):
        if self.key == "rejected":
            raise RejectedError("not this key")
        if self.key == "raising":
            raise KeyError(self.key)


class OwnedPut(msgspec.Struct):
    key: str
    owner: str = ""


class Keys(Machine[Put, int]):
    keys: list[str] = []

    def execute(self, command):
        self.keys.append(command.key)
        return len(self.keys)


class OwnedKeys(Machine[OwnedPut, int]):
    keys: list[str] = []

    def execute(self, command):
        return Keys.execute(self, command)


class CountedKeys(Keys):
    count: int = 0


#: Commands that ``Keys`` cannot read completely, with what the error names.
UNREADABLE = {
    b'{"key":"a","owner":"b"}': r"Put\.owner",
    b'{"key":1}': r"Put.*\$\.key",
    b"{}": r"Put.*`key`",
    b'{"key":"rejected"}': "not this key",
    b'{"key":"raising"}': r"Put.*raising",
    b"\xff": "Put",
    b"[" * 5_000: "nested",
}


def in_session(machine, level):
    sessions = SessionMachine(machine)
    sessions.apply([Entry(1, 1, data=raise_levels_envelope(Levels(level, 0), 1))])
    sessions.apply([Entry(2, 1, data=open_envelope("client", SESSION))])
    return sessions


def answer_to(sessions, command):
    (answer,) = sessions.apply([Entry(3, 1, data=command.envelope())])
    return decode_answer(answer).payload


def first(data):
    return SessionCommand(SESSION, 1, 0, data)


@pytest.mark.parametrize(("data", "named"), UNREADABLE.items(), ids=range(len(UNREADABLE)))
def test_a_committed_command_that_cannot_be_read_stops_the_node(data, named):
    with pytest.raises(MachineError, match=rf"Keys.*entry 3.*{named}.*@migration"):
        answer_to(in_session(Keys(), 6), first(data))


@pytest.mark.parametrize(
    ("data", "answer"),
    [(b'{"key":"a","owner":"b"}', b"+1"), (b"{}", b"-malformed command"), (b'{"key":"rejected"}', b"-not this key")],
)
def test_a_log_from_below_level_6_gives_the_answers_that_it_gave(data, answer):
    assert answer_to(in_session(Keys(), 5), first(data)) == answer


@pytest.mark.parametrize("data", [*UNREADABLE, b'{"key":"a","owner":1e999}'], ids=range(len(UNREADABLE) + 1))
@pytest.mark.parametrize("level", [5, 6])
def test_a_refusal_from_before_the_level_rose_is_one_for_all_classes(data, level):
    logged = in_session(Keys(), 5).checked(first(data))
    assert answer_to(in_session(OwnedKeys(), level), logged) == b"-malformed command"


def test_the_repetition_of_a_committed_command_gets_its_answer_from_a_leader_that_would_refuse_it():
    command = first(b'{"key":"a","owner":"b"}')
    earlier = in_session(OwnedKeys(), 6)
    assert answer_to(earlier, earlier.checked(command)) == b"+1"
    later = SessionMachine(Keys())
    later.restore(earlier.snapshot())
    assert later.codec.explained(answer_to(later, later.checked(command)), command.payload) == b"+1"


def test_a_machine_inside_another_one_is_not_stopped_by_what_no_leader_has_checked():
    class Outer:
        apply = Keys().apply

    sessions = in_session(Outer(), 6)
    assert answer_to(sessions, sessions.checked(first(b"{}"))) == b"-malformed command"


def test_from_level_6_on_no_field_of_a_snapshot_is_dropped():
    SessionMachine(Keys()).restore(in_session(CountedKeys(), 5).snapshot())
    with pytest.raises(ValueError, match=r"Keys\.count"):
        SessionMachine(Keys()).restore(in_session(CountedKeys(), 6).snapshot())


def founder(directory, **settings):
    (address,) = free_addresses(1)
    return NodeConfig("a", address, directory, bootstrap=True, timing=ALONE, **settings)


@on_each_backend
async def test_refusals_name_the_field_and_leave_the_session_in_order(tmp_path, engine, request):
    if engine != "matchengine":
        request.getfixturevalue("go_programs")
    config = founder(tmp_path, engine=engine)
    async with Node(config, Keys()):
        async with Client([config.address], timeout_s=TIMEOUT_S) as client:
            commands = [each for data in UNREADABLE for each in (data, b'{"key":"a"}')]
            answers = await asyncio.gather(*map(client.apply, commands))
        assert answers[1::2] == [b"+%d" % count for count in range(1, len(UNREADABLE) + 1)]
        for answer, named in zip(answers[::2], UNREADABLE.values(), strict=True):
            with pytest.raises(RejectedError, match=named):
                codec_of(Keys).result_in(answer)
        async with MachineClient(OwnedKeys, config.address, timeout_s=TIMEOUT_S) as client:
            with pytest.raises(RejectedError, match=r"Put\.owner"):
                await client.apply(OwnedPut("a", "alice"))


@on_each_backend
async def test_an_old_follower_stops_at_a_new_field_and_resumes_when_upgraded(tmp_path, engine, request):
    if engine != "matchengine":
        request.getfixturevalue("go_programs")
    (address,) = free_addresses(1)
    joining = NodeConfig("b", address, tmp_path / "b", timing=ALONE, engine=engine)
    leader = Node(founder(tmp_path / "a", engine=engine), OwnedKeys())
    async with leader, leader.client(timeout_s=TIMEOUT_S) as client, asyncio.timeout(TIMEOUT_S):
        old = Node(joining, Keys())
        await old.start()
        try:
            await leader.add_nonvoter("b", address)
            await client.apply(OwnedPut("a", "alice"))
            with pytest.raises(MachineError, match=r"Put\.owner"):
                await old.wait_stopped()
        finally:
            await old.stop()
        assert not old.machine.keys
        async with Node(joining, OwnedKeys()) as upgraded:
            while not upgraded.machine.keys:
                assert not (await upgraded.status()).is_shut_down
                await asyncio.sleep(0.01)


class Careless:
    """Every second command of each client has an unknown field."""

    queries = 1

    def machine(self):
        return Keys()

    def command(self, chance, client, number, known):
        kind = OwnedPut if number % 2 else Put
        return msgspec.json.encode(kind(f"{client}-{number}"))

    def read(self, machine, query):
        return len(machine.keys)


@pytest.mark.parametrize("seed", range(2))
def test_simulated_leaders_refuse_too(seed):
    assert not run(Plan(seed=seed, steps=2_000), Careless()).failure


@pytest.mark.parametrize("boundary", [enum.STRICT, enum.CONFORM, enum.KEEP])
@pytest.mark.parametrize(
    ("holder", "json"),
    [(lambda flag: flag, "%d"), (lambda flag: list[flag], "[%d]"), (lambda flag: dict[flag, int], '{"%d": 0}')],
    ids=["field", "item", "key"],
)
def test_a_flag_keeps_all_its_bits_or_the_command_is_refused(boundary, holder, json):
    marks = enum.Flag("Marks", "PAID SENT", boundary=boundary)
    mark = msgspec.defstruct("Mark", [("marks", holder(marks))])

    class Marked(Machine[mark, None]):
        def execute(self, command):
            pass

    def refusal_of(bits):
        return codec_of(Marked).refusal_of(f'{{"marks": {json % bits}}}'.encode())

    assert refusal_of(3) is None
    if boundary is enum.KEEP:
        assert refusal_of(6) is None
    else:
        assert "marks" in str(refusal_of(6))
