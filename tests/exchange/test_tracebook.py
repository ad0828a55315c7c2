"""The public suite ``tracebook-conformance``: another author's traces and reference engine, event by event."""

import sys
from pathlib import Path

import pytest
from tracebook.conformance import (
    ExternalProcessAdapterFactory,
    campaign_profile_names,
    copy_bundled_conformance_suite,
    run_campaign,
    run_conformance_suite,
)
from tracebook_adapter import TracebookAdapter

ADAPTER = Path(__file__).with_name("tracebook_adapter.py")
CASES = 9
#: Where our rules are others by choice: the first event that differs, and in what.
#: docs/internals/testing.md has the reasons.
DIFFERENCES = {
    "tick-grid": (1, "$.observation.outcome.reason", None, "INVALID_ORDER"),
}


@pytest.mark.ci
def test_the_suite_differs_only_where_we_chose_other_rules(tmp_path):
    suite = copy_bundled_conformance_suite(tmp_path / "suite", suite_version="v2")
    result = run_conformance_suite(suite, ExternalProcessAdapterFactory([sys.executable, str(ADAPTER)], 60))
    assert result["case_count"] == CASES
    found = {case["name"]: case["report"]["divergence"] for case in result["cases"]}
    assert {
        name: tuple(first[key] for key in ("event_index", "path", "reference", "candidate"))
        for name, first in found.items()
        if first is not None
    } == DIFFERENCES


@pytest.mark.nightly
@pytest.mark.parametrize("profile", campaign_profile_names())
def test_generated_traces(profile, search):
    """In this process, because to start one for each trace would take longer than the trace."""
    uncovered = []
    for seed in search(seconds=20, at_least=2):
        result = run_campaign(TracebookAdapter, profile=profile, seed=seed, traces=50)
        assert result.failure is None, result.failure.minimization
        uncovered.append(set(result.semantic_coverage.uncovered_capabilities))
    assert not set.intersection(*uncovered)
