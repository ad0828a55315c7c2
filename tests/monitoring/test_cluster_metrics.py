"""The metrics that need a second node, or a log that has been cut."""

from functools import partial
from unittest.mock import Mock

from msgspec.structs import replace
from prometheus_tools import samples

from matchengine import ExchangeClient
from matchengine.replication.backends.native import native_backend
from matchengine.replication.backends.native.measured_network import MeasuredNetwork
from matchengine.replication.contracts.backend import LogFigures
from matchengine.replication.raft.messages import AppendEntries
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.status import PeerStatus
from matchengine.replication.raft.types import Configuration, Entry, Server, Suffrage
from matchengine.replication.server.metrics import MetricsPage, _failure_tolerance, _of_log, _of_peers
from matchengine.replication.sessions.envelopes import open_envelope


async def until(node, holds):
    """The first page of which ``holds(samples)``."""
    while True:
        if holds(found := samples(await MetricsPage(node).make())):
            return found


async def test_the_leader_tells_of_its_log_and_of_a_follower_that_comes_and_goes(exchange, monkeypatch):
    monkeypatch.setattr(native_backend, "open_storage", partial(native_backend.open_storage, segment_bytes=512))

    async with exchange(trailing_entries=1) as leader:
        async with ExchangeClient(leader.config.address) as client:
            for number in range(8):
                await client.add_instrument(f"S{number}", "0.01", "1")
        await leader.snapshot()
        found = await until(leader, lambda found: found["segment_removals_total",])
        assert found["segment_rotations_total",] >= found["segment_removals_total",]
        assert found["segment_fill_seconds",] > 0
        assert (found["role_changes_total", "leader", "follower"], found["leader_changes_total",]) == (0, 1)
        assert sum(n for name, n in found.items() if name[::2] == ("role_changes_total", "leader")) == 1
        async with exchange("b", bootstrap=False) as follower:
            await leader.change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, "b", follower.config.address))
            await follower.wait_applied(await leader.barrier())
            # A follower may apply an entry, and answer a heartbeat, before its sync lets it answer the append.
            await until(leader, lambda found: found["peer_append_seconds_sum", "b"])
            found = await until(leader, lambda found: found["peer_round_trip_seconds_sum", "b"])
            assert found["snapshots_sent_total", "b"] >= 1
            assert found["oldest_entry_seconds",] > 0
            await until(leader, lambda found: not found["peer_lag_bytes", "b"])
        await leader.propose_envelope(bytes(100))
        assert samples(await MetricsPage(leader).make())["peer_lag_bytes", "b"] == 100
        await leader.change_membership(ChangeMembership(ChangeKind.REMOVE_SERVER, "b"))
        assert ("snapshots_sent_total", "b") not in samples(await MetricsPage(leader).make())


async def test_sessions_that_expire_are_counted(exchange):
    async with exchange(session_idle_s=0.2) as node:
        await node.propose_envelope(open_envelope("idle", 7))
        found = await until(node, lambda found: found["sessions_ended_total", "expired"])
    assert (found["sessions_ended_total", "expired"], found["sessions_ended_total", "evicted"]) == (1, 0)


async def test_failure_tolerance_counts_the_voters_that_answer(exchange):
    async with exchange() as node:
        alone = await node.status()
    members = Configuration((*(Server(name, name) for name in "abc"), Server("d", "d", Suffrage.NONVOTER)))
    for silent, tolerance in (("", 1), ("d", 1), ("b", 0), ("bc", -1)):
        # All are silent for longer than the timeout of the profile, which a busy machine widens.
        peers = tuple(PeerStatus(name, 0, 0, Mode.PROBE, 0, 0, 0, 10_000, 0, name not in silent) for name in "bcd")
        assert _failure_tolerance(replace(alone, configuration=members, peers=peers)) == tolerance


async def test_a_new_leader_gives_no_lag_for_a_follower_that_it_has_never_reached(exchange):
    async with exchange() as node:
        alone = await node.status()
    followers = {"dead": (0, False), "empty": (0, True), "died later": (1, False)}
    peers = tuple(
        PeerStatus(name, match, 2, Mode.PROBE, 0, 0, 0, 0, 0, is_heard) for name, (match, is_heard) in followers.items()
    )
    log = LogFigures(rotations=0, removals=0, filled_in_ns=0, oldest_stamp_ns=0, lag_bytes=dict.fromkeys(followers, 9))
    families = (*_of_peers(replace(alone, peers=peers), 0.01), *_of_log(log, peers))
    named = [[sample.labels["peer"] for sample in each.samples] for each in families if "peer_lag" in each.name]
    assert named == [["empty", "died later"]] * 2


def test_a_message_that_only_tells_the_commit_index_is_not_timed_as_an_append():
    """Its answer waits for no sync, and would make the follower's disk look fast."""
    network = MeasuredNetwork(Mock(send=lambda _to, _request, outcome: outcome.answered(None)))
    follower = Server("b", "b")
    for entries in ((), (Entry(2, 1),), ()):
        network.send(follower, AppendEntries(1, 1, 1, entries, 1), Mock())
    assert sum(network.traffic(Configuration((follower,)))["b"].appends.counts) == 1
