"""Orders of one side by price, with sums up to any price that need no scan."""

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, NamedTuple

#: A longer block is split.  A sum adds the totals of whole blocks and a part of one block, both without Python's loops.
_BLOCK_LENGTH: Final = 128
#: A key is the rank of a price times this, plus an order id.
_ORDER_IDS: Final = 2**64


class Sums(NamedTuple):
    """The open lots of some orders, and their notional in ticks times lots."""

    lots: int
    notional: int


class _Rows:
    """Three columns, sorted by the first."""

    __slots__ = ("keys", "lots", "notionals")

    def __init__(self) -> None:
        self.keys: list[int] = []
        self.lots: list[int] = []
        self.notionals: list[int] = []

    def insert(self, at: int, key: int, lots: int, notional: int) -> None:
        self.keys.insert(at, key)
        self.lots.insert(at, lots)
        self.notionals.insert(at, notional)

    def delete(self, at: int | slice) -> None:
        del self.keys[at]
        del self.lots[at]
        del self.notionals[at]

    def sums_before(self, at: int) -> Sums:
        return Sums(sum(self.lots[:at]), sum(self.notionals[:at]))

    def take_first(self, count: int) -> _Rows:
        first = _Rows()
        first.keys = self.keys[:count]
        first.lots = self.lots[:count]
        first.notionals = self.notionals[:count]
        self.delete(slice(count))
        return first


class Ladder:
    """Order ids, the best price first, and at one price the oldest first; ``sign`` is 1 for bids and -1 for asks."""

    __slots__ = ("_blocks", "_sign", "_totals", "lots", "notional")

    def __init__(self, sign: int) -> None:
        self._sign = sign
        self.lots = 0
        self.notional = 0
        self._blocks: list[_Rows] = []
        #: A row for each block: its sums, and a key from its last key up to, but without, the next block's first key.
        self._totals = _Rows()

    def add(self, order_id: int, price: int, lots: int) -> None:
        """Add an order."""
        key = self._key(price, order_id)
        totals = self._totals
        if not self._blocks:
            self._blocks.append(_Rows())
            totals.insert(0, key, 0, 0)
        totals.keys[-1] = max(totals.keys[-1], key)
        at = bisect_left(totals.keys, key)
        block = self._blocks[at]
        block.insert(bisect_left(block.keys, key), key, lots, price * lots)
        self._count(at, lots, price * lots)
        if len(block.keys) > _BLOCK_LENGTH:
            self._split(at)

    def remove(self, order_id: int, price: int) -> None:
        """Remove an order that was added with this price."""
        key = self._key(price, order_id)
        at = bisect_left(self._totals.keys, key)
        block = self._blocks[at]
        row = bisect_left(block.keys, key)
        self._count(at, -block.lots[row], -block.notionals[row])
        block.delete(row)
        if not block.keys:
            del self._blocks[at]
            self._totals.delete(at)

    def at_or_better(self, price: int) -> Sums:
        """The sums of the orders at a price or a better one."""
        key = self._key(price, _ORDER_IDS)
        at = bisect_left(self._totals.keys, key)
        if at == len(self._blocks):
            return Sums(self.lots, self.notional)
        block = self._blocks[at]
        whole = self._totals.sums_before(at)
        part = block.sums_before(bisect_left(block.keys, key))
        return Sums(whole.lots + part.lots, whole.notional + part.notional)

    def __iter__(self) -> Iterator[int]:
        for block in self._blocks:
            for key in block.keys:
                yield key % _ORDER_IDS

    def __reversed__(self) -> Iterator[int]:
        for block in reversed(self._blocks):
            for key in reversed(block.keys):
                yield key % _ORDER_IDS

    def _key(self, price: int, order_id: int) -> int:
        return -self._sign * price * _ORDER_IDS + order_id

    def _count(self, at: int, lots: int, notional: int) -> None:
        self.lots += lots
        self.notional += notional
        self._totals.lots[at] += lots
        self._totals.notionals[at] += notional

    def _split(self, at: int) -> None:
        first = self._blocks[at].take_first(_BLOCK_LENGTH // 2)
        moved = first.sums_before(len(first.keys))
        self._totals.lots[at] -= moved.lots
        self._totals.notionals[at] -= moved.notional
        self._totals.insert(at, first.keys[-1], moved.lots, moved.notional)
        self._blocks.insert(at, first)
