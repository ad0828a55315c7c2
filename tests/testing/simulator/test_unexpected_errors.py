"""An error that no rule has foreseen, in the product or in a user's state machine."""

import json

import pytest
from planting import nothing

from matchengine.cli.simulate import simulate
from matchengine.replication.replica.replica import Replica
from matchengine.testing.simulator import Plan, campaign


@pytest.mark.ci
def test_an_error_that_nobody_expects_is_a_failure_with_its_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    """It does not end the campaign, which would lose the seed."""
    original, calls = Replica.receive, [0]

    def receive(self: Replica, *args: object) -> None:
        calls[0] += 1
        if calls[0] == 20:
            raise KeyError("a mistake in the product")
        original(self, *args)

    monkeypatch.setattr(Replica, "receive", receive)
    monkeypatch.setattr(campaign, "find_spec", nothing)  # measuring coverage would take most of the time
    found = campaign.campaign(Plan(seed=1, steps=300), 1, 1, seeds=3)
    assert found.seeds == 3
    (failed,) = found.failures
    assert failed.plan.seed == 1
    assert failed.failure is not None
    assert failed.failure.text.startswith("KeyError('a mistake in the product') in receive, test_unexpected_errors.py:")
    assert isinstance(failed.failure.__cause__, KeyError)
    calls[0] = 0
    assert simulate(seed=1, seeds=2, steps=300, json=True) == 1


@pytest.mark.nightly
def test_workers_run_as_many_seeds_as_are_asked_for(capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(seed=1, seeds=5, steps=300, seconds=1e-9, workers=2, json=True) == 0
    assert json.loads(capsys.readouterr().out)["seeds"] == 5
