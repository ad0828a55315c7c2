"""A pause of the cluster ends no lease, and the lease of a dead holder still ends."""

import asyncio
import random
import threading
import time
from contextlib import suppress

import msgspec
import pytest
from library_nodes import TIMEOUT_S, Cluster

import waiting
from async_waiting import until
from matchengine import Entry, RefusedError, RejectedError, SessionExpiredError
from matchengine.store import Acquire, Expire, Grant, KeepAlive, Put, Store, StoreClient
from matchengine.store.machine import LEASE_CHECKS
from tiers import nightly

START_NS = 1_800_000_000 * 10**9
MS = 10**6
TTL_S = 3


def send(store, command, at_ms, level=LEASE_CHECKS):
    entry = Entry(1, 1, data=msgspec.json.encode(command), appended_at=START_NS + at_ms * MS, library_level=level)
    (answer,) = store.apply([entry])
    return int(answer) if answer.startswith(b"+") else None


def due_ms(store):
    return -((START_NS - store.next_expiry()[0]) // MS)


def end_ms(store, lease, working_from_ms=0):
    """When the timer ends ``lease``, under a leader that works from that time on."""
    for _ in range(10):
        at_ms = max(due_ms(store), working_from_ms)
        send(store, Expire(), at_ms)
        if lease not in store.leases:
            return at_ms
    raise AssertionError("the lease does not end")


@pytest.mark.parametrize("ttl_ms", [120, 6000, 3_600_000])
def test_an_unrenewed_lease_ends_after_its_time_to_live(ttl_ms):
    store = Store()
    lease = send(store, Grant(ttl_ms), 0)
    assert due_ms(store) >= ttl_ms / 2, "a lease that is renewed in time costs no entries"
    assert end_ms(store, lease) == ttl_ms


@pytest.mark.parametrize(("ttl_ms", "left_ms"), [(6000, 3000), (3_600_000, 15_000)])
def test_after_a_pause_a_lease_has_half_its_time_but_at_most_15_seconds(ttl_ms, left_ms):
    store = Store()
    token = send(store, Acquire("job", ttl_ms), 0)
    # A leader appends commands also while it applies none.
    for at_ms in range(0, 10 * ttl_ms, ttl_ms // 10):
        assert send(store, Put("k", "v", fence=token), at_ms)
    assert end_ms(store, token, 10 * ttl_ms) == 10 * ttl_ms + left_ms
    assert send(store, Put("k", "late", fence=token), 11 * ttl_ms) is None


def test_a_renewal_after_each_pause_keeps_the_lease_for_its_full_time():
    store = Store()
    lease = send(store, Grant(6000), 0)
    for at_ms in range(60_000, 600_000, 60_000):
        send(store, Expire(), at_ms)
        send(store, Expire(), at_ms + 1000)
        assert send(store, KeepAlive(lease), at_ms + 1500) == 1
    assert end_ms(store, lease) == at_ms + 7500


@pytest.mark.parametrize("per_pass", [0, 1000])
def test_no_lease_ends_early_whenever_expire_comes_and_the_level_rises(per_pass, monkeypatch):
    monkeypatch.setattr("matchengine.replication.machines.leases._INSERTS_PER_PASS", per_pass)
    chance = random.Random(1)
    store = Store()
    promised_ms = {}
    at_ms = 0
    for step in range(600):
        at_ms += chance.choice((1, 5, 20, 20, 400))
        lease = chance.choice([0, *store.leases])
        command = chance.choice([Grant(chance.randint(100, 900)), KeepAlive(lease), Expire(), Expire()])
        result = send(store, command, at_ms, LEASE_CHECKS - (step < 100))
        if result:
            lease = result if isinstance(command, Grant) else lease
            promised_ms[lease] = at_ms + store.leases[lease].ttl_ms
        assert all(until_ms <= at_ms or each in store.leases for each, until_ms in promised_ms.items())
        assert store.deadlines == sorted((found.deadline_ns, each) for each, found in store.leases.items())
        if step % 50 == 0:
            restored = Store()
            restored.restore(store.snapshot())
            assert restored.leases == store.leases
    assert len(store.leases) < len(promised_ms) / 4


def test_below_the_level_leases_expire_and_are_stored_as_in_earlier_releases():
    store = Store()
    lease = send(store, Grant(6000), 0, LEASE_CHECKS - 1)
    stored = msgspec.json.decode(b"".join(store.snapshot()))["leases"][str(lease)]
    assert list(stored) == ["ttl_ms", "lock", "value", "owner", "deadline_ns", "keys"]
    assert due_ms(store) == 6000
    assert send(store, KeepAlive(lease), 6000, LEASE_CHECKS - 1) == 0


# --- nodes ---------------------------------------------------------------------------------

MAY_END = threading.Event()
MAY_END.set()  # a new node takes a snapshot of its initial state


class SlowStore(Store):
    def snapshot(self):
        MAY_END.wait(TIMEOUT_S)
        return super().snapshot()


def outlasted_lease():
    """A condition that holds once any lease that was renewed before now is overdue."""
    end_s = time.monotonic() + TTL_S * 1.5
    return lambda: time.monotonic() > end_s


async def slow_snapshot(leader, other):
    """The leader runs and takes requests, but applies nothing."""
    MAY_END.clear()
    snapshot = asyncio.create_task(leader.snapshot())
    write = asyncio.create_task(other.put("during", "the pause"))
    await until(outlasted_lease())
    MAY_END.set()
    await asyncio.gather(snapshot, write)


async def stalled_loop(_leader, other):
    """As under a snapshot that holds the interpreter's lock."""
    waiting.until(outlasted_lease(), "the lease's time is over")
    await other.put("after", "the pause")


async def lost_leadership(leader, other):
    """No node takes a renewal, and then another term begins."""
    MAY_END.clear()
    snapshot = asyncio.create_task(leader.snapshot())
    await until(outlasted_lease())
    while leader.is_leader:
        with suppress(RefusedError):  # on a busy machine, a transfer can time out
            await leader.transfer_leadership()
    await other.put("after", "the election")
    MAY_END.set()
    await snapshot


@pytest.mark.ci
@pytest.mark.parametrize(
    ("ids", "pause"),
    [("a", slow_snapshot), ("abc", slow_snapshot), *nightly([("abc", stalled_loop), ("abc", lost_leadership)])],
)
async def test_a_living_holder_keeps_its_lock_through_a_pause_and_a_dead_one_does_not(tmp_path, ids, pause):
    async def wait_for_lock():
        async with other.lock("job", ttl_s=TTL_S) as next_held:
            return next_held.token, next_held.is_lost

    async with Cluster(tmp_path, ids) as cluster:
        await cluster.start(machine=SlowStore)
        store = StoreClient(cluster.addresses, timeout_s=TIMEOUT_S)
        other = StoreClient(cluster.addresses, timeout_s=TIMEOUT_S)
        async with store, other:
            async with store.lock("job", ttl_s=TTL_S) as held:
                leader = await cluster.leader()
                waiter = asyncio.create_task(wait_for_lock())
                await until(lambda: len(leader.machine.leases) == 2)
                dead = await other.apply(Acquire("abandoned", TTL_S * 1000))
                await pause(leader, other)
                await until(lambda: leader.machine.standing(dead) == "ended" and not held._is_in_doubt)
                assert not held.is_lost
                await store.put("k", "v", fence=held)
            assert await waiter == (held.token + 1, False)
            with pytest.raises(RejectedError, match="fence"):
                await other.put("k", "late", fence=dead)


async def test_a_lease_that_was_reported_as_lost_stays_lost_and_is_left_to_expire(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        [node] = await cluster.start(machine=SlowStore)
        async with StoreClient(cluster.addresses, timeout_s=TIMEOUT_S) as store, store.lease(ttl_s=0.1) as lease:
            MAY_END.clear()
            snapshot = asyncio.create_task(node.snapshot())
            assert await lease.wait_lost()
            MAY_END.set()
            await snapshot
            await until(lambda: not node.machine.leases)
            assert lease.is_lost


async def test_a_lease_in_doubt_does_not_outlast_its_session(tmp_path, monkeypatch):
    """After a recovery from a lost majority, its id may belong to another holder."""

    async def expired(_command, _lane):
        await asyncio.sleep(0)
        raise SessionExpiredError("the cluster does not know the session")

    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=Store)
        async with StoreClient(cluster.addresses, timeout_s=TIMEOUT_S) as store, store.lease(ttl_s=0.1) as lease:
            with monkeypatch.context() as outage:
                outage.setattr(store, "_send", expired)
                await until(lease._renewing.done)
            assert lease.is_lost
