"""The clients' way from node to node keeps its rules under faults, and each of those rules can fail."""

from collections import Counter

import pytest
from planted import check_caught, plain
from planted_routes import OUTAGES, ROUTES, forgetful
from planting import like, with_habits

from matchengine.testing.simulator import Plan, run


def test_every_rule_holds(monkeypatch):
    with_habits(like(plain, forgetful))(monkeypatch)
    counts = Counter()
    for seed in range(3):
        result = run(Plan(seed, 4000, 3, OUTAGES))
        assert result.failure is None
        counts.update(result.counts)
    for what in ("routed reads", "routed responses", "quiet streams probed", "gaps believed", "routes given up"):
        assert counts[what], what


@pytest.mark.ci
@pytest.mark.parametrize("planted", ROUTES, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted):
    check_caught(planted)
