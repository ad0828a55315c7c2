"""The engine over each implementation of its books: the kernel, where it is compiled, and the reference book."""

from unittest.mock import patch

import pytest

from matchengine.exchange import matching_engine
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine


class ReferenceEngine(MatchingEngine):
    """Stays on the reference book at every level."""

    def __init__(self, seed=0, **options):
        super().__init__(seed, kernel=False, **options)


BUILDS = ({"kernel": MatchingEngine} if IS_COMPILED else {}) | {"reference": ReferenceEngine}
every_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)
#: For comparisons, for what only the kernel promises, and for more orders than the reference book can take in a test.
needs_kernel = pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled")


def limited_work(work):
    """Lets executions do ``work`` commands and fills in one step."""
    return patch.object(matching_engine, "_WORK", work)


def in_steps(engine, packed, work, time=0):
    """How many steps of ``work`` a batch takes, and its answer."""
    execution, steps = engine.begin(packed, time), 1
    with limited_work(work):
        while (chunks := execution.step()) is None:
            steps += 1
    return steps, b"".join(chunks)


def restored(engine, seed=7, **options):
    """Another engine of the same kind, from the snapshot of this one."""
    again = type(engine)(seed, **options)
    again.restore(engine.snapshot())
    return again
