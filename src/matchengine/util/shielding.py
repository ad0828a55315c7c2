"""Work that goes on when its caller gives up, such as that of a thread or an entry of the log."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

from matchengine.util.work_in_flight import wait_until_done


class Closable(Protocol):
    """What has to be closed."""

    def close(self) -> None:
        """Release it."""
        ...


def shielded[T](work: asyncio.Future[T]) -> asyncio.Future[T]:
    """A future for the result of ``work``, which goes on if that future is cancelled.

    Unlike with ``asyncio.shield``, an error that comes after the cancellation is not logged.
    """
    if work.done():
        return work
    waiter: asyncio.Future[T] = work.get_loop().create_future()

    def pass_on(_: object) -> None:
        if work.cancelled():
            waiter.cancel()
            return
        error = work.exception()  # also without a waiter, or else asyncio complains that it was not seen
        if waiter.cancelled():
            return
        if error is None:
            waiter.set_result(work.result())
        else:
            waiter.set_exception(error)

    work.add_done_callback(pass_on)
    return waiter


async def shield[T](work: Awaitable[T], given_up: Callable[[], object] = lambda: None) -> T:
    """The result of ``work``.  A caller that is cancelled calls ``given_up()``, and waits until the work has ended."""
    future = asyncio.ensure_future(work)
    try:
        return await shielded(future)
    except asyncio.CancelledError:
        given_up()
        if not future.done():
            await wait_until_done([future])
        raise


async def shield_opening[C: Closable](work: Awaitable[C]) -> C:
    """As :func:`shield`; what was opened for a caller that is cancelled is closed."""
    opening = asyncio.ensure_future(work)
    try:
        return await shield(opening)
    except asyncio.CancelledError:
        if not opening.cancelled() and opening.exception() is None:
            opening.result().close()
        raise
