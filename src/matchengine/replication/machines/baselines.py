"""What a class attribute held at a moment at which no command had changed it."""

from collections import OrderedDict, defaultdict, deque
from contextlib import suppress
from copy import copy, deepcopy
from itertools import islice
from typing import Any, Final

from matchengine.replication.machines.closed_list import is_value
from matchengine.replication.machines.contents import Contents, contents_of, is_data

#: Up to this number of values, an attribute is compared around each batch of commands.
_MAX_SMALL_SIZE: Final = 1000
_TABLES: Final = (dict, defaultdict, OrderedDict, list, deque, set)


class Baseline:
    """The contents of ``value``, and the items that the program has added since, if it is a large table."""

    def __init__(self, value: Any) -> None:
        self.value = value
        self._contents = contents_of(value)
        self.is_fixed = is_value(type(value)) or not is_data(value)
        self._length = _length_of(value)
        self._unread_copy = None
        if self._contents.lazy_tables:
            with suppress(Exception):  # a library's object may refuse a copy with any error
                self._unread_copy = deepcopy(value)
        self.is_large = self._contents.size > _MAX_SMALL_SIZE and not self.is_fixed
        #: Shallow copies of the table and of each addition, with their contents at that time.
        self._portions: list[tuple[Any, Contents]] = []
        if self.is_large and type(value) in _TABLES:
            items = list(value) if type(value) is set else copy(value)
            self._portions.append((items, contents_of(items) if type(value) is set else self._contents))

    @property
    def has_additions(self) -> bool:
        """Whether the program has added items."""
        return len(self._portions) > 1

    def is_resized(self) -> bool:
        """Whether the table has another length than the program gave it."""
        return _length_of(self.value) != self._length

    def accept_length(self) -> None:
        """Take the present length of a large table, and its newest items, as the program's work."""
        growth = _length_of(self.value) - self._length
        self._length += growth
        if growth > 0:
            with suppress(RuntimeError):  # another thread is changing the table, so its new items stay unknown
                added = self._newest_items(growth)
                self._portions.append((added, contents_of(added)))

    def _newest_items(self, number: int) -> object:
        table = self.value
        if isinstance(table, set):
            return list(table.difference(*(items for items, _ in self._portions)))
        if isinstance(table, dict):
            return dict(list(islice(reversed(table.items()), number))[::-1])
        return list(islice(reversed(table), number))[::-1]

    def is_current(self) -> bool:
        """Whether a new baseline of the same object would be like this one."""
        if self._contents.is_untouched():
            return True
        contents = contents_of(self.value)
        with suppress(ArithmeticError):  # a signalling NaN refuses comparisons
            return contents.size == self._contents.size and contents == self._contents
        return False

    def matches(self, value: Any) -> bool:
        """Whether ``value`` differs at most by reads, and by the items that the program has added or removed."""
        if value is self.value and self._contents.is_untouched():
            return True
        with suppress(Exception):  # a comparison or a lookup of the program's objects may raise anything
            return contents_of(value) == self._contents or self._has_known_items(value) or self._was_only_read(value)
        return False

    def _has_known_items(self, table: Any) -> bool:
        if not self._portions or table is not self.value or self.is_resized():
            return False
        if any(contents_of(items) != contents for items, contents in self._portions):
            return False
        known = (item for items, _ in self._portions for item in _ids_in(items))
        if isinstance(table, set):
            return set(_ids_in(table)) <= set(known)
        return all(item in known for item in _ids_in(table))  # consumes ``known``, so the order counts

    def _was_only_read(self, value: object) -> bool:
        """Whether looking up the present keys of its lazy tables turns the earlier value into ``value``."""
        if self._unread_copy is None:
            return False
        replica = deepcopy(self._unread_copy)
        contents = contents_of(value)
        for earlier, present in zip(contents_of(replica).lazy_tables, contents.lazy_tables, strict=True):
            for key in list(present):
                _ = earlier[key]
        return contents_of(replica) == contents


def _length_of(value: Any) -> int:
    return len(value) if type(value) in _TABLES else 0


def _ids_in(table: Any) -> list[object]:
    if isinstance(table, dict):
        return [(id(key), id(each)) for key, each in list(table.items())]
    return list(map(id, table))
