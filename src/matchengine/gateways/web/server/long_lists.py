"""Makes and encodes long lists a part at a time, because the gateway has one thread and orders would wait for them."""

import asyncio
from collections.abc import Iterable
from itertools import islice
from typing import Any, Final

import msgspec

#: Either takes about a tenth of a millisecond.
_MADE_PER_TURN: Final = 24
_ENCODED_PER_TURN: Final = 128


async def list_in_parts[T](rows: Iterable[T]) -> list[T]:
    """The list of rows that an iterator makes on demand.  What it makes them from must not change meanwhile."""
    remaining = iter(rows)
    found: list[T] = []
    while True:
        some = [*islice(remaining, _MADE_PER_TURN)]
        found += some
        if len(some) < _MADE_PER_TURN:
            return found
        await asyncio.sleep(0)


async def with_encoded_lists(body: Any) -> Any:
    """A body with the same JSON.  If it is a long list, or has such fields, those are encoded already."""
    if _is_long(body):
        return await _encode_in_parts(body)
    if type(body) is dict and any(map(_is_long, body.values())):
        return {name: await _encode_in_parts(value) if _is_long(value) else value for name, value in body.items()}
    return body


async def _encode_in_parts(rows: list[Any]) -> msgspec.Raw:
    parts = []
    for start in range(0, len(rows), _ENCODED_PER_TURN):
        with_brackets = msgspec.json.encode(rows[start : start + _ENCODED_PER_TURN])
        parts.append(with_brackets[1:-1])
        await asyncio.sleep(0)
    return msgspec.Raw(b"[%b]" % b",".join(parts))


def _is_long(value: object) -> bool:
    return type(value) is list and len(value) > _ENCODED_PER_TURN
