"""Makes and encodes long lists a part at a time, so that no order waits for a whole one.

The gateway has one thread, and an order waits at each of its steps for the work that is ready then.
"""

import asyncio
from collections.abc import Iterable
from itertools import islice
from typing import Any, Final

import msgspec

#: Either takes about a tenth of a millisecond.
_MADE_PER_TURN: Final = 24
_ENCODED_PER_TURN: Final = 128


async def made_gradually[T](rows: Iterable[T]) -> list[T]:
    """The list of rows that an iterator makes on demand.  What it makes them from must not change meanwhile."""
    remaining = iter(rows)
    found: list[T] = []
    while True:
        some = [*islice(remaining, _MADE_PER_TURN)]
        found += some
        if len(some) < _MADE_PER_TURN:
            return found
        await asyncio.sleep(0)


async def encoded_gradually(body: Any) -> Any:
    """A body with the same JSON.  If it is a long list, or has such fields, those are encoded already."""
    if _is_long(body):
        return await _encoded(body)
    if type(body) is dict and any(map(_is_long, body.values())):
        return {name: await _encoded(value) if _is_long(value) else value for name, value in body.items()}
    return body


def _is_long(value: object) -> bool:
    return type(value) is list and len(value) > _ENCODED_PER_TURN


async def _encoded(rows: list[Any]) -> msgspec.Raw:
    text = bytearray()
    for start in range(0, len(rows), _ENCODED_PER_TURN):
        await asyncio.sleep(0)
        part = msgspec.json.encode(rows[start : start + _ENCODED_PER_TURN])
        if text:
            # A comma takes the place of the two brackets between the parts.
            text[-1:] = b","
            text += part[1:]
        else:
            text += part
    return msgspec.Raw(text)
