"""The store's state machine: keys, leases by the log's time, and locks."""

import msgspec
import pytest

from matchengine import Entry, RejectedError
from matchengine.store import (
    Acquire,
    Delete,
    DeletePrefix,
    Expire,
    Grant,
    Holder,
    KeepAlive,
    KeyValue,
    Put,
    Release,
    Revoke,
    Store,
)

START_NS = 1_800_000_000 * 10**9


def send(store, command, at_ms=0):
    stamp = 0 if at_ms is None else START_NS + at_ms * 10**6
    (answer,) = store.apply([Entry(1, 1, data=msgspec.json.encode(command), appended_at=stamp)])
    if answer.startswith(b"-"):
        raise RejectedError(answer[1:].decode())
    return int(answer)


def keys(store, prefix="", **more):
    return [found.key for found in store.get_prefix(prefix, **more)]


@pytest.fixture
def store():
    return Store()


def test_a_comparison_fails_after_any_change_even_to_the_same_value(store):
    first = send(store, Put("k", "a", if_revision=0))
    assert send(store, Put("k", "b", if_revision=0)) == 0
    assert send(store, Delete("k", if_revision=first)) == 1
    second = send(store, Put("k", "a"))
    assert send(store, Put("k", "b", if_revision=first)) == send(store, Delete("k", if_revision=first)) == 0
    assert store.get("k") == KeyValue("k", "a", second)
    assert send(store, Put("k", "b", if_revision=second)) > second
    assert send(store, Delete("missing")) == 0


def test_a_prefix_has_its_keys_in_order_and_in_pages(store):
    inside = ["a/", "a/1", "a/2", "a/\U0010ffff"]
    for key in ["b", *reversed(inside), "a", "a0", "a/1"]:
        send(store, Put(key, ""))
    assert keys(store, "a/") == keys(store, "a/", after="0", limit=9) == inside
    assert keys(store, "a/", limit=2) + keys(store, "a/", after="a/1", limit=2) == inside
    assert keys(store, "a/", after="a0") == keys(store, "c") == []
    assert send(store, DeletePrefix("a/")) == 4
    assert keys(store) == ["a", "a0", "b"]
    with pytest.raises(ValueError, match="limit: 0 is not at least 1"):
        store.get_prefix("", limit=0)


def test_a_lease_expires_with_its_keys_unless_it_is_kept_alive(store):
    lease = send(store, Grant(1000))
    for key in ("leased", "taken over", "deleted"):
        send(store, Put(key, "", lease))
    send(store, Put("taken over", ""))
    send(store, Delete("deleted"))
    assert send(store, KeepAlive(lease), 999) == 1
    assert store.next_expiry() == (START_NS + 1999 * 10**6, Expire())
    send(store, Expire(), 1998)
    assert keys(store) == ["leased", "taken over"]
    assert send(store, KeepAlive(lease), 1999) == send(store, Revoke(lease), 1999) == 0
    assert keys(store) == ["taken over"]
    assert store.next_expiry() is None


def test_a_clock_that_steps_back_neither_revives_nor_prolongs_a_lease(store):
    short, long = send(store, Grant(1000)), send(store, Grant(3000))
    send(store, Put("k", "", long), 1000)
    assert send(store, KeepAlive(short), -60_000) == 0
    assert store.next_expiry() == (START_NS - 58_000 * 10**6, Expire())
    send(store, Expire(), None)
    send(store, Expire(), -58_001)
    assert keys(store) == ["k"]
    send(store, Expire(), -58_000)
    assert keys(store) == []


def test_a_lock_passes_in_the_order_of_arrival_and_fences_everybody_else(store):
    first, gone, last = (send(store, Acquire("job", ttl_ms, "me")) for ttl_ms in (1000, 5000, 5000))
    plain = send(store, Grant(5000))
    assert store.holder("job") == Holder(first, "me")
    assert store.holder("jo") is None
    send(store, Put("k", "first", fence=first))
    send(store, Revoke(gone))
    assert [store.standing(each) for each in (first, gone, last)] == ["holds", "ended", "waits"]
    for token, at_ms in ((last, 0), (plain, 0), (0, 0), (first, 1000)):
        for command in (Put("k", "", fence=token), Delete("k", fence=token), DeletePrefix("k", fence=token)):
            with pytest.raises(RejectedError, match=f"fence: {token} is not the token"):
                send(store, command, at_ms)
    assert store.get("k").value == "first"
    assert store.holder("job").token == last > first
    send(store, Expire(), 5000)
    assert not (store.queues or store.leases or store.deadlines)


def test_a_release_ends_only_the_leases_of_its_owner_at_its_lock(store):
    tokens = [send(store, Acquire(name, 1000, owner=owner)) for name, owner in ("xa", "xb", "xa", "ya")]
    assert [send(store, Release("x", "a")) for _ in range(2)] == [2, 0]
    assert [store.standing(each) for each in tokens] == ["ended", "holds", "ended", "holds"]


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (Put("", "v"), "key: '' has 0 characters, not from 1 to 1024"),
        (Delete("k" * 1025), "key: 'k+' has 1025 characters"),
        (DeletePrefix(""), "prefix: '' has 0 characters"),
        (Put("k", "v", lease=7), "lease: 7 has ended, or was never granted"),
        (Put("k", "v", if_revision=-1), "if_revision: -1 is negative"),
        (Grant(99), "ttl_ms: 99 is not from 100 to 31536000000"),
        (Acquire("job", 10**30), "ttl_ms: 10+ is not from"),
        (Acquire("", 1000), "name: '' has 0 characters"),
        (Release("job", ""), "owner: '' has 0 characters"),
        ({"type": "Put", "key": "k", "value": "v", "fense": 1}, "malformed"),
    ],
)
def test_bad_input_is_rejected_and_changes_nothing(store, command, error):
    send(store, Put("k", "before"))
    before = store.state_hash()
    with pytest.raises(RejectedError, match=error):
        send(store, command)
    assert store.state_hash() == before


def test_a_restored_store_continues_like_the_original(store):
    token = send(store, Acquire("job", 1000))
    send(store, Acquire("job", 2000))
    send(store, Put("k", "v", token))
    restored = Store()
    restored.restore(store.snapshot())
    for each in (store, restored):
        send(each, KeepAlive(token), 500)
        send(each, Expire(), 1500)
    assert b"".join(restored.snapshot()) == b"".join(store.snapshot())
    assert (keys(restored), restored.holder("job").token) == ([], token + 1)
