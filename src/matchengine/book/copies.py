"""Copies what users keep in a book: as deeply as ``copy.deepcopy``, but what that refuses stays shared."""

from __future__ import annotations

from collections import deque
from copy import deepcopy
from typing import Any, Final

from matchengine.book.records import Order, Report, Trade

#: These never change, and a tape may have millions of them.
_RECORDS: Final = frozenset({Order, Report, Trade})
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)


def copied(value: Any, memo: dict[int, Any]) -> Any:
    """A deep copy.  A lock or a file in a list or dict is shared, and the list or dict is copied all the same."""
    _copy_items(value, memo, set())
    return _copied_or_shared(value, memo)


def _copy_items(value: Any, memo: dict[int, Any], seen: set[int]) -> None:
    """Fill the memo from the inside out, so that one item cannot make the copy of its container fail."""
    if id(value) in seen or id(value) in memo:
        return
    seen.add(id(value))
    if type(value) in _RECORDS:
        _share(value, memo)
        return
    if isinstance(value, dict):
        items = [*value, *value.values()]
    else:
        items = [*value] if isinstance(value, _COLLECTIONS) else []
    for item in items:
        _copy_items(item, memo, seen)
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
