"""Finds objects of ours that only the garbage collector would free.

``gc.garbage`` cannot show them all: the collector first closes suspended generators, and thereby frees their cycles.
So this file finds what is unreachable as the collector does, by comparing references with reference counts.
"""

import asyncio
import gc
import sys
from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from math import inf
from pathlib import Path

import matchengine

_SOURCES = str(Path(matchengine.__file__).parent)


@asynccontextmanager
async def leaving_no_cycles():
    """Run a block with the collector off; fails if a cycle that the block has left holds an object of ours."""
    gc.collect()
    gc.disable()
    try:
        yield
        await _tasks_have_settled()
        found = _cycles_that_hold_ours()
    finally:
        gc.enable()
    assert not found, "\n".join(f"{cycle}\n    holds {dict(held.most_common(5))}" for cycle, held in found.items())


async def _tasks_have_settled():
    """Servers notice the end of a call later than their clients, so wait until no more tasks end."""
    count = inf
    while len(asyncio.all_tasks()) < count:
        count = len(asyncio.all_tasks())
        await asyncio.sleep(0.3)


def _cycles_that_hold_ours():
    """By a description of each kind of cycle, the numbers of our objects that it holds."""
    objects, referents = _young_garbage()
    holders = _holders(referents)
    found = defaultdict(Counter)
    for key in holders:
        # Protobuf messages are unknown to the collector, and are found only through what refers to them.
        untracked = [each for each in gc.get_referents(objects[key]) if not gc.is_tracked(each)]
        if ours := [_name(each) for each in (objects[key], *untracked) if _is_ours(each)]:
            names = [_name(objects[each]) for each in _cycle_above(key, holders)]
            first = names.index(min(names))
            found[" -> ".join(names[first:] + names[:first])].update(ours)
    return found


def _young_garbage():
    """The unreachable objects that are newer than the last collection, and the ids that each refers to; both by id."""
    young = gc.get_objects(generation=0)
    # One call that runs no Python code, so that no other thread changes a reference in between.
    counts, referred = [*map(list, (map(sys.getrefcount, young), map(gc.get_referents, young)))]
    referents = {id(each): [*map(id, others)] for each, others in zip(young, referred, strict=True)}
    inner = Counter(key for keys in referents.values() for key in keys)
    own_references = 2  # the list, and the argument of getrefcount
    reached = [id(each) for each, count in zip(young, counts, strict=True) if count - own_references > inner[id(each)]]
    while reached:
        reached += referents.pop(reached.pop(), ())
    return {id(each): each for each in young if id(each) in referents}, referents


def _holders(referents):
    """Who refers to each object that is in a cycle, or is held by one.  Other threads have just dropped the rest."""
    holders = {key: set() for key in referents}
    for key, others in referents.items():
        for other in holders.keys() & others:
            holders[other].add(key)
    free = [key for key in holders if not holders[key]]
    while free:
        key = free.pop()
        del holders[key]
        for other in holders.keys() & referents[key]:
            holders[other].remove(key)
            if not holders[other]:
                free.append(other)
    return holders


def _cycle_above(key, holders):
    path = {}
    while key not in path:
        path[key] = len(path)
        key = min(holders[key])
    return [*path][path[key] :][::-1]


def _code_of(thing):
    """That of a frame, a function, a generator or a coroutine."""
    if type(thing).__module__ == "builtins":
        for name in ("f_code", "__code__", "gi_code", "cr_code", "ag_code"):
            if hasattr(type(thing), name):
                return getattr(thing, name)
    return None


def _is_ours(thing):
    if code := _code_of(thing):
        return code.co_filename.startswith(_SOURCES)
    return str(type(thing).__module__).startswith("matchengine.")


def _name(thing):
    kind = type(thing).__qualname__
    return f"{kind} {code.co_qualname}" if (code := _code_of(thing)) else kind
