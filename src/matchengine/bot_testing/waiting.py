"""Waiting for a condition of a test, in real time, with or without an event loop."""

import asyncio
import inspect
import math
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from matchengine.util import real_time

_POLL_S: Final = 0.005


class Wait:
    """Ends with the first true value of ``condition``, or with a TimeoutError that includes what ``describe`` says."""

    def __init__(self, condition: object, timeout_s: float, describe: Callable[[], str]) -> None:
        if inspect.iscoroutinefunction(condition) or not callable(condition):
            raise TypeError(f"condition: {condition!r:.60} is not a plain function, such as `lambda: bot.orders`")
        if not 0 <= timeout_s < math.inf:
            raise ValueError(f"timeout_s: {timeout_s} is not a finite number of 0 or more")
        self._condition = condition
        self._timeout_s = timeout_s
        self._describe = describe
        self._value: object = None

    def run(self) -> Any:
        """The value, or on a running loop a coroutine that returns it: blocking would stop the bot's tasks."""
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            return self._in_loop()
        for pause_s in self._pauses():
            time.sleep(pause_s)
        return self._value

    async def _in_loop(self) -> object:
        for pause_s in self._pauses():
            # The timers of the test's loop stand still under freezegun.
            await asyncio.to_thread(time.sleep, pause_s)
        return self._value

    def _pauses(self) -> Iterator[float]:
        deadline_s = real_time.monotonic() + self._timeout_s
        while not (value := self._condition()):
            if real_time.monotonic() >= deadline_s:
                raise TimeoutError(f"the condition is still {value!r} after {self._timeout_s:g} s\n{self._describe()}")
            yield _POLL_S
        if inspect.iscoroutine(value):
            value.close()
            raise TypeError(f"condition: it returns {value!r}, which is always true; use a plain function")
        self._value = value
