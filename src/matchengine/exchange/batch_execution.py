"""A batch that is being executed in steps, and its outcome together with those of the batches that ran ahead."""

from collections.abc import Callable, Iterator, Sequence

from matchengine.exchange import layout
from matchengine.exchange.books import BatchOutcome
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, pack_answer_header

type Chunks = tuple[bytes, ...]
#: Yields None after each piece of work, and finally (the answer with all reports, the answer for the sender).
type Steps = Iterator[tuple[Chunks, Chunks] | None]


class BatchExecution:
    """A batch that is being executed; see :class:`matchengine.replication.contracts.state_machine.Execution`.

    After the last step, ``reports`` is the unfiltered answer, including the reports that the sender may not see.
    """

    __slots__ = ("_on_failure", "_steps", "reports")

    def __init__(self, steps: Steps, on_failure: Callable[[], None]) -> None:
        self._steps = steps
        self._on_failure = on_failure
        self.reports: tuple[bytes, ...] = ()

    def step(self) -> tuple[bytes, ...] | None:
        """Execute the next commands and fills; returns the answer in chunks of at most 1 MiB, or None if unfinished."""
        try:
            done = next(self._steps)
        except StopIteration:
            raise RuntimeError("the batch has ended, or the books are not sound") from None
        except Exception:
            self._on_failure()
            raise
        if done is None:
            return None
        # Run the generators to their end.  Python closes a suspended generator by raising an exception in it, which
        # takes longer than matching an order.
        next(self._steps, None)
        self.reports, answer = done
        return answer


def outcome_of(answer: Chunks) -> BatchOutcome:
    """An outcome that has an answer and nothing else."""
    return BatchOutcome(answer, (), (), (), [], [])


def joined(ahead: Sequence[BatchOutcome], last: BatchOutcome, time: int) -> BatchOutcome:
    """Merge outcomes: the reports of the batches ``ahead`` come first in the notices of ``last``."""
    every = (*ahead, last)
    told = [*(each for outcome in ahead for each in (outcome.notices, outcome.answer)), last.notices]
    reports = [chunk for each in told if each for chunk in (each[0][ANSWER_HEADER_BYTES:], *each[1:]) if chunk]
    header = pack_answer_header(layout.KIND_ORDERS, sum(map(len, reports)) // REPORT_BYTES, time)
    sequences: dict[int, tuple[int, int, int]] = {}
    for outcome in every:
        for instrument, before, now in outcome.sequences:
            sequences[instrument] = instrument, sequences[instrument][1] if instrument in sequences else before, now
    return BatchOutcome(
        last.answer,
        (header, *reports) if reports else (),
        tuple(chunk for outcome in every for chunk in outcome.full_reports),
        tuple(chunk for outcome in every for chunk in outcome.updates),
        [change for outcome in every for change in outcome.phases],
        [*sequences.values()],
    )
