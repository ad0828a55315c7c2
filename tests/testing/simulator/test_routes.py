"""The clients' way from node to node keeps its rules under faults, and each of those rules can fail."""

import pytest
from planted import check_caught, plain
from planted_routes import OUTAGES, ROUTES, forgetful
from planting import like, with_habits

from matchengine.testing.simulator import Plan, run
from tiers import nightly


@pytest.mark.parametrize("seed", [0, *nightly([2])])
def test_every_rule_holds(monkeypatch, seed):
    with_habits(like(plain, forgetful))(monkeypatch)
    result = run(Plan(seed, 4000, 3, OUTAGES))
    assert result.failure is None
    for what in ("routed reads", "routed responses", "quiet streams probed", "gaps believed", "routes given up"):
        assert result.counts.get(what), what


@pytest.mark.ci
@pytest.mark.parametrize("planted", ROUTES, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted):
    check_caught(planted)
