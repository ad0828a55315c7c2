"""The work of the store follows the keys that change, and saving work changes no result."""

import asyncio
import random
import weakref
from contextlib import aclosing

import msgspec
import pytest
from library_nodes import TIMEOUT_S, Cluster

from matchengine import Entry
from matchengine.store import Acquire, Delete, DeletePrefix, Expire, Grant, Put, Revoke, Store, StoreClient, machine

PREFIXES = ("", "a", "ab", "abb", "b", "c")


def send(store, command, at_ms=1):
    (answer,) = store.apply([Entry(1, 1, data=msgspec.json.encode(command), appended_at=at_ms * 10**6)])
    return int(answer) if answer.startswith(b"+") else None


def any_command(chance, store):
    key = "".join(chance.choices("ab", k=chance.randint(1, 4)))
    lease = chance.choice([0, *store.leases])
    ttl_ms = chance.choice((100, 300))
    puts = [Put(key, "", lease)] * 6
    leases = [Grant(ttl_ms), Acquire(key[0], ttl_ms), Revoke(lease), Expire()]
    return chance.choice([*puts, *leases, Put(key, "", if_revision=0), Delete(key), DeletePrefix(key)])


def version(store, prefix):
    return store.query_version(Store.get_prefix, prefix, "", None)


def test_the_version_of_a_prefix_changes_exactly_when_its_keys_do():
    chance = random.Random(1)
    store = Store()
    for at_ms in range(1, 10_000, 10):
        before = {prefix: (version(store, prefix), store.get_prefix(prefix)) for prefix in PREFIXES}
        send(store, any_command(chance, store), at_ms)
        for prefix, (old_version, old_keys) in before.items():
            assert (version(store, prefix) == old_version) == (store.get_prefix(prefix) == old_keys)


def test_a_restored_snapshot_changes_the_version_of_a_prefix_with_as_many_keys():
    behind = Store()
    send(behind, Put("a", "old"))
    ahead = behind.copy()
    send(ahead, Put("a", "new"))
    before = version(behind, "a")
    behind.restore(ahead.snapshot())
    assert version(behind, "a") != before


def test_a_watch_leaves_no_trace_in_the_state_or_in_memory():
    store = Store()
    send(store, Put("a", ""))
    before = b"".join(store.snapshot()), store.state_hash()
    mark, _ = version(store, "a")
    assert (b"".join(store.snapshot()), store.state_hash()) == before
    reference = weakref.ref(mark)
    del mark
    assert reference() is None


def test_a_subclass_has_no_versions_because_it_may_set_keys_itself():
    class Own(Store):
        pass

    assert version(Own(), "a") is None


async def test_a_node_reads_a_watched_prefix_only_when_it_has_changed(tmp_path, monkeypatch):
    reads = []
    answer = Store.query

    def counted(store, request):
        reads.append(request)
        return answer(store, request)

    monkeypatch.setattr(Store, "query", counted)
    monkeypatch.setattr("matchengine.replication.client.reads.watches.SILENCE_S", TIMEOUT_S)  # a new stream would read
    async with asyncio.timeout(TIMEOUT_S), Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=Store)
        async with (
            StoreClient(cluster.addresses, timeout_s=TIMEOUT_S) as store,
            aclosing(store.watch_prefix("users/")) as users,
            aclosing(store.watch("other")) as other,
        ):
            assert await anext(users) == []
            assert await anext(other) is None
            reads.clear()
            for value in "abc":
                await store.put("other", value)
                assert (await anext(other)).value == value
            for value in "ab":
                await store.put("users/1", value)
                assert [found.value for found in await anext(users)] == [value]
            await store.delete("users/1")
            assert await anext(users) == []
    assert sum(b"get_prefix" in request for request in reads) == 3


class CountingList(list):
    """Counts the items that its deletions and replacements move."""

    moved = 0

    def __delitem__(self, index):
        self.moved += len(self) - (index.stop if isinstance(index, slice) else index)
        super().__delitem__(index)

    def __setitem__(self, span, items):
        self.moved += len(self) - span.start
        super().__setitem__(span, items)


@pytest.mark.parametrize(("command", "at_ms"), [(DeletePrefix("a/"), 1), (Revoke(1), 1), (Expire(), 101)])
def test_removing_many_keys_moves_each_other_key_at_most_once(command, at_ms):
    count = 500
    store = Store()
    shared = send(store, Grant(1000))
    for number in range(count):
        send(store, Put(f"a/{number}", ""))
        send(store, Put(f"b/{number}/shared", "", shared))
        send(store, Put(f"b/{number}/own", "", send(store, Grant(100))))
    store.keys = CountingList(store.keys)
    store.deadlines = CountingList(store.deadlines)
    send(store, command, at_ms)
    assert store.keys == sorted(store.values)
    assert len(store.keys) == 2 * count
    assert store.keys.moved <= 3 * count
    assert store.deadlines.moved <= count + 1


def test_removing_in_one_pass_gives_the_same_state_as_one_by_one(monkeypatch):
    def states():
        chance = random.Random(2)
        store = Store()
        for at_ms in range(1, 5000, 10):
            yield send(store, any_command(chance, store), at_ms), msgspec.json.encode(store)

    one_by_one = [*states()]
    monkeypatch.setattr(machine, "_DELETES_PER_PASS", 0)
    assert [*states()] == one_by_one


def test_leases_that_expire_together_leave_the_state_of_revoking_each():
    together = Store()
    for number in range(6):
        lease = send(together, Acquire(f"lock {number % 2}", 1000 if number == 3 else 100))
        for key in range(number % 3):
            send(together, Put(f"{key}/{number}", "", lease))
    in_turn = together.copy()
    for _, lease in in_turn.deadlines[:-1]:
        send(in_turn, Revoke(lease))
    for store in (together, in_turn):
        send(store, Expire(), 101)
    assert msgspec.json.encode(together) == msgspec.json.encode(in_turn)
    assert together.revision == 6 + 6 + 4  # the grants, the puts, and the leases with keys
