"""The guides to futures: their tests pass, and each wrong bot fails for the reason that its page gives."""

import re

import pytest
from tests.bot_testing.user_project import run_pytest
from tests.docs.page_blocks import run_by

from missing import require_packages

pytestmark = pytest.mark.ci

#: What pytest says of each test of a wrong bot.
REASONS = {
    "test_a_closed_position_stays_closed": "assert [Decimal('-0.100')] == []",
    "test_the_position_has_a_stop": '"code":-4120',
    "test_a_moved_stop_replaces_the_old_one": "assert 3 == 1",
    "test_a_late_stop_closes_the_position": 'OrderImmediatelyFillable: binanceusdm {"code":-2021',
    "test_a_gap_does_not_liquidate": "assert 1 == 0",
    "test_the_mark_does_not_liquidate": "assert 1 == 0",
    "test_the_exit_survives_a_liquidation": 'InvalidOrder: binanceusdm {"code":-2022',
    "test_a_crash_costs_only_the_stake": "assert Decimal('0') > 9000",
    "test_the_exit_works_in_hedge_mode": '"code":-4061',
    "test_half_of_a_small_position_is_sold": '"code":-4164',
    "test_the_bot_knows_what_it_has_bought": "assert 0.0 == 0.1",
}


def test_the_guide_leads_to_a_liquidation(tmp_path):
    require_packages("ccxt")
    bot, *tests = run_by(__file__, "docs/guides/futures.md")
    output = run_pytest(tmp_path, long_bot=bot.text, test_long_bot="\n\n".join(block.text for block in tests))
    assert re.search(r"^4 passed in", output, re.MULTILINE), output


def test_each_wrong_bot_fails_and_each_mended_one_passes(tmp_path):
    require_packages("ccxt")
    beginning, *mistakes = run_by(__file__, "docs/guides/futures-mistakes.md")
    assert len(mistakes) == 10
    files = {f"test_{number}": f"{beginning.text}\n\n{block.text}" for number, block in enumerate(mistakes)}
    output = run_pytest(tmp_path, "--tb=short", **files)
    assert f"{len(REASONS)} failed, {len(REASONS)} passed in" in output, output
    _, *parts = re.split(r"\n_+ (test_\w+)\[wrong\] _+\n", output)
    failures = dict(zip(parts[::2], parts[1::2], strict=True))
    assert failures.keys() == REASONS.keys()
    for name, failure in failures.items():
        assert any(REASONS[name] in line for line in failure.splitlines() if line.startswith("E ")), failure
