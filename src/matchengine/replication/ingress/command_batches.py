"""A batch: one request with several commands of a session, each with its own sequence and outcome.

The log does not record that the commands arrived together, so batches need no feature level of their own.
"""

from collections.abc import Generator, Sequence
from typing import Any, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.contracts import PendingOutcome

#: The maximum number of commands in a batch.  The leader checks them all without yielding to other work.
MAX_BATCH_COMMANDS: Final = 128


class BatchOutcome(Outcome, frozen=True, gc=True):
    """The outcome of the first command, and of the ``further`` ones up to the first ``failure``."""

    further: Sequence[Outcome] = ()
    failure: MatchEngineError | None = None


class PendingBatch:
    """The :class:`PendingOutcome` of a batch.

    ``pending`` has the commands that were proposed.  If the next command was refused, ``refusal`` is its error.
    """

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
