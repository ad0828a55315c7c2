"""Recognizes a thread that polls without waiting, whose time would stand or crawl.

Rules of this file.  A burst is a time in which a thread waits for nothing but responses.  A thread that reads the clock
or repeats a request very often in one burst waits for the next full second, and does so again as soon as it continues
to poll.  Only the thread's own actions are counted, so each run has the same steps.
"""

from __future__ import annotations

import re
import threading
from collections import Counter
from typing import Final

from .clock import RESPONSE_MS, MarketClock

_STEP_MS: Final = 1000
#: The reads of the clock in one burst that make a thread a poller, and the reads in each later step.
_FIRST_READS: Final = 10_000
_LATER_READS: Final = 200
#: The equal requests in one burst that make a thread a poller.
_EQUAL_REQUESTS: Final = 20
#: What differs between requests that ask for the same thing.
_VOLATILE: Final = re.compile(rb'(timestamp|startTime|endTime|signature|[cC]lient\w*Id|"id")\W+[^&,}\s]+')


class Polling(threading.local):
    """Each thread has counts of its own."""

    def __init__(self, clock: MarketClock) -> None:
        self._clock = clock
        self._burst_start_ms = 0
        self._burst_end_ms = 0
        self._reads = 0
        self._requests: Counter[bytes] = Counter()
        #: The instant to which polling has led, and what was polled: a request, or None for the clock.
        self._last_step: tuple[int, bytes | None] = (0, None)

    def after_read(self) -> int:
        """Count a read of the clock; returns the time until which the thread has to wait, or 0."""
        burst_ms = self._present_burst()
        self._reads += 1
        limit = _LATER_READS if self._last_step == (burst_ms, None) else _FIRST_READS
        return self._step(None) if self._reads >= limit else 0

    def must_yield(self) -> bool:
        """Whether other threads should run now.  What this one polls for may be their work, and need no time."""
        return self._reads % _LATER_READS == 0

    def after_request(self, request: bytes) -> int:
        """Count a request; returns the time at which its response arrives."""
        burst_ms = self._present_burst()
        self._burst_end_ms = self._clock.now_ms + RESPONSE_MS
        self._reads = 0
        if self._last_step[1] is None:
            self._last_step = (0, None)
        name = _VOLATILE.sub(b"", request)
        self._requests[name] += 1
        is_polled = self._last_step == (burst_ms, name) or self._requests[name] >= _EQUAL_REQUESTS
        return self._step(name) if is_polled else self._burst_end_ms

    def _present_burst(self) -> int:
        """The time at which it has begun."""
        now_ms = self._clock.now_ms
        has_stepped = self._burst_start_ms < self._last_step[0] <= now_ms
        if has_stepped or now_ms > self._burst_end_ms:
            self._burst_start_ms = now_ms
            self._burst_end_ms = now_ms
            self._reads = 0
            self._requests.clear()
        return self._burst_start_ms

    def _step(self, polled: bytes | None) -> int:
        until_ms = (self._clock.now_ms // _STEP_MS + 1) * _STEP_MS
        self._last_step = (until_ms, polled)
        self._reads = 0
        return until_ms
