"""Callers that share some clients, offer three times the capacity of the nodes, and repeat the calls that fail.

    python overload_pass.py BURST_S ids|plain CLIENTS machine ADDRESSES
    python overload_pass.py BURST_S ids|plain CLIENTS exchange ADDRESSES SYMBOL PRICES

It prints its figures as JSON.  Earlier releases run this file too, so it uses only names that they have.
"""

import asyncio
import json
import random
import sys
import time
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import batched, count

from benchmarks.callers_pass import Assign, Texts, rate_of
from matchengine import (
    BUY,
    FOK,
    BusyError,
    DeadlineError,
    ExchangeClient,
    MachineClient,
    NoLeaderError,
    NotLeaderError,
    NotSentError,
    SessionExpiredError,
    UnknownOutcomeError,
)
from matchengine.cli.loop import run
from matchengine.v1 import exchange_pb2 as pb

#: Makes one attempt of the call with this number and this request id.
Attempt = Callable[[int, str | None], Awaitable[None]]

#: The offered loads during and after the burst, as multiples of the capacity.
_BURST_LOAD = 3
_CALM_LOAD = 1 / 3
#: These times are shares of the burst's length, so that a short run has the same shape.
_CAPACITY_TIME = 0.2
_WINDOW_TIME = 0.25
_MAX_CALM_TIME = 1.5
_MAX_QUICK_TIME = 0.05
#: The mean pauses between the attempts of a call.
_PAUSE_TIMES = (0.025, 0.05, 0.1)
_REPEATED = (UnknownOutcomeError, SessionExpiredError, BusyError, DeadlineError, NoLeaderError, NotLeaderError)
#: Enough to keep the nodes busy, and few enough that no call comes near its timeout.
_CAPACITY_CALLERS = 32
_FIRST_CALLERS = 10
_TICK_S = 0.005
_WORK_S = 0.02
#: One order that is as slow needs a book beyond the processor's cache, and then its time varies by a factor of two.
_ORDERS_PER_CALL = 16
#: The worst window is searched in this many steps.
_WINDOW_STEPS = 200


class Burst:
    """An open loop of calls that repeat ``attempt``.  Its times count from the beginning of the burst."""

    def __init__(self, attempt: Attempt, burst_s: float, *, has_ids: bool) -> None:
        self._attempt = attempt
        self._burst_s = burst_s
        self._has_ids = has_ids
        self._max_quick_s = _MAX_QUICK_TIME * burst_s
        self._numbers = count(1)
        self._chance = random.Random(0)
        self._began_s = 0.0
        #: When each unfinished call began, oldest first.
        self._calls: dict[asyncio.Task[None], float] = {}
        self._successes_s: list[float] = []
        self._unknown_calls: set[int] = set()
        #: The calls whose first attempt has ended.
        self._outcomes = 0
        #: The end of the burst, or of the last attempt after it that has failed or was slow.
        self._overload_s = burst_s

    async def figures(self, clients: int) -> dict[str, float]:
        """Measure the capacity, and then the burst.  Raises any error after which a caller would not repeat a call."""
        # A client's first call costs more than its others.
        for some in batched(range(clients), _FIRST_CALLERS, strict=False):
            await asyncio.gather(*(self._attempt_of(next(self._numbers)) for _ in some))
        capacity = await rate_of(
            lambda _key: self._attempt_of(next(self._numbers)), _CAPACITY_CALLERS, _CAPACITY_TIME * self._burst_s
        )
        await self._offer(capacity)
        mean_rate, worst_rate = success_rates(self._successes_s, self._overload_s, _WINDOW_TIME * self._burst_s)
        return {
            "capacity, calls/s": capacity,
            "successes / capacity": mean_rate / capacity,
            "in the worst 5 s": worst_rate / capacity,
            "unknown outcomes, %": 100 * len(self._unknown_calls) / max(self._outcomes, 1),
        }

    def _attempt_of(self, number: int) -> Awaitable[None]:
        return self._attempt(number, str(number) if self._has_ids else None)

    def _now_s(self) -> float:
        return time.perf_counter() - self._began_s

    async def _offer(self, capacity: float) -> None:
        """Begin calls when they are due, until the burst has ended and no old call is left, or the time is over."""
        self._began_s = time.perf_counter()
        end_s = (1 + _MAX_CALM_TIME) * self._burst_s
        begun = 0
        async with asyncio.TaskGroup() as tasks:
            while (now_s := self._now_s()) < self._burst_s or self._has_old_call(now_s):
                if now_s >= end_s:
                    self._overload_s = end_s
                    break
                calm_s = max(0, now_s - self._burst_s)
                due = round(capacity * (_BURST_LOAD * (now_s - calm_s) + _CALM_LOAD * calm_s))
                for _ in range(due - begun):
                    call = tasks.create_task(self._call(next(self._numbers)))
                    self._calls[call] = now_s
                    call.add_done_callback(self._calls.pop)
                begun = due
                await asyncio.sleep(_TICK_S)
            for call in self._calls:
                call.cancel()

    def _has_old_call(self, now_s: float) -> bool:
        """Whether a call is unfinished that began during the burst, or too long ago to be quick."""
        oldest_s = next(iter(self._calls.values()), now_s)
        return oldest_s < max(self._burst_s, now_s - self._max_quick_s)

    async def _call(self, number: int) -> None:
        for pause_time in (0, *_PAUSE_TIMES):
            if pause_time:
                # Callers that fail together would otherwise return together.
                await asyncio.sleep(pause_time * self._burst_s * self._chance.uniform(0.5, 1.5))
            began_s = self._now_s()
            has_succeeded = await self._try(number)
            ended_s = self._now_s()
            self._outcomes += not pause_time
            if not has_succeeded or ended_s - began_s > self._max_quick_s:
                self._overload_s = max(self._overload_s, ended_s)
            if has_succeeded:
                self._successes_s.append(ended_s)
                return

    async def _try(self, number: int) -> bool:
        """Whether one attempt succeeds."""
        try:
            await self._attempt_of(number)
        except _REPEATED as error:
            if isinstance(error, UnknownOutcomeError | SessionExpiredError) and not isinstance(error, NotSentError):
                self._unknown_calls.add(number)
            return False
        return True


def success_rates(successes_s: list[float], end_s: float, window_s: float) -> tuple[float, float]:
    """The successes per second until ``end_s``, and in the worst window until then.  The times are in order."""

    def rate(start_s: float, length_s: float) -> float:
        return (bisect_right(successes_s, start_s + length_s) - bisect_right(successes_s, start_s)) / length_s

    starts_s = [(end_s - window_s) * step / _WINDOW_STEPS for step in range(_WINDOW_STEPS + 1)]
    return rate(0, end_s), min(rate(start_s, window_s) for start_s in starts_s)


@asynccontextmanager
async def _slow_writes(addresses: str) -> AsyncIterator[Attempt]:
    async def write(number: int, request_id: str | None) -> None:
        await client.apply(Assign("key", str(number), _WORK_S), request_id=request_id)

    async with MachineClient(Texts, addresses) as client:
        yield write


@asynccontextmanager
async def _slow_orders(addresses: str, symbol: str, prices: str) -> AsyncIterator[Attempt]:
    """The book has one lot at each price from 1 to ``prices``.  An FOK for more scans them all, and changes nothing."""
    terms = {"symbol": symbol, "side": BUY, "price": prices, "quantity": str(int(prices) + 1), "time_in_force": FOK}

    async def order(number: int, request_id: str | None) -> None:
        ids = range(number * _ORDERS_PER_CALL, (number + 1) * _ORDERS_PER_CALL)
        commands = [
            pb.Command(new_order=pb.NewOrder(cl_ord_id=each, ord_type=pb.ORD_TYPE_LIMIT, **terms)) for each in ids
        ]
        *_, report = await client.send(commands, account=1, request_id=request_id)
        if report.exec_type != "4":
            raise RuntimeError(f"call {number} was not cancelled: {report}")

    async with ExchangeClient(addresses) as client:
        yield order


async def _run(burst_s: str, ids: str, clients: str, kind: str, *arguments: str) -> None:
    new_client = {"machine": _slow_writes, "exchange": _slow_orders}[kind]
    stacks = [AsyncExitStack() for _ in range(int(clients))]
    try:
        attempts = [await stack.enter_async_context(new_client(*arguments)) for stack in stacks]

        def attempt(number: int, request_id: str | None) -> Awaitable[None]:
            return attempts[number % len(attempts)](number, request_id)

        print(json.dumps(await Burst(attempt, float(burst_s), has_ids=ids == "ids").figures(len(attempts))), flush=True)
    finally:
        # Behind a backlog, each client waits for its whole timeout to close its session, so all wait at once.
        await asyncio.gather(*(stack.aclose() for stack in stacks))


if __name__ == "__main__":
    run(_run(*sys.argv[1:]))
