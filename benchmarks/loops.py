"""Two ways to put load on a server: a closed loop, which waits for responses, and an open loop, which does not."""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from itertools import accumulate, count
from typing import TYPE_CHECKING

from benchmarks.pages import MEDIAN, OFFERED, P99, Figures

if TYPE_CHECKING:
    from benchmarks.cluster import Plan

#: Makes one request with this unique number, and returns when the request has succeeded.
Caller = Callable[[int], Awaitable[None]]
#: The resolution of uvloop's timers.  A shorter sleep would spin, and take a core from the servers.
_TICK_S = 0.001
_numbers = count(1)


def elapsed_ms(since: float) -> float:
    return 1000 * (time.perf_counter() - since)


def percentiles(took_ms: list[float]) -> Figures:
    ordered = sorted(took_ms)
    return {MEDIAN: ordered[len(ordered) // 2], P99: ordered[len(ordered) * 99 // 100]}


async def first_requests(callers: Sequence[Caller]) -> None:
    """Let each distinct caller make one request, because a first request may have to set something up."""
    await asyncio.gather(*(send(next(_numbers)) for send in set(callers)))


async def closed_loop(plan: Plan, callers: Sequence[Caller], unit: str = "orders") -> Figures:
    """The rate and the latency after the warm-up.  Each caller sends its next request when the last has succeeded."""
    begin = time.perf_counter() + plan.warm_up_s
    took_ms: list[float] = []

    async def call(send: Caller) -> None:
        now = time.perf_counter()
        # A busy machine may start the callers only when their time is over.
        while now < begin + plan.seconds or not took_ms:
            sent = now
            await send(next(_numbers))
            if (now := time.perf_counter()) >= begin:
                took_ms.append(1000 * (now - sent))

    await asyncio.gather(*map(call, callers))
    return {f"{unit}/s": len(took_ms) / (time.perf_counter() - begin)} | percentiles(took_ms)


async def open_loop(plan: Plan, callers: Sequence[Caller], rate: float, *, is_random: bool = False) -> Figures:
    """The latency after the warm-up, when ``rate`` requests are due each second, whatever the responses do.

    Latency counts from the due time, so it includes the wait for a free caller.  Every request is sent and awaited.
    The intervals are equal, or with ``is_random`` those of independent clients (a Poisson process).
    """
    warm_up, measured = round(rate * plan.warm_up_s), max(1, round(rate * plan.seconds))
    chance = random.Random(plan.round)
    intervals_s = [chance.expovariate(rate) if is_random else 1 / rate for _ in range(warm_up + measured - 1)]
    due_s = [*accumulate(intervals_s, initial=time.perf_counter())]
    due: asyncio.Queue[int | None] = asyncio.Queue()
    took_ms: list[float] = []

    async def schedule() -> None:
        for position in range(warm_up + measured):
            while (wait_s := due_s[position] - time.perf_counter()) > 0:  # noqa: ASYNC110 - timers are coarse
                await asyncio.sleep(max(wait_s, _TICK_S))
            due.put_nowait(position)
        for _ in callers:
            due.put_nowait(None)

    async def call(send: Caller) -> None:
        while (position := await due.get()) is not None:
            await send(next(_numbers))
            if position >= warm_up:
                took_ms.append(elapsed_ms(due_s[position]))

    await asyncio.gather(schedule(), *map(call, callers))
    return {OFFERED: rate} | percentiles(took_ms)
