"""Copies and pickles the attributes that users add to a book.

``copy.deepcopy`` fails on a lock or a file, and duplicates the object behind a callback.  This module copies what it
can, and shares such values between the original and the copy.
"""

import io
import pickle
import warnings
from collections import deque
from collections.abc import Sequence
from copy import deepcopy
from functools import partial
from types import MethodType
from typing import Any, Final

from matchengine.book.records import Order, Report, Trade

#: These records are immutable, so they are shared.  A user's trade history may hold millions of them.
_RECORDS: Final = frozenset({Order, Report, Trade})
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)


def copied(values: Sequence[Any], memo: dict[int, Any]) -> list[Any]:
    """Deep copies of the values.  A list or dict that holds a lock or a file is copied; only that item is shared.

    ``memo`` must already map the id of the book to its copy.
    """
    owners = {*memo}
    seen: set[int] = set()
    for value in values:
        try:
            _copy_items(value, memo, owners, seen)
        except RecursionError:
            _share(value, memo)
    return [copied_or_shared(value, memo) for value in values]


def _must_be_shared(value: Any, owners: set[int]) -> bool:
    if isinstance(value, partial):
        return _must_be_shared(value.func, owners)
    # A copied bound method would call a copy of its object, so the real listener would never be notified.
    if isinstance(value, MethodType):
        return id(value.__self__) not in owners
    # A bare object() is a sentinel, whose identity is all that matters.
    return type(value) is object or type(value) in _RECORDS


def _copy_items(value: Any, memo: dict[int, Any], owners: set[int], seen: set[int]) -> None:
    """Fill the memo bottom-up, so that one uncopyable item does not make the copy of its container fail."""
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
    # Built-in containers are copied last: one may refer to an outer container whose items are not all in the memo yet.
    if type(value) not in (dict, *_COLLECTIONS):
        copied_or_shared(value, memo)


def copied_or_shared(value: Any, memo: dict[int, Any]) -> Any:
    """A deep copy of the value, or the value itself if it cannot be copied."""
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


def picklable(slots: dict[str, Any], book_type: type) -> dict[str, Any]:
    """The slots without those that cannot be pickled, such as a lock, each of which gives a warning.

    An error would stop programs that were written for releases whose pickles have no slots.
    """

    class Trial(pickle.Pickler):
        def persistent_id(self, obj: Any) -> int | None:
            return 0 if isinstance(obj, book_type) else None  # a slot may refer back to its book

    kept = {}
    for name, value in slots.items():
        try:
            Trial(io.BytesIO()).dump(value)
        except Exception as error:  # noqa: BLE001 - each library refuses with an error of its own
            warnings.warn(f"order book: the pickle lacks the slot {name}: {error}", stacklevel=3)
        else:
            kept[name] = value
    return kept
