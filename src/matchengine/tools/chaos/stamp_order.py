"""Shortens the search for a linearization with the exchange's time stamps in the answers.

All batches that wait during an outage overlap, and each would double the search.

Rules of this file.  The stamps are only a hint.  An order that is found with them fits the model and the times of the
calls like any other.  If none is found, the search without them decides.
"""

from collections.abc import Hashable, Sequence
from typing import Final

from matchengine.testing.linearizability import Judgement, Model, Operation, Verdict, check
from matchengine.tools.chaos.call_history import CallArguments, CallRefused, CallResult, Submit

type _Calls = Sequence[Operation[CallArguments, CallResult]]

_OUT_OF_TURN: Final = CallRefused("a batch with an earlier stamp comes first")


def check_by_stamps[S: Hashable](
    model: Model[CallArguments, S, CallResult], calls: _Calls, max_steps: int
) -> Judgement:
    """Judge a history; the searches with and without the stamps have ``max_steps`` each."""
    hinted = check(_InStampOrder(model, calls), calls, max_steps=max_steps)
    if hinted.verdict is Verdict.LINEARIZABLE:
        return hinted
    return check(model, calls, max_steps=max_steps)


class _InStampOrder[S: Hashable]:
    """A ``model`` that takes answered batches only in the order of their stamps; its state also counts them."""

    def __init__(self, model: Model[CallArguments, S, CallResult], calls: _Calls) -> None:
        self._model = model
        answered = [each.call for each in calls if isinstance(each.call, Submit) and each.end is not None]
        self._answered = frozenset(answered)
        self._stamps = dict(enumerate(sorted(batch.time for batch in answered)))

    def initial(self) -> tuple[S, int]:
        return self._model.initial(), 0

    def step(self, state: tuple[S, int], call: CallArguments) -> tuple[tuple[S, int], CallResult]:
        before, placed = state
        if isinstance(call, Submit) and call in self._answered:
            if call.time != self._stamps.get(placed):
                return state, _OUT_OF_TURN
            placed += 1
        after, result = self._model.step(before, call)
        return (after, placed), result

    def agrees(self, right: CallResult, seen: CallResult) -> bool:
        return self._model.agrees(right, seen)
