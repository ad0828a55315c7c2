"""The store's clients, on a node in this process."""

import pytest
from library_nodes import TIMEOUT_S, Cluster

from matchengine.store import KeyValue, Store, StoreClient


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
