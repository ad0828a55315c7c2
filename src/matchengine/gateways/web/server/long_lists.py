"""Makes and encodes long lists a part at a time, and lets orders come first.

The gateway has one thread, and an order would wait at each of its many steps for the work that is ready then.  So a
long list waits between its parts while an order is in flight.  The wait is bounded, because a busy gateway always has
such an order.
"""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from typing import Any, Final

import msgspec

#: Either takes about a tenth of a millisecond.
_MADE_PER_TURN: Final = 24
_ENCODED_PER_TURN: Final = 128
#: Bots poll lists of up to this many rows between their orders, so those wait for none.
_USUAL_ROWS: Final = 200
#: How long a list waits for orders in all.
_MAX_WAIT_S: Final = 0.01


class LongLists:
    """The lists of one gateway."""

    def __init__(self) -> None:
        self._orders = 0
        self._has_no_orders = asyncio.Event()

    @contextmanager
    def giving_way(self) -> Iterator[None]:
        """Let long lists wait for this block, which handles an order or another change."""
        self._orders += 1
        self._has_no_orders.clear()
        try:
            yield
        finally:
            self._orders -= 1
            if not self._orders:
                self._has_no_orders.set()

    async def made[T](self, rows: Iterable[T]) -> list[T]:
        """The list of rows that an iterator makes on demand.  What it makes them from must not change meanwhile."""
        remaining = iter(rows)
        found: list[T] = []
        patience_s = _MAX_WAIT_S
        while True:
            some = [*islice(remaining, _MADE_PER_TURN)]
            found += some
            if len(some) < _MADE_PER_TURN:
                return found
            patience_s -= await self._pause(patience_s if len(found) > _USUAL_ROWS else 0)

    async def encoded(self, body: Any) -> Any:
        """A body with the same JSON.  If it is a long list, or has such fields, those are encoded already."""
        if _is_long(body):
            return await self._encoded(body)
        if type(body) is dict and any(map(_is_long, body.values())):
            return {name: await self._encoded(value) if _is_long(value) else value for name, value in body.items()}
        return body

    async def _encoded(self, rows: list[Any]) -> msgspec.Raw:
        text = bytearray()
        patience_s = _MAX_WAIT_S
        for start in range(0, len(rows), _ENCODED_PER_TURN):
            part = msgspec.json.encode(rows[start : start + _ENCODED_PER_TURN])
            if text:
                # A comma takes the place of the two brackets between the parts.
                text[-1:] = b","
                text += part[1:]
            else:
                text += part
            patience_s -= await self._pause(patience_s)
        return msgspec.Raw(text)

    async def _pause(self, patience_s: float) -> float:
        """Let other work go on; returns how long it has waited for orders."""
        await asyncio.sleep(0)
        if not self._orders or patience_s <= 0:
            return 0
        clock = asyncio.get_running_loop().time
        began_s = clock()
        with suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                await self._has_no_orders.wait()
        return clock() - began_s


def _is_long(value: object) -> bool:
    return type(value) is list and len(value) > _USUAL_ROWS
