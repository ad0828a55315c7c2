"""What the simulator reports about many seeds."""

import pytest

from matchengine.cli.simulate import simulate


@pytest.mark.ci
def test_the_coverage_says_how_many_seeds_it_comes_from(capsys):
    # With almost no time for coverage, only the first seed is measured.
    assert simulate(seed=1, seeds=3, steps=1000, seconds=1e-9, workers=1) == 0
    report = capsys.readouterr().out
    assert "3 seeds from 1 on" in report
    assert "a sample of 1 of these seeds reached" in report
