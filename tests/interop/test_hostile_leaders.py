"""A follower of ours under leaders that are stale, broken or malicious: what was promised holds."""

import asyncio
import threading
from collections.abc import AsyncIterator

import grpc
import pytest
from scripted_peers import OTHER, TERM, TIMEOUT_S, Victim, header, refusal

from async_waiting import until
from matchengine.errors import DivergedError
from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.types import Role
from matchengine.replication.storage.storage import Storage
from matchengine.replication.transport import inbound
from matchengine.wire import raft_transport_pb2 as pb


@pytest.fixture
async def v(tmp_path) -> AsyncIterator[Victim]:
    """A follower that has heard of its cluster."""
    async with Victim(tmp_path) as victim:
        yield await victim.join()


def by_other(**fields: object) -> dict[str, object]:
    """What the leader of a later term would put into a request."""
    return {"rpc_header": header(OTHER), "term": TERM + 1, "leader": OTHER.address.encode()} | fields


def offer(v: Victim, index: int, own_term: int, data: bytes, **fields: object) -> list[pb.InstallSnapshotRequest]:
    first = {
        "rpc_header": header(),
        "snapshot_version": 1,
        "term": TERM,
        "last_log_index": index,
        "last_log_term": own_term,
        "configuration": encode_configuration(v.members),
        "configuration_index": 1,
        "size": len(data),
    }
    return [pb.InstallSnapshotRequest(**first | fields), pb.InstallSnapshotRequest(rpc_header={}, data=data)]


def is_installing(v: Victim) -> bool:
    return v.node.group.backend.replica._raft._installer._running is not None


async def test_a_stale_suffix_is_not_applied_by_a_commit_index_beyond_what_was_proven(v) -> None:
    proven = v.status.last_index
    await v.append([v.entry(b"stale")], leader_commit_index=proven)
    probe = v.request(prev=proven, prev_log_term=TERM, **by_other(leader_commit_index=proven + 1))
    assert (await v.stub.AppendEntries(probe)).success
    assert (v.status.commit_index, v.status.last_index) == (proven, proven + 1)
    good = v.entry(b"good", index=proven + 1, term=TERM + 1)
    await v.append([good], prev=proven, prev_log_term=TERM, **by_other())
    await until(lambda: v.machine.commands[-1:] == [b"good"], "the good one is applied")
    assert b"stale" not in v.machine.commands


@pytest.mark.parametrize("end", ["in the suffix", "behind it"])
async def test_a_suffix_that_conflicts_with_a_snapshot_is_dropped(v, tmp_path, end: str) -> None:
    last = v.status.last_index
    suffix = [v.entry(b"stale", index=last + n) for n in range(1, 6)]
    await v.append(suffix, leader_commit_index=last)
    index = last + (3 if end == "in the suffix" else 9)
    answer = await v.stub.InstallSnapshot(iter(offer(v, index, TERM + 1, b"a\nb", **by_other())))
    assert (answer.success, answer.term) == (True, TERM + 1)
    assert v.machine.commands == [b"a", b"b"]
    raft = v.status
    assert (raft.last_index, raft.last_term, raft.commit_index) == (index, TERM + 1, index)
    await v.append([v.entry(b"c", index=index + 1, term=TERM + 1)], prev=index, **by_other())
    await until(lambda: v.machine.commands == [b"a", b"b", b"c"], "it goes on behind the snapshot")
    await v.node.stop()
    async with Victim(tmp_path) as again:
        assert (again.status.last_index, again.status.snapshot_index) == (index + 1, index)


async def test_an_older_snapshot_of_a_later_leader_takes_nothing_back(v) -> None:
    for _ in range(3):
        await v.lead()
    before = v.machine.commands.copy(), v.status.last_index, v.status.commit_index
    answer = await v.stub.InstallSnapshot(iter(offer(v, 2, TERM, b"old", **by_other())))
    assert answer.success
    assert (v.machine.commands, v.status.last_index, v.status.commit_index) == before


@pytest.mark.parametrize("method", ["AppendEntries", "AppendEntriesPipeline", "InstallSnapshot"])
async def test_a_leader_that_contradicts_a_committed_entry_is_refused_and_the_node_stops(v, method: str) -> None:
    for _ in range(3):
        await v.lead()
    before = v.machine.commands.copy(), v.status.last_index, v.status.commit_index
    other_entry = v.entry(b"other", index=3, term=TERM + 1)
    append = v.request([other_entry], prev=2, prev_log_term=TERM, **by_other())
    if method == "AppendEntries":
        call = v.stub.AppendEntries(append)
    elif method == "AppendEntriesPipeline":
        call = v.stub.AppendEntriesPipeline(iter([append])).read()
    else:
        call = v.stub.InstallSnapshot(iter(offer(v, 3, TERM + 1, b"other", **by_other())))
    assert await refusal(call) == (grpc.StatusCode.UNKNOWN, "entry 3 is committed here with another term")
    with pytest.raises(DivergedError, match="the leader lacks entries that node a has applied"):
        await asyncio.wait_for(v.node.wait_stopped(), TIMEOUT_S)
    assert (v.machine.commands, v.status.last_index, v.status.commit_index) == before


@pytest.mark.parametrize("sent", [1, 2], ids=["half-way", "before the half-close"])
async def test_a_snapshot_that_never_ends_blocks_neither_heartbeats_nor_a_later_leader(v, sent: int) -> None:
    index = v.status.last_index + 10
    stalled = v.stub.InstallSnapshot()
    for message in offer(v, index, TERM, b"data")[:sent]:
        await stalled.write(message)

    await until(lambda: is_installing(v), "the node has heard of it")
    second = v.stub.InstallSnapshot(iter(offer(v, index, TERM, b"data")))
    assert (await refusal(second))[1] == "another snapshot is being installed"
    await v.lead()
    answer = await v.stub.InstallSnapshot(iter(offer(v, index, TERM + 1, b"newer", **by_other())))
    assert answer.success
    assert v.machine.commands == [b"newer"]
    assert (await refusal(stalled))[1] == "the leader of a later term sends a snapshot"
    await v.append([v.entry(b"on", term=TERM + 1)], **by_other())


async def test_a_snapshot_that_stops_half_way_is_given_up(v, monkeypatch) -> None:
    index = v.status.last_index + 10
    monkeypatch.setattr(inbound, "_SILENCE_S", 0.05)
    stalled = v.stub.InstallSnapshot()
    await stalled.write(offer(v, index, TERM, b"data")[0])
    assert (await refusal(stalled))[1] == "received no data for 0.05 s"

    # Without a time limit, only the cancellation can end the next transfer.
    monkeypatch.setattr(inbound, "_SILENCE_S", None)
    aborted = v.stub.InstallSnapshot()
    await aborted.write(offer(v, index, TERM, b"data")[0])
    await until(lambda: is_installing(v), "the node has heard of it")
    aborted.cancel()
    await until(lambda: not is_installing(v), "the node has heard of the cancellation")
    await v.lead()
    assert (await v.stub.InstallSnapshot(iter(offer(v, index + 10, TERM, b"whole")))).success
    assert v.machine.commands == [b"whole"]


async def test_heartbeats_are_answered_while_a_disk_write_hangs(v, monkeypatch) -> None:
    """A Go leader steps down when a quorum is silent for half a second; what claims nothing new waits for no disk."""
    reached, gate = threading.Event(), threading.Event()
    perform = Storage.perform

    def hang(self: Storage, writes: object) -> None:
        reached.set()
        gate.wait(TIMEOUT_S)
        perform(self, writes)

    monkeypatch.setattr(Storage, "perform", hang)
    writing = asyncio.ensure_future(v.append([v.entry(b"slow")]))
    await asyncio.to_thread(reached.wait, TIMEOUT_S)
    for _ in range(20):
        heartbeat = pb.AppendEntriesRequest(rpc_header=header(), term=TERM, leader=b"h:1")
        assert (await v.stub.AppendEntries(heartbeat)).success
    assert not writing.done()
    gate.set()
    await writing
    await v.lead()


async def test_timeout_now_makes_one_candidate_once(v) -> None:
    """However often it is said: the term rises by one, and a leader of a later term is followed."""
    call = pb.TimeoutNowRequest(rpc_header=header())
    answers = await asyncio.gather(*(v.stub.TimeoutNow(call) for _ in range(200)), return_exceptions=True)
    obeyed = [answer for answer in answers if isinstance(answer, pb.TimeoutNowResponse)]
    assert (len(answers), len(obeyed)) == (200, 1)
    assert (v.status.role, v.status.term) == (Role.CANDIDATE, TERM + 1)
    await v.lead(TERM + 2)
    assert (v.status.role, v.status.term) == (Role.FOLLOWER, TERM + 2)


async def test_a_leader_without_a_name_is_followed_like_by_hashicorp_raft(v) -> None:
    nameless = pb.RPCHeader(protocol_version=3)
    await v.append([v.entry(b"x", term=TERM + 1)], rpc_header=nameless, term=TERM + 1, leader=b"")
    assert (v.status.term, v.status.leader_id) == (TERM + 1, "")
    await v.lead(TERM + 1)
    assert v.status.leader_id == "boss"


async def test_the_last_term_of_all_leaves_the_node_running(v, tmp_path) -> None:
    """Nobody can rule after it, and whoever speaks for a leader can use it up; but neither crash nor lie follows."""
    last = 2**63 - 1
    await v.lead(last)
    assert v.status.term == last
    await v.stub.TimeoutNow(pb.TimeoutNowRequest(rpc_header=header()))
    assert v.status.role is Role.CANDIDATE
    commands = v.machine.commands.copy()
    await v.node.stop()
    async with Victim(tmp_path) as again:
        assert again.status.term == last + 1
        assert again.status.last_index == len(commands) + 1
