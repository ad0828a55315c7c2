"""Work that goes on when its caller gives up, such as that of a thread or an entry of the log."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeVar


class Closable(Protocol):
    """What has to be closed."""

    def close(self) -> None:
        """Release it."""
        ...


T = TypeVar("T")
C = TypeVar("C", bound=Closable)


async def shield(work: Awaitable[T], given_up: Callable[[], object] = lambda: None) -> T:
    """The result of ``work``.  A caller that is cancelled calls ``given_up()``, and waits until the work has ended."""
    future = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        given_up()
        if not future.done():
            await asyncio.wait([future])
        if not future.cancelled():
            future.exception()  # otherwise asyncio complains that it was not seen
        raise


async def shield_opening(work: Awaitable[C]) -> C:
    """As :func:`shield`; what was opened for a caller that is cancelled is closed."""
    opening = asyncio.ensure_future(work)
    try:
        return await shield(opening)
    except asyncio.CancelledError:
        if not opening.cancelled() and opening.exception() is None:
            opening.result().close()
        raise
