"""A request with several commands of one session, each of which has its own sequence and its own outcome.

The log does not show that they came together, so batches need no feature level of their own.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import Any, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.contracts import PendingOutcome

#: The commands of one request, which the leader checks without a pause.
MAX_BATCH_COMMANDS: Final = 128


class BatchOutcome(Outcome, frozen=True, gc=True):
    """The outcome of the first command, and of the ``further`` ones up to the first ``failure``."""

    further: Sequence[Outcome] = ()
    failure: MatchEngineError | None = None


class PendingBatch:
    """A :class:`PendingOutcome` for several; ``refusal`` is why the command after them was not proposed."""

    def __init__(self, pending: Sequence[PendingOutcome], refusal: MatchEngineError | None = None) -> None:
        self._pending = pending
        self._refusal = refusal

    def __await__(self) -> Generator[Any, Any, BatchOutcome]:
        return self._outcome().__await__()

    async def _outcome(self) -> BatchOutcome:
        first = await self._pending[0]
        further = []
        failure = self._refusal
        try:
            for pending in self._pending[1:]:
                further.append(await pending)  # noqa: PERF401 - the outcomes before a failure count
        except MatchEngineError as error:
            failure = error
        return BatchOutcome(first.index, first.result, further=further, failure=failure)

    def cancel(self) -> bool:
        """See :class:`PendingOutcome`."""
        for pending in self._pending:
            pending.cancel()
        return True
