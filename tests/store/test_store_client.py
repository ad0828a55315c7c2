"""The store's clients, on a node in this process."""

import asyncio
import time
from contextlib import aclosing, suppress

import pytest
from library_nodes import TIMEOUT_S, Cluster

from async_waiting import until
from matchengine import MachineClient, RejectedError, StoppedError, sync
from matchengine.cluster.processes import free_addresses
from matchengine.store import Holder, KeyValue, Store, StoreClient


@pytest.fixture
async def cluster(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=Store)
        yield cluster


@pytest.fixture
async def store(cluster):
    async with StoreClient(cluster.addresses, timeout_s=TIMEOUT_S) as store:
        yield store


async def test_keys_are_written_compared_and_deleted(store):
    first = await store.put("a/1", "")
    assert await store.get("a/1") == KeyValue("a/1", "", first)
    assert not await store.compare_and_set("a/1", None, "new")
    assert not await store.compare_and_set("a/1", "other", "new")
    assert not await store.compare_and_set("a/2", "", "new")
    assert await store.compare_and_set("a/1", "", "one")
    assert await store.compare_and_set("a/2", None, "two")
    assert await store.put("a/1", "late", if_revision=first) == 0
    assert not await store.delete("a/1", if_revision=first)
    assert [found.value for found in await store.get_prefix("a/")] == ["one", "two"]
    assert [found.value for found in await store.get_prefix("a/", limit=1)] == ["one"]
    assert [found.value for found in await store.get_prefix("a/", after="a/1")] == ["two"]
    assert await store.delete("a/1")
    assert await store.delete_prefix("a/") == 1
    assert await store.get("a/2") is None


@pytest.fixture
def machine(cluster):
    return cluster.nodes["a"].machine


async def wait_in_queue(store, machine, **options):
    """A task that waits for the lock "job", and returns its token when it has had it."""

    async def take():
        async with store.lock("job", **{"ttl_s": TIMEOUT_S} | options) as held:
            return held.token

    before = machine.revision
    task = asyncio.create_task(take())
    await until(lambda: machine.revision > before)
    return task


@pytest.mark.parametrize(
    ("call", "error", "text"),
    [
        (lambda store: store.put("k", b"v"), TypeError, "value: b'v' is bytes, not str"),
        (lambda store: store.get(b"k"), TypeError, "key: b'k' is bytes, not str"),
        (lambda store: store.compare_and_set("k", 1, "v"), TypeError, "expected: 1 is int, not str"),
        (lambda store: store.grant(float("nan")), ValueError, "ttl_s: nan is not from 0.1 to 31536000"),
        (lambda store: store.lock("job", timeout_s=-1).__aenter__(), ValueError, "timeout_s: -1 is not at least 0"),
    ],
)
async def test_bad_input_is_refused_before_anything_is_sent(call, error, text):
    with pytest.raises(error, match=text):
        await call(StoreClient(free_addresses(1)))


async def test_watches_show_a_key_until_its_lease_expires_without_any_command(store):
    async with aclosing(store.watch("a/1")) as key, aclosing(store.watch_prefix("a/")) as prefix:
        assert (await anext(key), await anext(prefix)) == (None, [])
        revision = await store.put("a/1", "one")
        assert [await anext(key)] == await anext(prefix) == [KeyValue("a/1", "one", revision)]
        while True:
            with suppress(RejectedError):  # on a busy machine, the lease can expire before it is used
                await store.put("a/1", "one", lease=await store.grant(0.2))
                break
        async with asyncio.timeout(TIMEOUT_S):
            for watch in (key, prefix):
                while await anext(watch):
                    pass


@pytest.mark.ci
async def test_a_lease_is_renewed_until_its_block_ends(store, machine):
    async with store.lease(ttl_s=2) as lease:
        await store.put("k", "v", lease=lease)
        deadlines = (machine.leases[lease.id].deadline_ns, lease._deadline_s)
        await until(lambda: lease._deadline_s > deadlines[1])
        assert machine.leases[lease.id].deadline_ns > deadlines[0]
        assert not await lease.wait_lost(timeout_s=0)
    assert lease.is_lost
    assert await store.get("k") is None


async def test_a_lock_passes_in_the_order_of_arrival_even_if_its_block_raises(store, machine):
    with pytest.raises(TimeoutError, match="of the block"):
        async with store.lock("job", ttl_s=TIMEOUT_S, timeout_s=0) as held:
            waiters = [await wait_in_queue(store, machine) for _ in range(3)]
            await store.put("k", "v", fence=held)
            assert not any(waiter.done() for waiter in waiters)
            raise TimeoutError("of the block")
    assert await asyncio.gather(*waiters) == [held.token + 1, held.token + 2, held.token + 3]
    with pytest.raises(RejectedError, match="fence"):
        await store.delete("k", fence=held)
    assert not machine.leases


@pytest.mark.parametrize("timeout_s", [0, 0.05])
async def test_a_caller_that_times_out_leaves_the_queue(store, machine, timeout_s):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        with pytest.raises(TimeoutError, match=f"lock: 'job' was not acquired within {timeout_s} s"):
            await store.lock("job", ttl_s=TIMEOUT_S, timeout_s=timeout_s).__aenter__()
        await store.put("after", "the release")
        assert machine.queues == {"job": [held.token]}


async def test_a_caller_that_is_cancelled_at_any_step_leaves_the_queue(store, machine):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        for steps in range(0, 60, 3):
            waiter = asyncio.create_task(store.lock("job", ttl_s=TIMEOUT_S).__aenter__())
            for _ in range(steps):
                await asyncio.sleep(0)
            while waiter.cancel():  # noqa: ASYNC110 - also during its cleanup
                await asyncio.sleep(0)
            # Wait for the release.  The next caller would otherwise queue behind it, and give up with nothing sent.
            await store.delete("absent")
        assert machine.revision > held.token + 10
        assert machine.queues == {"job": [held.token]}


async def test_a_waiter_whose_lease_ends_joins_the_queue_again_when_its_turn_has_passed(store, machine):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        waiter = await wait_in_queue(store, machine, ttl_s=100 * TIMEOUT_S)
        last = await wait_in_queue(store, machine)
        assert await store.revoke(held.token + 1)
    async with asyncio.timeout(TIMEOUT_S):
        assert await asyncio.gather(waiter, last) == [held.token + 3, held.token + 2]


async def test_a_waiter_whose_lease_ends_joins_the_queue_again_at_its_next_renewal(store, machine):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        waiter = await wait_in_queue(store, machine, ttl_s=1.5)
        await store.revoke(held.token + 1)
        await until(lambda: machine.queues["job"][-1] > held.token + 1)
    assert await waiter > held.token + 1


async def test_closing_a_client_ends_what_it_holds_and_what_it_waits_for(store, machine):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held, store.lease(TIMEOUT_S):
        waiter = await wait_in_queue(store, machine)
        late = asyncio.create_task(store.lock("job", ttl_s=TIMEOUT_S).__aenter__())
        await store.close()
        assert held.is_lost
        assert {type(each) for each in await asyncio.gather(waiter, late, return_exceptions=True)} == {StoppedError}
        assert not machine.leases


async def test_close_can_be_cancelled_although_the_cluster_does_not_answer(store, monkeypatch):
    async def hang(_self):
        await asyncio.Event().wait()

    with monkeypatch.context() as patch:
        patch.setattr("matchengine.store.client._SHORT_WAIT_S", 0)
        patch.setattr(MachineClient, "close", hang)
        async with store.lock("job", ttl_s=TIMEOUT_S):
            closing = asyncio.create_task(store.close())
            await asyncio.sleep(0)
            closing.cancel()
            await until(closing.cancelled)


@pytest.mark.ci
async def test_a_holder_learns_of_a_revocation_at_its_next_renewal(store):
    async with store.lock("job", ttl_s=1.5) as held:
        await store.revoke(held.token)
        assert await held.wait_lost(TIMEOUT_S)


@pytest.mark.ci
async def test_a_holder_that_cannot_reach_the_cluster_loses_the_lock_in_time(cluster, store, monkeypatch):
    monkeypatch.setattr("matchengine.store.client._SHORT_WAIT_S", 0)
    async with store.lock("job", ttl_s=0.3) as held:
        await cluster.stop()
        assert await held.wait_lost()
    assert store._endings  # leaving the block has not waited for the cluster
    await cluster.start(machine=Store)


async def test_a_lock_is_lost_at_once_after_a_pause_of_the_process(store, monkeypatch):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        assert not held.is_lost
        monkeypatch.setattr("matchengine.store.client.monotonic", lambda: time.monotonic() + TIMEOUT_S)
        assert held.is_lost


async def test_the_blocking_client_elects_observes_and_resigns(cluster):
    def use():
        with sync.StoreClient(cluster.addresses, timeout_s=TIMEOUT_S) as store:
            leaders = store.observe("job")
            assert next(leaders) is None
            with store.campaign("job", "me", ttl_s=TIMEOUT_S) as leader:
                assert next(leaders) == store.holder("job") == Holder(leader.token, "me")
                store.put("k", "v", lease=leader, fence=leader)
                with pytest.raises(TimeoutError), store.lock("job", timeout_s=0):
                    pass
                assert not leader.wait_lost(timeout_s=0)
                leader.resign()
                assert leader.wait_lost()
                assert next(leaders) is store.get("k") is None
            with store.lock("job", ttl_s=TIMEOUT_S):
                pass
            assert store.holder("job") is None

    await asyncio.to_thread(use)
