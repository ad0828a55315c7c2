"""Injects the faults of a schedule, one after another, each when the bot is there to meet it."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

from matchengine.tools.drill.interference import Interference
from matchengine.tools.drill.report import FaultOutcome, time_of_day
from matchengine.tools.drill.schedule import DrillFault, DrillFaultKind
from matchengine.tools.up.running import RunningVenue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

#: After a fault the drill waits so long for the bot's next request.  One that listens to streams may make none.
_REACTION_S: Final = 10.0
#: A longer wait is shown.
_NOTICE_S: Final = 5.0


class _MissedError(Exception):
    """Why a fault cannot strike."""


class DrillInjector:
    """``timeout_s`` is the longest wait for an order or a request that a fault needs."""

    def __init__(
        self, venue: RunningVenue, interference: Interference, timeout_s: float, on_progress: Callable[[str], None]
    ) -> None:
        self._venue = venue
        self._interference = interference
        self._requests = interference.traffic.requests
        self._timeout_s = timeout_s
        self._say = on_progress

    async def inject(self, outcomes: Sequence[FaultOutcome]) -> None:
        """Fill in the outcomes.  A bot that places no order meets no fault."""
        for number, outcome in enumerate(outcomes, 1):
            fault, name = outcome.fault, f"fault {number} of {len(outcomes)}, {outcome.fault.kind}"
            try:
                async with self._striking(fault) as outcome.struck_s:
                    outcome.missed = ""
                    self._say(f"{time_of_day(outcome.struck_s)} {name}: {fault}")
                    await asyncio.sleep(fault.duration_s)
            except _MissedError as error:
                outcome.missed = str(error)
                self._say(f"{name}: {error}")
                if not self._symbols():
                    return
            else:
                await self._let_the_bot_react()
                await asyncio.sleep(fault.calm_s)

    @contextlib.asynccontextmanager
    async def _striking(self, fault: DrillFault) -> AsyncIterator[float]:
        """The fault lasts for the block, which gets the time at which it has struck."""
        # The others would meet a bot that has nothing at stake yet.
        if fault.kind is not DrillFaultKind.LOST_ANSWER:
            await self._wait_for("order", self._symbols)
        async with contextlib.AsyncExitStack() as undo:
            struck_s = time.time()
            match fault.kind:
                case DrillFaultKind.LOST_ANSWER | DrillFaultKind.SLOW_ANSWERS | DrillFaultKind.RATE_LIMIT:
                    undo.enter_context(self._interference.doing(fault))
                    needed = "order" if fault.kind is DrillFaultKind.LOST_ANSWER else "request"
                    await self._wait_for(needed, lambda: self._interference.struck_s)
                    struck_s = self._interference.struck_s
                case DrillFaultKind.DROPPED_STREAMS:
                    await self._wait_for("connection", lambda: self._interference.connections)
                    struck_s = time.time()
                    self._interference.cut_all()
                case DrillFaultKind.HALT:
                    await self._halt(undo)
                case DrillFaultKind.PRICE_GAP:
                    jumps = [self._venue.jump(symbol, 1 + fault.percent / 100) for symbol in self._symbols()]
                    if not any(jumps):
                        raise _MissedError("the bot trades no instrument with a simulated flow")
                case DrillFaultKind.KILLED_LEADER:
                    (await self._venue.cluster.leader()).kill()
                    undo.push_async_callback(self._venue.cluster.leader)
            yield struck_s

    def _symbols(self) -> set[str]:
        """Of the bot's orders."""
        return {request.terms["symbol"] for request in self._requests if request.has_placed}

    async def _wait_for(self, what: str, condition: Callable[[], object]) -> None:
        notice = asyncio.get_running_loop().call_later(_NOTICE_S, self._say, f"waiting for the bot's next {what} ...")
        try:
            await asyncio.wait_for(self._interference.until(condition), self._timeout_s)
        except TimeoutError:
            raise _MissedError(f"no {what} has come in {self._timeout_s:g} s (--timeout)") from None
        finally:
            notice.cancel()

    async def _halt(self, undo: contextlib.AsyncExitStack) -> None:
        addresses = self._venue.cluster.addresses
        client = await undo.enter_async_context(ExchangeClient(addresses, name="drill"))
        async with ExchangeReader(addresses) as reader:
            for symbol in self._symbols():
                phase = (await reader.instrument_status(symbol)).rules.phase
                # A volatility auction that a command begins would not end by itself.
                resumed = pb.PHASE_CONTINUOUS if phase == pb.PHASE_VOLATILITY_AUCTION else phase
                undo.push_async_callback(client.set_rules, symbol, phase=resumed)
                await client.set_rules(symbol, phase=pb.PHASE_HALTED)

    async def _let_the_bot_react(self) -> None:
        seen = len(self._requests)
        answered = self._interference.until(lambda: any(request.answered_s for request in self._requests[seen:]))
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(answered, _REACTION_S)
