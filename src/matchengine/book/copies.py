"""Copies what users keep in a book as ``copy.deepcopy`` does, but shares callbacks and what cannot be copied."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from copy import deepcopy
from functools import partial
from types import MethodType
from typing import Any, Final

from matchengine.book.records import Order, Report, Trade

#: These never change, and a tape may have millions of them.
_RECORDS: Final = frozenset({Order, Report, Trade})
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)


def copied(values: Sequence[Any], memo: dict[int, Any]) -> list[Any]:
    """Deep copies.  A lock or a file in a list or dict is shared, and the list or dict is copied all the same.

    The ``memo`` has the book's twin, by the id of the book.
    """
    owners = {*memo}
    seen: set[int] = set()
    for value in values:
        try:
            _copy_items(value, memo, owners, seen)
        except RecursionError:
            _share(value, memo)
    return [_copied_or_shared(value, memo) for value in values]


def _must_be_shared(value: Any, owners: set[int]) -> bool:
    if isinstance(value, partial):
        return _must_be_shared(value.func, owners)
    # The copy of a method would call a copy of its owner, which nobody listens to.
    if isinstance(value, MethodType):
        return id(value.__self__) not in owners
    # A bare object is a sentinel, which has nothing but its identity.
    return type(value) is object or type(value) in _RECORDS


def _copy_items(value: Any, memo: dict[int, Any], owners: set[int], seen: set[int]) -> None:
    """Fill the memo from the inside out, so that one item cannot make the copy of its container fail."""
    if id(value) in seen or id(value) in memo:
        return
    seen.add(id(value))
    if _must_be_shared(value, owners):
        _share(value, memo)
        return
    if isinstance(value, dict):
        items = [*value, *value.values()]
    else:
        items = [*value] if isinstance(value, _COLLECTIONS) else []
    for item in items:
        _copy_items(item, memo, owners, seen)
    # A plain container is left for the end: it may refer to an outer one, whose items are not all known yet.
    if type(value) not in (dict, *_COLLECTIONS):
        _copied_or_shared(value, memo)


def _copied_or_shared(value: Any, memo: dict[int, Any]) -> Any:
    known = len(memo)
    try:
        return deepcopy(value, memo)
    except Exception:  # noqa: BLE001 - each library refuses with an error of its own
        # The failure has left half-made copies in the memo.
        while len(memo) > known:
            memo.popitem()
        _share(value, memo)
        return value


def _share(value: Any, memo: dict[int, Any]) -> None:
    memo[id(value)] = value
