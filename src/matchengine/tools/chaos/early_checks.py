"""Checks while a run goes on, so that it can end with the first failure."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from matchengine.tools.chaos.call_history import CallHistory
from matchengine.tools.chaos.judge import judge
from matchengine.tools.chaos.subscribers import Subscribers
from matchengine.tools.chaos.traders import ChaosMarket

#: Instruments that were listed last: those that are traded, and those before them.
_NEWEST: Final = 8
#: A check that needs more is left to the end of the run.
_MOST_STEPS: Final = 5_000


class EarlyChecks:
    """Looks for failures that nothing can mend later.  ``problems`` are those that the run has noticed otherwise."""

    def __init__(
        self, history: CallHistory, market: ChaosMarket, subscribers: Subscribers, problems: Sequence[str]
    ) -> None:
        self._history = history
        self._market = market
        self._subscribers = subscribers
        self._problems = problems

    async def have_failed(self) -> bool:
        """Check the newest instruments."""
        if self._problems or any(self._subscribers.problems()):
            return True
        for symbol in self._market.listed[-_NEWEST:]:
            # What was called and seen until the same moment: only the judgement runs on another thread.
            records = self._history.by_symbol.get(symbol, [])
            calls = [record.operation for record in records]
            view = self._subscribers.view(symbol, records, may_go_on=True)
            if (await asyncio.to_thread(judge, calls, view, max_steps=_MOST_STEPS)).is_violation:
                return True
        return False
