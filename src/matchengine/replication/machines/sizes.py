"""Tells how large a state is, in a time that does not depend on its size."""

from collections import deque
from itertools import islice
from typing import Any, Final

import msgspec

from matchengine.replication.machines.contents import is_data
from matchengine.replication.machines.fields import field_names
from matchengine.replication.machines.places import CONTAINERS

#: A snapshot of this many values takes some tens of milliseconds.
_MAX_VALUES: Final = 10_000
#: This many characters or bytes take about as long as one value.
_TEXT_PER_VALUE: Final = 256
#: Beyond this, finding an object among its own owners would take too long.
_MAX_DEPTH: Final = 100
#: An estimate keeps this many rare and as many common values of each level, and this many items of a collection.
_SAMPLED_VALUES: Final = 128
_SAMPLED_ITEMS: Final = 16
#: An estimate ends at this depth, because a state may contain itself.
_SAMPLED_DEPTH: Final = 12
_GOLDEN_RATIO: Final = 1.618033988749895
_TEXTS: Final = (str, bytes, bytearray, memoryview, msgspec.Raw)
_NUMBERS: Final = frozenset({bool, int, float})
_COLLECTIONS: Final = (*CONTAINERS, deque)

#: Values of one level of nesting, each with the number of values that it stands for.
type _Samples = list[tuple[Any, float]]


def is_small(machine: object) -> bool:
    """Whether the machine's fields and other attributes hold few values, and no long texts.

    A shared object counts in each of its places, as in the JSON.  One that contains itself counts once.
    """
    room = _MAX_VALUES
    #: Each value with the ids of the objects around it.
    waiting: list[tuple[Any, tuple[int, ...]]] = [(machine, ())]
    while waiting and room >= 0:
        value, owners = waiting.pop()
        if isinstance(value, _TEXTS):
            room -= len(value) // _TEXT_PER_VALUE
        elif len(owners) > _MAX_DEPTH or (isinstance(value, _COLLECTIONS) and len(value) > room):
            return False
        elif is_data(value) and id(value) not in owners and (parts := _parts_of(value)):
            room -= len(parts)
            owners = (*owners, id(value))
            waiting += [(part, owners) for part in parts if type(part) not in _NUMBERS]
    return room >= 0


def estimate_values(machine: object) -> float:
    """About how many values the machine holds, counted as by :func:`is_small`, from samples of its collections."""
    total = 0.0
    level: _Samples = [(machine, 1.0)]
    for _ in range(_SAMPLED_DEPTH):
        below: _Samples = []
        for value, weight in level:
            total += weight
            if isinstance(value, _TEXTS):
                total += weight * (len(value) // _TEXT_PER_VALUE)
            elif is_data(value):
                parts, count = _sample_of(value)
                below += [(part, weight * count / len(parts)) for part in parts]
        level = _thinned(below)
    return total


def _thinned(samples: _Samples) -> _Samples:
    if len(samples) <= 2 * _SAMPLED_VALUES:
        return samples
    # A value that stands for few others is kept, because it may be the only way to a large collection.
    by_weight = sorted(samples, key=lambda sample: sample[1])
    rare = by_weight[:_SAMPLED_VALUES]
    common = by_weight[_SAMPLED_VALUES:]
    # These steps spread evenly and have no period.  A fixed stride could miss the same field of every record.
    fractions = (step * _GOLDEN_RATIO % 1 for step in range(_SAMPLED_VALUES))
    kept = [common[int(fraction * len(common))] for fraction in fractions]
    return rare + [(value, weight * len(common) / len(kept)) for value, weight in kept]


def _sample_of(value: Any) -> tuple[list[object], int]:
    """Some parts of ``value``, and the number of all its parts."""
    if isinstance(value, dict):
        return [*islice(value, _SAMPLED_ITEMS), *islice(value.values(), _SAMPLED_ITEMS)], 2 * len(value)
    if isinstance(value, _COLLECTIONS):
        return list(islice(value, _SAMPLED_ITEMS)), len(value)
    parts = _parts_of(value)
    return parts, len(parts)


def _parts_of(value: Any) -> list[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, _COLLECTIONS):
        return list(value)
    fields = {name: getattr(value, name, None) for name in field_names(value.__class__)}
    return list({**fields, **getattr(value, "__dict__", {})}.values())
