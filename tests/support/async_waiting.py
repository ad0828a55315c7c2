"""Waiting for a condition in an async test."""

import asyncio
import inspect

from waiting import TIMEOUT_S


async def until(check, what="the condition holds", *, pause_s=0.01, despite=(), timeout_s=TIMEOUT_S):
    """As :func:`waiting.until`; ``check`` may be a coroutine function.  None leaves the time limit to the test."""
    last_error = None
    try:
        async with asyncio.timeout(timeout_s) as limit:
            while True:
                try:
                    found = check()
                    if inspect.isawaitable(found):
                        found = await found
                    if found:
                        return found
                except despite as error:
                    last_error = error
                await asyncio.sleep(pause_s)
    except TimeoutError:
        if limit.expired():
            raise AssertionError(f"not within {timeout_s} s: {what}") from last_error
        raise
