"""Injects the faults of a schedule, one after another, each when the bot is there to meet it."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.judge import is_undecided
from matchengine.bot_testing.drill.reactions import has_recovered, has_set_its_clock
from matchengine.bot_testing.drill.record import BotEnding, DrillJournal, DrillRecord
from matchengine.bot_testing.drill.report import FaultOutcome, time_of_day
from matchengine.bot_testing.embedded.faults.interference import Interference
from matchengine.bot_testing.embedded.faults.kinds import PROXY_FAULTS, RACES, DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.traffic import IMMEDIATE_FILL, LATER_FILL, BotRequest

#: A longer wait is shown.
_NOTICE_S: Final = 5.0
#: The rules read the whole record, so they are not asked after each request.
_POLL_S: Final = 0.25
_JOURNAL_POLL_S: Final = 1.0
#: The request for which a fault of the proxy waits.
_VICTIMS: Final = {
    DrillFaultKind.LOST_ANSWER: "order",
    DrillFaultKind.LOST_REQUEST: "order",
    DrillFaultKind.UNKNOWN_ORDER: "order",
    DrillFaultKind.LOST_CANCEL: "cancellation",
    DrillFaultKind.CLOCK_OFFSET: "signed request",
}
#: These faults are repeated until they have struck every kind of request that the bot sends.
_REPEATED: Final = (DrillFaultKind.LOST_ANSWER, DrillFaultKind.LOST_REQUEST, DrillFaultKind.LOST_CANCEL)
_BREAKS: Final = (DrillFaultKind.DROPPED_STREAMS, DrillFaultKind.SILENT_STREAMS)
#: A list of kinds that lacks only some of these counts as no choice, so its faults may be skipped.
_OPTIONAL: Final = {DrillFaultKind.LOST_REQUEST, DrillFaultKind.UNKNOWN_ORDER, DrillFaultKind.REQUEST_WEIGHT, *RACES}

#: :func:`market.strike_market` for one venue.
type MarketStrike = Callable[[DrillFault, Collection[str], contextlib.AsyncExitStack], Awaitable[str]]


class _MissedError(Exception):
    """Why a fault cannot strike."""


class DrillInjector:
    """``timeout_s`` is the longest wait for a request that a fault needs, and ``recovery_s`` that for a reaction."""

    def __init__(
        self,
        strike_market: MarketStrike,
        read_journal: Callable[[], Awaitable[DrillJournal]],
        interference: Interference,
        intent: BotIntent,
        timeout_s: float,
        recovery_s: float,
        on_progress: Callable[[str], None],
    ) -> None:
        self._strike_market = strike_market
        self._read_journal = read_journal
        self._interference = interference
        self._intent = intent
        self._traffic = interference.traffic
        self._timeout_s = timeout_s
        self._recovery_s = recovery_s
        self._say = on_progress
        #: The kinds of requests and fills for which a fault has waited in vain.
        self._absent: set[str] = set()
        #: How many orders the bot had placed before the last wait in vain for a request.
        self._placed_at_timeout: int | None = None

    async def inject(self, outcomes: list[FaultOutcome]) -> None:
        """Fill in the outcomes, and append those of further faults.  A bot that places no order meets no fault."""
        # A user who has chosen the kinds expects each of them to strike.
        may_skip = {each.fault.kind for each in outcomes} | _OPTIONAL == {*DrillFaultKind}
        named = {f"fault {at} of {len(outcomes)}, {each.fault.kind}": each for at, each in enumerate(outcomes, 1)}
        races = {name: each for name, each in named.items() if each.fault.kind in RACES}
        # A right bot may never cancel an order that can fill, so only the first race of a chosen kind is due.
        seen = set[DrillFaultKind]()
        for outcome in races.values():
            outcome.is_skipped = may_skip or outcome.fault.kind in seen
            seen.add(outcome.fault.kind)
        for name, outcome in named.items():
            if name in races:
                continue
            if may_skip and (reason := self._why_irrelevant(outcome.fault.kind)):
                outcome.missed, outcome.is_skipped = reason, True
                self._say(f"{name}: skipped, because {reason}")
                continue
            try:
                await self._meet(outcome, name, self._aim(outcome.fault, outcomes))
            except _MissedError as error:
                outcome.missed = str(error)
                self._say(f"{name}: {error}")
                if not self._has_placed():
                    return
        for kind in _REPEATED:
            await self._repeat(kind, outcomes)
        await self._await_decision(outcomes)
        # Last, because a bot whose order has filled may send nothing more for other faults to strike.
        await self._run_races(races)
        if any(each.struck_s for each in races.values()):
            await self._await_decision(outcomes)

    async def _run_races(self, races: Mapping[str, FaultOutcome]) -> None:
        """Inject the races, which are given by their names.  A kind that has missed is not tried again."""
        missed: dict[DrillFaultKind, str] = {}
        for name, outcome in races.items():
            kind = outcome.fault.kind
            if kind not in missed:
                try:
                    await self._race(outcome, name)
                    continue
                except _MissedError as error:
                    missed[kind] = str(error)
            outcome.missed = missed[kind]
            self._say(f"{name}: {'skipped, because ' if outcome.is_skipped else ''}{outcome.missed}")

    async def _race(self, outcome: FaultOutcome, name: str) -> None:
        interference = self._interference
        if outcome.is_skipped and not any(each.changes_orders for each in self._traffic.requests):
            raise _MissedError("the bot has cancelled or amended no order")
        what = "cancel or amendment of an order that can fill"
        timeout_s, option = (self._recovery_s, "--recovery") if outcome.is_skipped else (self._timeout_s, "--timeout")
        with interference.doing(outcome.fault):
            with contextlib.suppress(_MissedError):
                await self._wait_for(what, lambda: interference.struck_s, timeout_s)
            await interference.finish_race()
            outcome.struck_s = interference.struck_s
        if not outcome.struck_s:
            raise _MissedError(f"no {what} has come in {timeout_s:g} s ({option})")
        outcome.missed = ""
        outcome.is_skipped = False
        # No reaction is due: a bot may rest, or end, once its order has filled.
        outcome.ended_s = outcome.watched_s = time.time()
        self._say(f"{time_of_day(outcome.struck_s)} {name}: {outcome.fault}")
        await self._allow("continue", lambda: has_recovered(outcome, self._traffic), outcome.ended_s)
        await asyncio.sleep(outcome.fault.calm_s)

    async def _repeat(self, kind: DrillFaultKind, outcomes: list[FaultOutcome]) -> None:
        """Strike the kinds of requests that the faults of this kind have spared."""
        if not any(each.fault.kind is kind and each.struck_s for each in outcomes):
            return
        # With an error, because HTTP libraries repeat a DELETE whose connection is cut.
        fault = DrillFault(kind, calm_s=1, duration_s=2, has_error=True)
        while aim := self._aim(fault, outcomes, includes_cancels=kind is DrillFaultKind.LOST_REQUEST):
            # No schedule has promised this fault, so it is due only once it has struck.
            outcome = FaultOutcome(fault, is_skipped=True)
            outcomes.append(outcome)
            try:
                await self._meet(outcome, f"further fault, {kind}", aim)
            except _MissedError as error:
                outcome.missed = str(error)

    def _aim(self, fault: DrillFault, outcomes: list[FaultOutcome], *, includes_cancels: bool = False) -> set[str]:
        """The kinds of requests or fills at which a fault would show something new; empty if it has no preference."""
        if fault.kind in _BREAKS:
            fills = {each.fill for each in self._traffic.news} - self._absent
            # The response to an order usually has its immediate fills, but only the stream has later ones.
            return fills & {LATER_FILL} or fills & {IMMEDIATE_FILL}
        if fault.kind not in _REPEATED:
            return set()

        def is_exposed(request: BotRequest) -> bool:
            if fault.kind is DrillFaultKind.LOST_CANCEL:
                return request.is_cancel
            return request.is_order or (includes_cancels and request.is_cancel)

        times = {each.struck_s for each in outcomes if each.fault.kind is fault.kind}
        requests = [*filter(is_exposed, self._traffic.requests)]
        struck = {each.kind for each in requests if each.arrived_s in times}
        if not struck:
            return set()
        return {each.kind for each in requests if each.status == 200} - struck - self._absent

    async def _await_decision(self, outcomes: list[FaultOutcome]) -> None:
        """Wait until the bot has dealt with what the faults have left open, or its time for that is over."""
        if not (watched := [each for each in outcomes if each.watched_s]):
            return
        ended_s = time.time()

        async def must_wait() -> bool:
            journal = await self._read_journal()
            record = DrillRecord(self._traffic, outcomes, journal, BotEnding(time.time()), self._recovery_s)
            return is_undecided(record, self._intent, ended_s)

        if not await must_wait():
            return
        self._say("waiting for the bot to find out what the faults have withheld, or to place its stop ...")
        # A drill that ends during this wait has not seen the bot's whole reaction.
        last = watched[-1]
        watched_s = last.watched_s
        last.watched_s = 0
        while await must_wait():  # noqa: ASYNC110 - only the journal can tell
            await asyncio.sleep(_JOURNAL_POLL_S)
        last.watched_s = watched_s

    def _why_irrelevant(self, kind: DrillFaultKind) -> str:
        has_cancelled = any(each.is_cancel and each.status == 200 for each in self._traffic.requests)
        if kind is DrillFaultKind.LOST_CANCEL and not has_cancelled:
            return "the bot has cancelled no order"
        if kind is DrillFaultKind.SILENT_STREAMS and not self._has_stream():
            return "the bot has no stream open"
        return ""

    async def _meet(self, outcome: FaultOutcome, name: str, aim: set[str]) -> None:
        fault = outcome.fault
        async with contextlib.AsyncExitStack() as undo:
            outcome.struck_s = await self._strike(fault, aim, undo, is_optional=outcome.is_skipped)
            outcome.missed = ""
            outcome.is_skipped = False
            victims = [each.kind for each in self._traffic.requests if each.arrived_s == outcome.struck_s]
            target = f" ({victims[0]})" if fault.is_loss else ""
            self._say(f"{time_of_day(outcome.struck_s)} {name}{target}: {fault}")
            if fault.kind is DrillFaultKind.CLOCK_OFFSET:
                what, struck_s = "correct its clock", outcome.struck_s
                await self._allow(what, lambda: has_set_its_clock(struck_s, self._traffic), struck_s)
            elif fault.duration_s:
                await asyncio.sleep(fault.duration_s)
        outcome.ended_s = time.time()
        await self._allow("recover", lambda: has_recovered(outcome, self._traffic), outcome.ended_s)
        outcome.watched_s = time.time()
        await asyncio.sleep(fault.calm_s)

    async def _strike(
        self, fault: DrillFault, aim: set[str], undo: contextlib.AsyncExitStack, *, is_optional: bool
    ) -> float:
        """Returns the time at which the fault has struck.  It lasts until ``undo`` is closed."""
        interference = self._interference
        # The others would meet a bot that has nothing at stake yet.
        if fault.kind is not DrillFaultKind.LOST_ANSWER:
            await self._wait_for("order", self._has_placed)
        if fault.kind is DrillFaultKind.REQUEST_WEIGHT:
            return time.time()
        if fault.kind not in PROXY_FAULTS:
            symbols = (await self._read_journal()).instruments.keys()
            struck_s = time.time()
            if obstacle := await self._strike_market(fault, symbols, undo):
                raise _MissedError(obstacle)
            return struck_s
        if fault.kind is DrillFaultKind.DROPPED_STREAMS:
            await self._wait_for("connection", lambda: interference.connections)
        elif fault.kind is DrillFaultKind.SILENT_STREAMS:
            await self._wait_for("stream", self._has_stream)
        undo.enter_context(interference.doing(fault, aim))
        if aim and not await self._hits(aim):
            self._absent |= aim
            if is_optional:
                raise _MissedError(f"no {' or '.join(sorted(aim))} has come in {self._recovery_s:g} s (--recovery)")
            interference.stop_aiming()
        await self._wait_for_victim(_VICTIMS.get(fault.kind, "request"))
        return interference.struck_s

    async def _wait_for_victim(self, what: str) -> None:
        """A bot that has let a whole timeout pass, and placed no order since, only gets the time for a recovery."""
        placed = sum(request.has_placed for request in self._traffic.requests)
        is_stuck = placed == self._placed_at_timeout
        timeout_s = min(self._recovery_s, self._timeout_s) if is_stuck else self._timeout_s
        try:
            await self._wait_for(what, lambda: self._interference.struck_s, timeout_s)
        except _MissedError:
            self._placed_at_timeout = placed
            if is_stuck:
                raise _MissedError(f"no {what} has come, and the bot has stopped placing orders") from None
            raise

    async def _hits(self, aim: set[str]) -> bool:
        """Whether the present fault strikes what it aims at within the time for a recovery."""
        interference = self._interference
        with contextlib.suppress(_MissedError):
            await self._wait_for(" or ".join(sorted(aim)), lambda: interference.struck_s, self._recovery_s)
        await interference.until(lambda: interference.struck_s or not interference.has_victim)
        return bool(interference.struck_s)

    def _has_placed(self) -> bool:
        return any(request.has_placed for request in self._traffic.requests)

    def _has_stream(self) -> bool:
        return any(connection.streams for connection in self._interference.connections)

    async def _wait_for(self, what: str, condition: Callable[[], object], timeout_s: float = 0) -> None:
        notice = asyncio.get_running_loop().call_later(_NOTICE_S, self._say, f"waiting for the bot's next {what} ...")
        try:
            async with asyncio.timeout(timeout_s or self._timeout_s):
                await self._interference.until(condition)
        except TimeoutError:
            raise _MissedError(f"no {what} has come in {self._timeout_s:g} s (--timeout)") from None
        finally:
            notice.cancel()

    async def _allow(self, what: str, has_done: Callable[[], bool], since_s: float) -> None:
        """Give the bot its time for a reaction.  The judge sees whether it has come."""
        text = f"the bot has up to {self._recovery_s:g} s (--recovery) to {what} ..."
        notice = asyncio.get_running_loop().call_later(_NOTICE_S, self._say, text)
        try:
            while not has_done() and time.time() < since_s + self._recovery_s:  # noqa: ASYNC110 - see _POLL_S
                await asyncio.sleep(_POLL_S)
        finally:
            notice.cancel()
