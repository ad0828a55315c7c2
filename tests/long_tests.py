"""What ``make test`` and ``.ci/run`` leave out to keep to their times: the marks ``long`` and ``exhaustive``.

With ``every=5``, the first of each five cases of a test still runs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import pytest


def skip_marked(items: Iterable[pytest.Item], name: str) -> None:
    """Skip those with the mark ``name``; ``items`` are in the order of their collection."""
    cases = Counter[str]()
    for item in items:
        if mark := item.get_closest_marker(name):
            test, every = item.nodeid.partition("[")[0], mark.kwargs.get("every")
            if every is None or cases[test] % every:
                item.add_marker(pytest.mark.skip(reason=f"it is {name}; `make test TESTS=tests` runs it"))
            cases[test] += 1
