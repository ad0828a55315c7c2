"""Prints the CPU time of work in a store with many keys, as JSON: python large_store.py COUNT DIRECTORY ADDRESS

Earlier releases run this file too, so it uses only public names.
"""

import asyncio
import json
import sys
import time
from contextlib import aclosing

import msgspec

from matchengine import Entry, Node, NodeConfig
from matchengine.store import DeletePrefix, Expire, Grant, KeyValue, Put, Revoke, Store, StoreClient

_VALUE = "v" * 48
_WRITES = 20
#: Longer than a node pauses between two runs of its watches, so that no two writes share a run.
_PAUSE_S = 0.015
_TTL_MS = 60_000


def _filled(count: int) -> Store:
    keys = [f"cache/{number:08}" for number in range(count)]
    values = {key: KeyValue(key, _VALUE, revision) for revision, key in enumerate(keys, 1)}
    return Store(revision=count, values=values, keys=keys)


async def _write_ms(client: StoreClient) -> float:
    began_s = time.process_time()
    for _ in range(_WRITES):
        await client.put("other", _VALUE)
        await asyncio.sleep(_PAUSE_S)
    return (time.process_time() - began_s) * 1000 / _WRITES


async def _writes(count: int, directory: str, address: str) -> dict[str, float]:
    config = NodeConfig("a", address, directory, bootstrap=True)
    async with Node(config, _filled(count)), StoreClient(address, timeout_s=60) as client:
        await _write_ms(client)  # the warm-up
        alone_ms = await _write_ms(client)
        async with aclosing(client.watch_prefix("cache/")) as watch:
            await anext(watch)
            return {"a write": alone_ms, "a write beside their watch": await _write_ms(client)}


def _apply(store: Store, command: object, at_ms: int = 1) -> int:
    (answer,) = store.apply([Entry(1, 1, data=msgspec.json.encode(command), appended_at=at_ms * 1_000_000)])
    return int(answer)


def _removals(count: int) -> dict[str, float]:
    store = _filled(count)
    shared = _apply(store, Grant(2 * _TTL_MS))
    for number in range(count):
        _apply(store, Put(f"users/{number:08}/own", _VALUE, _apply(store, Grant(_TTL_MS))))
        _apply(store, Put(f"users/{number:08}/shared", _VALUE, shared))

    def cost_ms(command: object, at_ms: int = 1) -> float:
        before = len(store.keys)
        began_s = time.process_time()
        _apply(store, command, at_ms)
        took_s = time.process_time() - began_s
        if (removed := before - len(store.keys)) != count:
            raise RuntimeError(f"{command} has removed {removed} keys, not {count}")
        return took_s * 1000

    return {
        "deleting their prefix": cost_ms(DeletePrefix("cache/")),
        "revoking their lease": cost_ms(Revoke(shared)),
        "expiry of a lease for each": cost_ms(Expire(), 1 + _TTL_MS),
    }


if __name__ == "__main__":
    size, *place = sys.argv[1:]
    print(json.dumps(asyncio.run(_writes(int(size), *place)) | _removals(int(size))))
