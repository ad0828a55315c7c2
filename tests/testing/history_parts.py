"""Judges a history of several objects, each by itself."""

from collections.abc import Callable, Hashable, Iterable, Mapping

import msgspec

from matchengine.testing.linearizability import MAX_STEPS, Judgement, Model, Operation, Verdict, check


class Report[K: Hashable](msgspec.Struct, frozen=True):
    """The results for all parts of a history."""

    parts: Mapping[K, Judgement]

    @property
    def verdict(self) -> Verdict:
        """No if any part is not linearizable; otherwise unknown if any is; otherwise yes."""
        verdicts = {judgement.verdict for judgement in self.parts.values()}
        for worst in (Verdict.NOT_LINEARIZABLE, Verdict.UNKNOWN):
            if worst in verdicts:
                return worst
        return Verdict.LINEARIZABLE


def check_parts[K: Hashable, C, S: Hashable, R](
    model_of: Callable[[K], Model[C, S, R]],
    history: Iterable[Operation[C, R]],
    part_of: Callable[[Operation[C, R]], K],
    *,
    max_steps: int = MAX_STEPS,
) -> Report[K]:
    """Judge a history of several objects, each by itself; ``max_steps`` holds for each of them."""
    parts: dict[K, list[Operation[C, R]]] = {}
    for operation in history:
        parts.setdefault(part_of(operation), []).append(operation)
    return Report({key: check(model_of(key), part, max_steps=max_steps) for key, part in parts.items()})
