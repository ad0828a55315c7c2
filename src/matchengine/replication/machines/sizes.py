"""Tells whether a state is small, in a time that does not depend on its size."""

from __future__ import annotations

from collections import deque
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
_TEXTS: Final = (str, bytes, bytearray, memoryview, msgspec.Raw)
_NUMBERS: Final = frozenset({bool, int, float})
_COLLECTIONS: Final = (*CONTAINERS, deque)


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


def _parts_of(value: Any) -> list[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, _COLLECTIONS):
        return list(value)
    fields = {name: getattr(value, name, None) for name in field_names(value.__class__)}
    return list({**fields, **getattr(value, "__dict__", {})}.values())
