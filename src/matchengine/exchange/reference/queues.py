"""FIFO queues sorted by key, for price levels, stop prices and expiry times.

Matching needs the first item quickly, and a cancellation must remove any item without a scan.
"""

from bisect import bisect_left, bisect_right, insort
from collections import OrderedDict
from collections.abc import Collection, Iterator
from itertools import islice
from operator import indexOf, itemgetter
from typing import Final

#: The sorted keys are split into blocks of at most this size, so that an insertion shifts one block, not all keys.
_BLOCK: Final = 512
_LAST: Final = itemgetter(-1)


class Queues[Item]:
    """Items sorted by key, and in arrival order within a key.  Each item is identified by an integer ``name``."""

    __slots__ = ("_blocks", "_queues")

    def __init__(self) -> None:
        self._queues: dict[int, OrderedDict[int, Item]] = {}
        self._blocks: list[list[int]] = []

    def __bool__(self) -> bool:
        return bool(self._blocks)

    def __iter__(self) -> Iterator[Item]:
        for key in self.ordered_keys():
            yield from self._queues[key].values()

    def first(self) -> Item | None:
        """The first item, or None."""
        if not self._blocks:
            return None
        lowest_key = self._blocks[0][0]
        return next(iter(self._queues[lowest_key].values()))

    def first_key(self) -> int:
        """The lowest key, or 0."""
        return self._blocks[0][0] if self._blocks else 0

    def last_key(self) -> int:
        """The highest key, or 0."""
        return self._blocks[-1][-1] if self._blocks else 0

    def at(self, key: int) -> Collection[Item]:
        """The items queued under ``key``, in arrival order."""
        return self._queues[key].values() if key in self._queues else ()

    def ordered_keys(self, after: int | None = None) -> Iterator[int]:
        """The keys in rising order: all, or only the keys above ``after``."""
        if after is None:
            for block in self._blocks:
                yield from block
            return
        for place in range(bisect_right(self._blocks, after, key=_LAST), len(self._blocks)):
            block = self._blocks[place]
            yield from block[bisect_right(block, after) :]

    def after(self, key: int, name: int) -> Iterator[Item]:
        """The items that come after the item with this key and name."""
        queue = self._queues[key]
        yield from islice(queue.values(), indexOf(queue, name) + 1, None)
        for later in self.ordered_keys(key):
            yield from self._queues[later].values()

    def add(self, key: int, name: int, item: Item) -> None:
        """Put an item at the end of its queue."""
        if key not in self._queues:
            self._queues[key] = OrderedDict()
            self._add_key(key)
        self._queues[key][name] = item

    def remove(self, key: int, name: int) -> None:
        """Take an item out of its queue."""
        queue = self._queues[key]
        del queue[name]
        if not queue:
            del self._queues[key]
            place = bisect_left(self._blocks, key, key=_LAST)
            block = self._blocks[place]
            del block[bisect_left(block, key)]
            if not block:
                del self._blocks[place]

    def _add_key(self, key: int) -> None:
        blocks = self._blocks
        if not blocks:
            blocks.append([key])
            return
        place = min(bisect_left(blocks, key, key=_LAST), len(blocks) - 1)
        block = blocks[place]
        insort(block, key)
        if len(block) > _BLOCK:
            blocks[place : place + 1] = block[: _BLOCK // 2], block[_BLOCK // 2 :]
