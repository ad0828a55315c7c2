"""Every planted bug is found within its seeds."""

from __future__ import annotations

import pytest
from planted import PLANTED, Planted, find


@pytest.mark.ci
@pytest.mark.parametrize("planted", PLANTED, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found(planted: Planted) -> None:
    assert find(planted).failure is not None, f"{planted.caught_by!r} saw nothing within {planted.seeds} seeds"
