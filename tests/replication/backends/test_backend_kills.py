"""Either half of a HashiCorp node dies at every step: no entry is applied twice or skipped, no snapshot is half taken.

Both halves are real.  The Go half is killed when a frame of a chosen kind passes; the node, in a process of its own,
by a state machine that kills its own process at a chosen step.
"""

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from backend_nodes import TIMEOUT_S, Journal, small

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.errors import EngineError, MatchEngineError
from matchengine.replication.backends.hashicorp.bridge_frames import BridgeFrameReader, FrameKind
from matchengine.replication.backends.hashicorp.bridge_snapshots import SnapshotConnection
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership

pytestmark = [pytest.mark.ci, pytest.mark.parametrize("engine", ["hashicorp"])]


def kill_raft_when(monkeypatch, node, kind, *, before):
    """SIGKILL for the Go half when a frame of ``kind`` comes from it: seen here or not, the last one."""
    feed = BridgeFrameReader.feed
    killed = []

    def watched(self, data):
        for found, body in () if killed else feed(self, data):
            if found is not kind:
                yield found, body
                continue
            if not before:
                yield found, body
            killed.append(node.group.backend._link._process.pid)
            os.kill(killed[0], signal.SIGKILL)
            return

    monkeypatch.setattr(BridgeFrameReader, "feed", watched)


def hold_back_until_the_end(monkeypatch, node, kind):
    """SIGKILL for the Go half when a frame of ``kind`` comes from it, which is seen here only when its end is known."""
    feed = BridgeFrameReader.feed
    killed = []

    def watched(self, data):
        for found, body in () if killed else feed(self, data):
            if found is not kind:
                yield found, body
                continue
            process = node.group.backend._link._process
            process.ended.add_done_callback(lambda _, body=body: node.group.backend._take(kind, body))
            killed.append(process.pid)
            os.kill(process.pid, signal.SIGKILL)
            return

    monkeypatch.setattr(BridgeFrameReader, "feed", watched)


def kill_raft_when_sent(monkeypatch, kind):
    """SIGKILL for the Go half instead of sending it a frame of ``kind`` in a snapshot."""
    send = SnapshotConnection.send
    victims = []

    def watched(self, found, body=b""):
        if found is kind and victims:
            os.kill(victims.pop(), signal.SIGKILL)
        send(self, found, body)

    monkeypatch.setattr(SnapshotConnection, "send", watched)
    return victims


async def filled(nodes, count, **more):
    """A node that has acknowledged ``count`` commands, in order."""
    node = await nodes.led(**more)
    for number in range(count):
        await node.propose(b"%d" % number)
    return node


async def it_goes_on(nodes, address, acknowledged, maybe=()):
    """The node starts again and has what was acknowledged, once, and of the rest only what was in flight."""
    machine = Journal()
    again = await nodes.led(address=address, machine=machine)
    await again.barrier()
    commands = machine.commands
    assert commands[: len(acknowledged)] == acknowledged
    assert commands[len(acknowledged) :] in [list(maybe[:count]) for count in range(len(maybe) + 1)]
    indexes = [index for index, _ in machine.entries]
    assert indexes == sorted(set(indexes))
    assert (await again.propose(b"more")).result == b"%d" % (len(commands) + 1)
    await again.stop()


ACKNOWLEDGED = [b"%d" % number for number in range(5)]


@pytest.mark.parametrize("before", [True, False], ids=["unseen", "seen"])
@pytest.mark.parametrize("kind", [FrameKind.READY, FrameKind.STATE])
async def test_raft_dies_while_it_starts(nodes, monkeypatch, kind, before):
    node = await filled(nodes, 5)
    await node.stop()
    with monkeypatch.context() as patch:
        second = nodes.make(address=node.config.address)
        nodes.running.append(second)
        kill_raft_when(patch, second, kind, before=before)
        with pytest.raises(EngineError, match=r"killed by signal 9"):
            await second.start()
            await second.wait_stopped()
    await second.stop()
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


async def test_a_start_ends_when_raft_is_dead_before_its_word_that_it_is_ready_is_read(nodes, monkeypatch):
    node = await filled(nodes, 5)
    await node.stop()
    with monkeypatch.context() as patch:
        second = nodes.make(address=node.config.address)
        nodes.running.append(second)
        hold_back_until_the_end(patch, second, FrameKind.READY)
        with pytest.raises(EngineError, match=r"killed by signal 9"):
            await second.start()
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


@pytest.mark.parametrize("before", [True, False], ids=["unseen", "seen"])
@pytest.mark.parametrize("kind", [FrameKind.ENTRIES, FrameKind.OUTCOME])
async def test_raft_dies_around_an_entry(nodes, monkeypatch, kind, before):
    node = await filled(nodes, 5)
    with monkeypatch.context() as patch:
        kill_raft_when(patch, node, kind, before=before)
        in_flight = [node.propose(b"a"), node.propose(b"b")]
        found = await asyncio.gather(*in_flight, return_exceptions=True)
        with pytest.raises(EngineError, match="killed by signal 9"):
            await node.wait_stopped()
    answered = [b for b, outcome in zip((b"a", b"b"), found, strict=True) if not isinstance(outcome, Exception)]
    assert all(isinstance(outcome, MatchEngineError) for outcome in found[len(answered) :])
    rest = (b"a", b"b")[len(answered) :]
    await it_goes_on(nodes, node.config.address, [*ACKNOWLEDGED, *answered], rest)


@pytest.mark.parametrize("before", [True, False], ids=["unseen", "seen"])
@pytest.mark.parametrize("kind", [FrameKind.CAPTURE, FrameKind.RELEASE])
async def test_raft_dies_around_a_snapshot(nodes, monkeypatch, kind, before):
    node = await filled(nodes, 5)
    with monkeypatch.context() as patch:
        kill_raft_when(patch, node, kind, before=before)
        asked = asyncio.ensure_future(node.snapshot())
        with pytest.raises(EngineError):
            await node.wait_stopped()
    await asyncio.gather(asked, return_exceptions=True)
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


@pytest.mark.parametrize("kind", [FrameKind.CHUNK, FrameKind.END])
async def test_raft_dies_in_the_middle_of_a_snapshot(nodes, monkeypatch, kind):
    node = await filled(nodes, 5, machine=Journal(b"x" * 3_000_000))
    with monkeypatch.context() as patch:
        kill_raft_when_sent(patch, kind).append(node.group.backend._link._process.pid)
        asked = asyncio.ensure_future(node.snapshot())
        with pytest.raises(EngineError):
            await node.wait_stopped()
    await asyncio.gather(asked, return_exceptions=True)
    left = nodes.directory / "a" / "raft" / "snapshots"
    assert [each for each in left.iterdir() if each.suffix != ".tmp"] == []
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


async def test_raft_dies_in_the_middle_of_a_restore(nodes):
    class Slow(Journal):
        def restore(self, chunks):
            for _ in chunks:
                os.kill(victim[0], signal.SIGKILL)

    victim = []
    node = await filled(nodes, 5, machine=Journal(b"x" * 3_000_000))
    await node.snapshot()
    await node.stop()
    second = nodes.make(address=node.config.address, machine=Slow())
    nodes.running.append(second)
    started = asyncio.ensure_future(second.start())
    await until(lambda: hasattr(second.group.backend._link, "_process"))
    victim.append(second.group.backend._link._process.pid)
    with pytest.raises(EngineError):
        await started
    await second.stop()
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


async def test_raft_dies_when_a_restore_is_done(nodes, monkeypatch):
    node = await filled(nodes, 5)
    await node.snapshot()
    await node.stop()
    with monkeypatch.context() as patch:
        second = nodes.make(address=node.config.address)
        nodes.running.append(second)
        send = SnapshotConnection.send

        def dead_before_it_hears(self, kind, body=b""):
            os.kill(second.group.backend._link._process.pid, signal.SIGKILL)
            assert self._connection.recv(1) == b""
            send(self, kind, body)

        patch.setattr(SnapshotConnection, "send", dead_before_it_hears)
        with pytest.raises(EngineError):
            await second.start()
    await second.stop()
    assert second.machine.restores == 1
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


async def test_raft_dies_while_the_snapshot_of_a_leader_is_loaded(nodes):
    class Fatal(Journal):
        def restore(self, chunks):
            for _ in chunks:
                os.kill(follower.group.backend._link._process.pid, signal.SIGKILL)

    follower = None
    leader = await filled(nodes, 5, machine=Journal(b"x" * 3_000_000), trailing_entries=0)
    await leader.snapshot()
    last = await leader.propose(b"more")
    follower = nodes.make("b", machine=Fatal())
    nodes.running.append(follower)
    await follower.start()
    change = ChangeMembership(ChangeKind.ADD_NONVOTER, "b", follower.config.address)
    await leader.change_membership(change)
    with pytest.raises(EngineError):
        await follower.wait_stopped()
    await follower.stop()
    again = await nodes.start("b", address=follower.config.address)
    await again.wait_applied(last.index)
    assert again.machine.entries == leader.machine.entries


async def test_raft_dies_while_the_node_stops(nodes, monkeypatch):
    node = await filled(nodes, 5)
    backend = node.group.backend
    send = backend._requests.send

    def kill_and_send(request, told):
        backend._requests.send = send
        os.kill(backend._link._process.pid, signal.SIGKILL)
        send(request, told)

    backend._requests.send = kill_and_send
    await node.stop()
    await it_goes_on(nodes, node.config.address, ACKNOWLEDGED)


async def test_an_entry_that_comes_twice_or_not_at_all_stops_the_node(nodes, monkeypatch):
    for name, shift, text in (("a", -1, "applied twice"), ("b", 1, "skipped")):
        node = await nodes.led(name, snapshots=small(1000))
        await node.propose(b"x")
        node.group.backend._next += -shift
        with pytest.raises(MatchEngineError):
            await node.propose(b"y")
        with pytest.raises(EngineError, match=text):
            await node.wait_stopped()
        assert node.machine.commands == [b"x"]


def run_node(directory, address, step, commands):
    """What a node acknowledged before it killed itself at ``step``, and its exit code."""
    program = [sys.executable, str(Path(__file__).with_name("suicidal_node.py")), str(directory), address, step]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(
        program,
        input="".join(f"{command}\n" for command in commands),
        env=environment,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    return done.stdout.split(), done.returncode


STEPS = [
    ("apply", ["die"], ["die"]),
    ("applied", ["die"], ["die"]),
    ("snapshot", ["!snapshot"], []),
    ("chunk", ["!snapshot"], []),
    ("end", ["!snapshot"], []),
    ("stop", ["!stop"], []),
]


@pytest.mark.parametrize(("step", "last", "maybe"), STEPS, ids=[step for step, _, _ in STEPS])
async def test_the_node_dies_and_takes_raft_along(nodes, step, last, maybe):
    address = free_addresses(1)[0]
    sent = [command.decode() for command in ACKNOWLEDGED]
    seen, code = await asyncio.to_thread(run_node, nodes.directory / "a", address, step, [*sent, *last])
    assert (seen, code) == (["leads", *sent], -signal.SIGKILL)
    await it_goes_on(nodes, address, ACKNOWLEDGED, [command.encode() for command in maybe])


async def test_the_node_dies_while_it_starts(nodes):
    address = free_addresses(1)[0]
    sent = [command.decode() for command in ACKNOWLEDGED]
    await asyncio.to_thread(run_node, nodes.directory / "a", address, "none", sent)
    seen, code = await asyncio.to_thread(run_node, nodes.directory / "a", address, "start", [])
    assert (seen, code) == ([], -signal.SIGKILL)
    await it_goes_on(nodes, address, ACKNOWLEDGED)


@pytest.mark.parametrize("step", ["restore", "restored"])
async def test_the_node_dies_while_it_restores(nodes, step):
    address = free_addresses(1)[0]
    sent = [command.decode() for command in ACKNOWLEDGED]
    seen, code = await asyncio.to_thread(run_node, nodes.directory / "a", address, "none", [*sent, "!snapshot"])
    assert (seen, code) == (["leads", *sent, "!snapshot"], 0)
    seen, code = await asyncio.to_thread(run_node, nodes.directory / "a", address, step, [])
    assert (seen, code) == ([], -signal.SIGKILL)
    await it_goes_on(nodes, address, ACKNOWLEDGED)
