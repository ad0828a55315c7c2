"""What ``pytest --brief`` leaves out, so that the first ``make test`` of a newcomer stays short.

A test with the mark ``long`` is skipped.  With ``long(every=5)``, the first of each five of its cases still runs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import pytest


def skip_long_tests(items: Iterable[pytest.Item]) -> None:
    """Mark the long ones as skipped; ``items`` are in the order of their collection."""
    cases = Counter[str]()
    for item in items:
        if mark := item.get_closest_marker("long"):
            test, every = item.nodeid.partition("[")[0], mark.kwargs.get("every")
            if every is None or cases[test] % every:
                item.add_marker(pytest.mark.skip(reason="it takes long; `make test TESTS=tests` and .ci/run run it"))
            cases[test] += 1
