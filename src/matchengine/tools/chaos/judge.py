"""Judges the history of an instrument with what subscribers have seen of it, during a run and at its end."""

import asyncio
import time
from collections.abc import Sequence
from typing import Final

import msgspec

from matchengine.testing.linearizability import Judgement, Operation, Verdict
from matchengine.tools.chaos.call_history import CallArguments, CallHistory, CallResult, Follow, words
from matchengine.tools.chaos.model import BookModel
from matchengine.tools.chaos.stamp_order import check_by_stamps
from matchengine.tools.chaos.subscribers import ChaosSubscribers
from matchengine.tools.chaos.traders import ChaosMarket
from matchengine.tools.chaos.views import FeedView, FollowedModel

#: A history that fits needs little more than one step for each call.
_MAX_STEPS: Final = 100_000


class Finding(msgspec.Struct, frozen=True):
    """The verdict on the calls; ``misfit`` explains it, or else what is wrong in a feed."""

    verdict: Verdict
    steps: int
    misfit: str = ""

    @property
    def has_wrong_feed(self) -> bool:
        """Whether the calls fit together, but not with the feeds."""
        return self.verdict is Verdict.LINEARIZABLE and bool(self.misfit)

    @property
    def is_violation(self) -> bool:
        """Whether the calls do not fit together, or not with the feeds."""
        return self.verdict is Verdict.NOT_LINEARIZABLE or self.has_wrong_feed


def judge(
    calls: Sequence[Operation[CallArguments, CallResult]], view: FeedView | None = None, *, max_steps: int = _MAX_STEPS
) -> Finding:
    """Check the calls together with the view, and alone if that fails."""
    followed = None
    if view is not None:
        last = max((call.end or call.start for call in calls), default=0) + 1
        end: Operation[CallArguments, CallResult] = Operation(0, last, Follow(), last, view.queues)
        followed = check_by_stamps(FollowedModel(view), calls if view.may_go_on else [*calls, end], max_steps)
        if followed.verdict is Verdict.LINEARIZABLE:
            # The book by order is that of the reference book now.
            return Finding(followed.verdict, followed.steps, view.misfit_of_levels())
        if followed.verdict is not Verdict.NOT_LINEARIZABLE:
            return _finding(followed)
    alone = _finding(check_by_stamps(BookModel(), calls, max_steps))
    if followed is not None and alone.verdict is Verdict.LINEARIZABLE:
        return msgspec.structs.replace(alone, misfit=_finding(followed).misfit)
    return alone


def _finding(judgement: Judgement) -> Finding:
    misfit = "" if judgement.explanation is None else judgement.explanation.text(words)
    return Finding(judgement.verdict, judgement.steps, misfit)


# --- early checks --------------------------------------------------------------------------

#: Instruments that were listed last: those that are traded, and those before them.
_NEWEST: Final = 8
#: A check that needs more is left to the end of the run.
_MAX_EARLY_STEPS: Final = 5_000
#: A check holds the interpreter's lock, and so delays every client of the run.
_MAX_SHARE_OF_TIME: Final = 0.05


class EarlyChecks:
    """Looks for failures that nothing can mend later.  ``problems`` are those that the run has noticed otherwise."""

    def __init__(
        self, history: CallHistory, market: ChaosMarket, subscribers: ChaosSubscribers, problems: Sequence[str]
    ) -> None:
        self._history = history
        self._market = market
        self._subscribers = subscribers
        self._problems = problems
        self._next_check_s = 0.0
        #: The place of the first listed instrument that may have had calls since the last check.
        self._first_unsettled = 0

    async def have_failed(self) -> bool:
        """Check the newest instruments, if that is due."""
        if self._problems or any(self._subscribers.problems()):
            return True
        begun_s = time.monotonic()
        if begun_s < self._next_check_s:
            return False
        has_violation = await self._has_violation()
        self._next_check_s = begun_s + (time.monotonic() - begun_s) / _MAX_SHARE_OF_TIME
        return has_violation

    async def _has_violation(self) -> bool:
        symbols = self._market.listed[self._first_unsettled :]
        self._first_unsettled = max(len(self._market.listed) - _NEWEST, 0)
        for symbol in symbols:
            # What was called and seen until the same moment: only the judgement runs on another thread.
            records = self._history.by_symbol.get(symbol, [])
            calls = [record.operation for record in records]
            view = self._subscribers.view(symbol, may_go_on=True)
            if (await asyncio.to_thread(judge, calls, view, max_steps=_MAX_EARLY_STEPS)).is_violation:
                return True
        return False
