"""Digests that show whether any object's data has changed within this process.

Data is what compares by value, an object of the program's own classes, a ``Random`` and an ``itertools.count``.  All
else is a tool, such as a logger, a metric, a lock or a function, and what happens inside a tool does not count.
"""

from __future__ import annotations

import inspect
import pickle
import sys
from functools import cache
from hashlib import sha256
from itertools import count
from types import SimpleNamespace
from typing import Any, Final

from matchengine.replication.machines.closed_list import is_record, is_value, recipe_of
from matchengine.replication.machines.constants import is_of_program
from matchengine.replication.machines.fields import is_cached_property

_INSTALLED: Final = ("site-packages", "dist-packages")


def is_data(value: object) -> bool:
    """Whether a change of the object counts."""
    kind: Any = type(value)
    return _is_class_of_data(kind)


@cache
def _is_class_of_data(kind: Any) -> bool:
    hands_out_numbers = kind is count or hasattr(kind, "getrandbits")
    if is_record(kind) or is_value(kind) or hands_out_numbers:
        return True
    is_code = any("__call__" in vars(each) or "__get__" in vars(each) for each in kind.__mro__)
    compares_by_value = inspect.getattr_static(kind, "__eq__") is not object.__eq__
    return not is_code and (compares_by_value or _is_own(kind))


def _is_own(kind: type) -> bool:
    file = getattr(sys.modules.get(kind.__module__), "__file__", None) or ""
    return is_of_program(kind.__module__) and not any(directory in file for directory in _INSTALLED)


def digest_of(value: object) -> bytes:
    """Empty for data that cannot be examined, for example because it is nested too deeply."""
    digest = sha256()
    try:
        _Walk(SimpleNamespace(write=digest.update)).dump(value)
    except Exception:  # noqa: BLE001 - a command must not fail because a constant cannot be examined
        return b""
    return digest.digest()


class _Walk(pickle.Pickler):
    """Visits built-in values and containers in C, and each other object once.  Nothing reads its output back."""

    def reducer_override(self, value: object) -> Any:
        if value is list:  # it stands for every other object
            return NotImplemented
        return list, (), None, iter([id(type(value)), *_parts_of(value)])


def _parts_of(value: Any) -> list[object]:
    if not is_data(value):
        return []
    if type(value) is count:  # newer versions of Python do not copy it
        return [repr(value)]
    try:
        parts = recipe_of(value) or []
    except Exception:  # noqa: BLE001 - a library's object may refuse a copy with any error
        return []
    return [_without_caches(type(value), part) for part in parts if part is not None]


def _without_caches(kind: type, part: object) -> object:
    """Reading a constant may fill its cached properties."""
    if type(part) is not dict:
        return part
    return {key: each for key, each in part.items() if not (isinstance(key, str) and is_cached_property(kind, key))}
