"""The page of mistakes: each wrong bot fails its test on ``binance`` for the reason that the page gives."""

import re
import shutil

import pytest
from tests.bot_testing.test_pytest_plugin import run_pytest
from tests.docs.page_blocks import ROOT, run_by

from missing import require_packages

pytestmark = pytest.mark.ci

REASONS = ("ccxt.base.errors.InsufficientFunds", "assert 2 == 1", "assert Decimal('0.01') == 0", "NOTIONAL", "429")


def test_each_wrong_bot_fails_and_each_mended_one_passes(tmp_path):
    require_packages("ccxt")
    beginning, *mistakes = run_by(__file__, "docs/guides/mistakes.md")
    files = {f"test_{number}": f"{beginning.text}\n\n{block.text}" for number, block in enumerate(mistakes)}
    shutil.copy(ROOT / "examples" / "retries.py", tmp_path)
    output = run_pytest(tmp_path, **files)
    assert "5 failed, 5 passed in" in output, output
    _, *failures = re.split(r"\n_+ test_\w+\[wrong\] _+\n", output)
    for failure, reason in zip(failures, REASONS, strict=True):
        assert any(reason in line for line in failure.splitlines() if line.startswith("E ")), failure
