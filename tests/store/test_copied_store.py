"""A user can copy the store: it needs only public names of the library, and a copy works."""

import ast
import asyncio
import sys
from importlib import import_module
from pathlib import Path

import pytest
from library_nodes import TIMEOUT_S, Cluster
from tests.house.test_public_names import private

import matchengine.store

SOURCES = {
    path.name: path.read_text().replace("matchengine.store", "copied_store")
    for path in Path(matchengine.store.__file__).parent.glob("*.py")
}


def foreign_private_attributes(sources):
    """The private attributes that the sources read, but neither assign nor define."""
    nodes = [node for source in sources for node in ast.walk(ast.parse(source))]
    attributes = [node for node in nodes if isinstance(node, ast.Attribute)]
    own = {node.attr for node in attributes if isinstance(node.ctx, ast.Store)}
    own |= {node.name for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}
    return {node.attr for node in attributes if node.attr.startswith("_") and not node.attr.endswith("__")} - own


def test_the_store_uses_only_public_names():
    assert [name for source in SOURCES.values() for name in private(source)] == []
    assert foreign_private_attributes(SOURCES.values()) == set()
    assert foreign_private_attributes([SOURCES["blocking.py"]]) == set()
    assert foreign_private_attributes(["client._give(work)"]) == {"_give"}


@pytest.fixture
def copied(tmp_path, monkeypatch):
    (tmp_path / "copied_store").mkdir()
    for name, source in SOURCES.items():
        (tmp_path / "copied_store" / name).write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    import_module("copied_store.blocking")
    yield sys.modules["copied_store"]
    for name in [name for name in sys.modules if name.startswith("copied_store")]:
        del sys.modules[name]


async def test_a_copy_of_the_store_works(copied, tmp_path):
    def use():
        store = copied.blocking.StoreClient(cluster.addresses, timeout_s=TIMEOUT_S)
        with store, store.lock("job", ttl_s=TIMEOUT_S) as held:
            revision = store.put("k", "v", fence=held)
            assert next(store.watch("k")) == copied.KeyValue("k", "v", revision)

    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=copied.Store)
        await asyncio.to_thread(use)
