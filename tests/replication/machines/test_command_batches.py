"""Batches of commands at real nodes: from a client, from a follower, and written by hand."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest
from library_nodes import TIMEOUT_S, Cluster

from matchengine import Entry, Machine, RejectedError, UnstorableStateError
from matchengine.replication.admission.quotas import CallLimits
from matchengine.replication.forwarding import Forwarder
from matchengine.replication.server.applied_commands import memory_for
from matchengine.replication.sessions import (
    SessionCommand,
    SessionMachine,
    commands_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.sessions.costs import CommandCosts
from matchengine.service import InvalidArgumentError
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub


class Filler(Machine[int, tuple[int, int, str]]):
    def execute(self, size):
        if size < 0:
            raise RejectedError("negative")
        return self.entry.index, self.entry.place, "x" * size


@pytest.fixture
async def node(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        [node] = await cluster.start(machine=Filler)
        await node.apply(0, request_id="first", forward=True)
        yield node


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.config.address, [("grpc.enable_http_proxy", 0)]) as channel:
        yield channel


async def test_each_command_has_its_own_position_and_its_result_of_any_size(node):
    sizes = [1, 600_000, 2, 200_000, 200_000, 3]
    async with node.client(timeout_s=TIMEOUT_S) as client:
        await client.apply(0)
        rejection, *results = await asyncio.gather(*map(client.apply, [-1, *sizes]), return_exceptions=True)
    assert isinstance(rejection, RejectedError)
    assert [(place, len(text)) for _, place, text in results] == list(enumerate(sizes, 1))


async def test_a_batch_that_repeats_a_part_of_another_gets_the_first_answers(channel):
    session_id = (await SessionsStub(channel).Open(pb.OpenSessionRequest())).session_id

    async def send(sequence, command, *further):
        request = pb.ApplyRequest(
            session_id=session_id, sequence=sequence, command=command, further=further, slices=True
        )
        return [each async for each in MachineStub(channel).ApplyStream(iter([request]))]

    [first] = await send(1, b"1", b"nonsense", b"3")
    repeated, new = await send(2, b"nonsense", b"3", b"4")
    assert first.further[0].startswith(b"-malformed command: ")
    assert [repeated.answer, *repeated.further] == first.further
    assert (repeated.index, repeated.place, new.sequence) == (first.index, 1, 4)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"further": [b"1"] * 128}, "further: 128 commands are above the limit of 127"),
        ({"slices": False}, "need a stream, and slices"),
        ({"sequence": 2**64 - 1}, "sequence: .* above the limit"),
    ],
)
async def test_a_malformed_batch_is_refused(channel, fields, text):
    request = pb.ApplyRequest(**{"session_id": 1, "sequence": 1, "further": [b"1"], "slices": True, **fields})
    with pytest.raises(grpc.aio.AioRpcError, match=text):
        await MachineStub(channel).ApplyStream(iter([request])).read()
    with pytest.raises(grpc.aio.AioRpcError, match="need a stream"):
        await MachineStub(channel).Apply(request)


def test_even_empty_commands_count_against_the_memory_of_their_client():
    assert memory_for(pb.ApplyRequest(further=[b""] * 100)) > 100 * 2048


@pytest.mark.parametrize("changes_its_class", [False, True])
def test_a_long_batch_pauses_and_the_program_may_change_a_class_meanwhile(changes_its_class):
    class Shop(Machine[bool, None]):
        fees = {"a": [1]}
        executed: int = 0

        def execute(self, changes):
            self.executed += 1
            self.fees["a"][0] += changes

    machine = SessionMachine(Shop())
    machine.time_commands(SimpleNamespace(is_over=lambda: machine.inner.executed == 64), CommandCosts(lambda: 0.0))
    machine.apply(
        [Entry(1, 1, data=raise_levels_envelope(machine.newest_levels)), Entry(2, 1, data=open_envelope("", 9))]
    )
    payloads = [b"false"] * 99 + [b"true" if changes_its_class else b"false"]
    commands = [SessionCommand(9, sequence, 0, each) for sequence, each in enumerate(payloads, 1)]
    execution = machine.begin(Entry(3, 1, data=commands_envelope(commands)))
    assert (execution.step(), machine.inner.executed) == (None, 64)
    Shop.fees["a"][0] = 5
    assert execution.step()
    if changes_its_class:
        with pytest.raises(UnstorableStateError, match="a command has changed"):
            machine.snapshot()
    else:
        assert b"100" in b"".join(machine.inner.snapshot())


@pytest.mark.ci
async def test_forwarded_commands_share_a_call_and_fail_one_by_one(tmp_path, monkeypatch):
    sizes = []
    send = Forwarder._send

    def counted(self, leader, request):
        sizes.append(1 + len(request.further))
        return send(self, leader, request)

    monkeypatch.setattr(Forwarder, "_send", counted)
    monkeypatch.setattr("matchengine.replication.forwarding.TIMEOUT_S", TIMEOUT_S)
    async with Cluster(tmp_path, "ab") as cluster:
        nodes = await cluster.start()
        leader = await cluster.leader()
        [follower] = (node for node in nodes if node is not leader)
        await follower.apply("a", request_id="w", forward=True)
        asked = [("a", "x"), ("b", "w"), ("", "y"), ("a", "x"), ("a", "z")]
        calls = (follower.apply(word, request_id=name, forward=True) for word, name in asked)
        first, misused, rejected, repeated, last = await asyncio.gather(*calls, return_exceptions=True)
    assert (first, type(misused), type(rejected), repeated, last) == (2, InvalidArgumentError, RejectedError, 2, 3)
    assert max(sizes) == 5


async def test_commands_with_ids_share_calls_within_the_quotas(tmp_path, monkeypatch):
    charged = []
    monkeypatch.setattr(CallLimits, "charge", lambda _self, _client, calls: charged.append(calls))
    async with Cluster(tmp_path, "a") as cluster:
        [node] = await cluster.start(members=cluster.members, client_open_calls=6)
        async with node.client(timeout_s=TIMEOUT_S) as client:
            counts = await asyncio.gather(*(client.apply("a", request_id=str(number)) for number in range(12)))
    assert sorted(counts) == list(range(1, 13))
    assert 0 < max(charged) < 6


async def test_commands_with_and_without_ids_share_a_batch_and_keep_their_own_outcomes(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        [node] = await cluster.start(members=cluster.members)
        async with node.client(timeout_s=TIMEOUT_S) as client:
            calls = [client.apply("a", request_id=str(number) if number % 2 else None) for number in range(200)]
            counts = await asyncio.gather(*calls)
    assert sorted(counts) == list(range(1, 201))
    assert counts[::2] == sorted(counts[::2])
