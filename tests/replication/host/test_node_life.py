"""A node from start to stop, on a loopback port of its own: whatever goes wrong ends with a clear error, not a hang."""

import asyncio
import logging
import re
import shutil
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc.aio._server import Server as GrpcServer

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError, StoppedError, StorageError, UnknownOutcomeError
from matchengine.replication.backends.native import native_backend
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.state_machine import Execution
from matchengine.replication.host import host
from matchengine.replication.host.applied_watch import AppliedWatch
from matchengine.replication.host.host import membership_hint
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft.messages import InstallSnapshot
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.raft import Raft
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import NO_DEBT, Configuration, Entry, Role, Server, SnapshotMeta
from matchengine.replication.transport import wire
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

TIMEOUT_S = 120
type Run = Callable[[Coroutine[Any, Any, None]], None]


class Counter:
    """Counts commands; ``gate`` holds its snapshots back, before or (``lazy``) while they are written."""

    def __init__(self, *, lazy: bool = False) -> None:
        self.count = 0
        self.lazy = lazy
        self.reached = threading.Event()
        self.gate = threading.Event()
        self.gate.set()

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        self.count += len(entries)
        return [b"%d" % self.count] * len(entries)

    def snapshot(self) -> Iterator[bytes]:
        if not self.lazy:
            self._pass_gate()
        return self._chunks()

    def _chunks(self) -> Iterator[bytes]:
        if self.lazy:
            self._pass_gate()
        yield b"%d" % self.count

    def _pass_gate(self) -> None:
        self.reached.set()
        self.gate.wait(TIMEOUT_S)

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.count = int(b"".join(chunks))


def node(directory: Path, machine: Counter) -> RaftNode:
    return RaftNode(NodeConfig("a", free_addresses(1)[0], directory / "a", bootstrap=True), machine)


async def led(node: RaftNode) -> RaftNode:
    leads = asyncio.Event()
    node.on_leadership(lambda leading: leads.set() if leading else leads.clear())
    await node.start()
    await leads.wait()
    return node


async def test_a_node_that_fails_while_it_starts_leaves_nothing_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing = node(tmp_path, Counter())

    def fail(*_: object) -> None:
        failing.group.backend.replica.stop(StorageError("the disk is gone"))  # type: ignore[attr-defined]

    monkeypatch.setattr(host, "add_port", fail)
    with pytest.raises(StorageError, match="gone"):
        await failing.start()
    assert all(task.cancelling() for task in failing._host._tasks)


async def test_stopping_a_node_that_never_ran_does_nothing(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "raft.db").touch()
    foreign = node(tmp_path, Counter())
    await foreign.stop()
    with pytest.raises(StorageError, match="HashiCorp"):
        await foreign.start()
    await foreign.stop()


@pytest.mark.ci
async def test_no_call_is_cancelled_because_the_node_stops(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A client of a node that stops must hear something after which it tries another node."""
    # Client and node share a loop here, which a busy machine can stop for longer than the usual farewell.
    monkeypatch.setattr(host, "_FAREWELL_S", 1.5)
    running = await led(node(tmp_path, Counter()))
    await running.change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, "b", "127.0.0.1:1"))
    request = pb.RequestVoteRequest(rpc_header=wire.make_header("b", "h:1"), term=1)
    async with grpc.aio.insecure_channel(running.config.address) as channel:
        stub = RaftTransportStub(channel)
        await stub.RequestVote(request)
        calls = [stub.RequestVote(request) for _ in range(10)]
        await running.stop()
        codes = {await call.code() for call in calls}
    assert grpc.StatusCode.CANCELLED not in codes, codes


@pytest.mark.parametrize("lazy", [False, True], ids=["captured", "written"])
async def test_a_snapshot_in_flight_when_the_node_stops_is_reported(tmp_path: Path, lazy: bool) -> None:
    machine = Counter(lazy=lazy)
    running = await led(node(tmp_path, machine))
    await running.propose(b"x")
    machine.reached.clear()  # by the snapshot of the initial state
    machine.gate.clear()
    asked = [asyncio.ensure_future(running.snapshot())]
    await asyncio.to_thread(machine.reached.wait, TIMEOUT_S)
    if lazy:  # commands are applied meanwhile, so a second snapshot makes sense
        await running.propose(b"y")
        asked.append(asyncio.ensure_future(running.snapshot()))
        await asyncio.sleep(0)
    stopping = asyncio.create_task(running.stop())
    assert [type(e) for e in await asyncio.gather(*asked, return_exceptions=True)] == [StoppedError] * len(asked)
    machine.gate.set()
    await stopping


async def test_an_error_of_a_watcher_stops_the_node(tmp_path: Path) -> None:
    def watcher(_leading: bool) -> None:
        raise RuntimeError("the watcher fell over")

    running = node(tmp_path, Counter())
    running.on_leadership(watcher)
    asyncio.get_running_loop().set_exception_handler(None)  # it raises again when the node has stopped
    await running.start()
    with pytest.raises(RuntimeError, match="fell over"):
        await running.wait_stopped()


async def test_a_machine_that_runs_out_of_memory_stops_the_node(tmp_path: Path, caplog: Any) -> None:
    """In the middle of a command, as the exchange may; the text names the error, which has none of its own."""

    class Exhausted(Counter):
        def begin(self, _entry: Entry) -> Execution:
            raise MemoryError

    running = await led(node(tmp_path, Exhausted()))
    with pytest.raises(UnknownOutcomeError):
        await running.propose(b"x")
    with pytest.raises(MemoryError):
        await running.wait_stopped()
    assert any("node a" in message and "MemoryError" in message for message in caplog.messages)


@pytest.mark.parametrize("place", ["step", "tick"])
async def test_an_error_of_the_core_stops_the_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str) -> None:
    """Whatever it was told: a lost event, such as a finished write, would leave commands without an answer."""
    running = await led(node(tmp_path, Counter()))

    def fail(*_: object) -> None:
        raise MemoryError

    monkeypatch.setattr(Raft, place, fail)
    running.propose(b"x").add_done_callback(lambda outcome: outcome.exception())
    with pytest.raises(MemoryError):
        await running.wait_stopped()


async def test_a_disk_that_fails_while_the_node_hands_over_is_not_a_clean_stop(tmp_path: Path) -> None:
    running = await led(node(tmp_path, Counter()))

    async def hand_over(_target: str | None = None) -> None:
        running.group.backend.stop(StorageError("the disk is gone"))
        raise RefusedError("nobody there")

    running.group.transfer_leadership = hand_over  # type: ignore[method-assign]
    await running.stop()
    with pytest.raises(StorageError, match="gone"):
        await running.wait_stopped()


async def test_a_node_whose_files_cannot_be_closed_stops_all_the_same(tmp_path: Path) -> None:
    """As on a network disk that is gone: otherwise the process would stay, and never be started again."""
    running = await led(node(tmp_path, Counter()))
    close = running.group.backend.close

    async def fail() -> None:
        await close()
        raise OSError("input/output error")

    running.group.backend.close = fail  # type: ignore[method-assign]
    running.group.backend.replica.stop(StorageError("the disk is gone"))  # type: ignore[attr-defined]
    with pytest.raises(StorageError, match="gone"):
        await running.wait_stopped()


async def test_a_disk_that_fails_while_a_snapshot_comes_in_stops_the_node(tmp_path: Path) -> None:
    """Nothing else may ever be written: a follower without news would refuse its leader's snapshots for ever."""
    follower = RaftNode(NodeConfig("a", free_addresses(1)[0], tmp_path / "a"), Counter())
    await follower.start()
    follower.group.backend.owe(NO_DEBT, 0)  # its scripted leader cannot be asked
    boss = wire.make_header("boss", "127.0.0.1:1")
    members = Configuration((Server("a", follower.config.address), Server("boss", "127.0.0.1:1")))
    offer = InstallSnapshot(5, SnapshotMeta(9, 4, members, 1, 1))
    first = wire.encode_install_snapshot(boss, offer, 1)
    async with grpc.aio.insecure_channel(follower.config.address) as channel:
        stub = RaftTransportStub(channel)
        heartbeat = pb.AppendEntriesRequest(rpc_header=boss, term=5, leader=b"127.0.0.1:1")
        assert (await stub.AppendEntries(heartbeat)).success  # the term is written, and nothing more will be
        shutil.rmtree(tmp_path / "a" / "snapshots")
        (tmp_path / "a" / "snapshots").touch()  # a directory that is only gone would be made again
        with pytest.raises(grpc.aio.AioRpcError, match="creating"):
            await stub.InstallSnapshot(iter([first, wire.encode_snapshot_data(first.rpc_header, b"1")]))
        with pytest.raises(StorageError, match=r"creating .* move it away"):
            await follower.wait_stopped()


async def test_a_shutdown_before_the_start_does_nothing(tmp_path: Path) -> None:
    early = node(tmp_path, Counter())
    await early.shutdown(0)
    assert not early.is_stopping
    await (await led(early)).stop()
    await early.wait_stopped()


async def test_after_a_shutdown_the_services_answer_for_a_while(tmp_path: Path) -> None:
    told: list[bool] = []
    running = await led(node(tmp_path, Counter()))
    running.on_leadership(told.append)
    await running.shutdown(0.2)
    assert (await running.status()).is_shut_down
    with pytest.raises(StoppedError):
        await running.barrier()
    async with grpc.aio.insecure_channel(running.config.address) as channel:
        await channel.channel_ready()
    assert told == [False]
    await running.stop()
    await running.wait_stopped()


def logged(caplog, *fields):
    """The values of these fields in each event of the log; the event's text must show them."""
    for record in caplog.records:
        assert all(str(record.args[field]) in record.getMessage() for field in fields)
    return [tuple(record.args[field] for field in fields) for record in caplog.records]


async def test_the_log_says_whom_a_node_follows_once_for_each_leader_and_term(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(AppliedWatch, "leader_found", lambda *_: None)  # this node has no log to compare
    caplog.set_level("INFO")
    watched = node(tmp_path, Counter())
    watched.soft_state_changed(SoftState(Role.FOLLOWER, 4, "", ""))
    watched.soft_state_changed(SoftState(Role.FOLLOWER, 4, "b", "10.0.0.2:1"))
    watched.soft_state_changed(SoftState(Role.FOLLOWER, 4, "b", "10.0.0.2:1"))
    watched.soft_state_changed(SoftState(Role.FOLLOWER, 6, "b", "10.0.0.2:1"))
    assert logged(caplog, "node", "leader", "address", "term") == [
        ("a", "b", "10.0.0.2:1", 4),
        ("a", "b", "10.0.0.2:1", 6),
    ]


def test_the_log_says_when_a_node_begins_and_ceases_to_lead(tmp_path, caplog):
    caplog.set_level("INFO")
    watched = node(tmp_path, Counter())
    watched.soft_state_changed(SoftState(Role.LEADER, 4, "a", "10.0.0.1:1"))
    watched.soft_state_changed(SoftState(Role.FOLLOWER, 5, "", "", "a newer term"))
    assert logged(caplog, "node", "term") == [("a", 4), ("a", 5)]
    began, ceased = caplog.messages
    assert "no longer" not in began
    assert "no longer" in ceased and "a newer term" in ceased


@pytest.mark.parametrize(
    ("servers", "words"),
    [
        ((), "belongs to no cluster yet: .* `matchengine member add a 127.0.0.1:5`"),
        ((Server("b", "127.0.0.1:6"), Server("c", "127.0.0.1:7")), "is not a member of the cluster in its log: b, c"),
        ((Server("a", "10.0.0.1:5"),), "announces 127.0.0.1:5, but the others reach it at 10.0.0.1:5"),
        ((Server("a", "127.0.0.1:5"), Server("b", "127.0.0.1:6")), "$"),
    ],
)
def test_a_node_that_cannot_take_part_as_it_stands_says_so_at_its_start(servers, words, tmp_path):
    config = NodeConfig("a", "127.0.0.1:5", tmp_path)
    assert re.match(words, membership_hint(config, Configuration(servers)))


async def test_the_hint_reaches_the_log_of_a_node_that_was_never_bootstrapped(tmp_path, caplog):
    lonely = RaftNode(NodeConfig("a", free_addresses(1)[0], tmp_path / "a"), Counter())
    await lonely.start()
    await lonely.stop()
    assert any("belongs to no cluster yet" in message for message in caplog.messages)


async def test_a_start_that_is_cancelled_frees_the_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Although the thread that opens it cannot be cancelled."""
    opened = native_backend.open_storage
    loop = asyncio.get_running_loop()

    def interrupted(*arguments: Any) -> Any:
        asyncio.run_coroutine_threadsafe(_cancel(starting), loop).result()
        return opened(*arguments)

    monkeypatch.setattr(native_backend, "open_storage", interrupted)
    starting = asyncio.create_task(node(tmp_path, Counter()).start())
    with pytest.raises(asyncio.CancelledError):
        await starting
    monkeypatch.undo()
    again = node(tmp_path, Counter())
    await again.start()
    await again.stop()


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()


async def test_a_start_that_is_cancelled_as_the_server_starts_leaves_no_error_in_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """As by a SIGTERM at that moment: the node stops cleanly, and nothing but that is told."""
    start = GrpcServer.start

    async def interrupted(self: GrpcServer) -> None:
        starting.cancel()
        await start(self)

    monkeypatch.setattr(GrpcServer, "start", interrupted)
    halted = node(tmp_path, Counter())
    starting = asyncio.create_task(halted.start())
    with pytest.raises(asyncio.CancelledError):
        await starting
    await asyncio.sleep(0)
    assert [r.getMessage() for r in caplog.records if r.levelno >= logging.WARNING] == []
