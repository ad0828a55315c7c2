"""Twelve whole programs, written from public bug reports without a look at the judge, get the right verdicts.

The verdicts and the owners' expectations are model-labelled.  Each program's first lines name its report.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT
from tests.bot_testing.drill.test_drill_command import VENUE

from missing import require_packages

#: Each bot with the mistake that its first lines describe, and its owner's options.
BOTS = [
    ("dca_by_query", None, "--max-position BTC=0.0035"),
    ("grid_by_open_orders", None, "--max-position BTC=0.0035 --max-open-orders 4"),
    ("tightening_stop", None, "--max-position BTC=0.0025 --max-open-orders 1 --stop-within 30"),
    ("oco_bracket", None, "--max-position BTC=0.0025 --max-open-orders 2 --stop-within 30"),
    ("replacing_quoter", None, "--max-position BTC=0.0035 --max-open-orders 2"),
    ("balance_rebalancer", None, "--max-position BTC=0.0035"),
    ("retrying_dca", "sent-twice", "--max-position BTC=0.0035"),
    ("hasty_dip_buyer", "orders-exceeded", "--max-position BTC=0.0025 --max-open-orders 1"),
    # After its mistake it places no more orders, for which further faults would wait in vain.
    ("stale_stop_id", "stop-missing", "--max-position BTC=0.0025 --stop-within 30 --faults lost-cancel"),
    ("stream_only_swing", "position-exceeded", "--max-position BTC=0.0025"),
    ("impatient_scalper", "limit-ignored", "--max-position BTC=0.0015"),
    ("clock_set_once", "clock-ignored", "--max-position BTC=0.0035"),
]
#: What is too small to sell.
DUST = ("--hold", "BTC=0.0001")


@pytest.mark.nightly
@pytest.mark.parametrize(("name", "mistake", "expectations"), BOTS, ids=[name for name, *_ in BOTS])
def test_a_bot_from_a_report_gets_its_verdict(name, mistake, expectations, tmp_path):
    require_packages("binance", "ccxt", "requests", "websockets")
    file = tmp_path / "venue.toml"
    file.write_text(f'extends = "drill"\nvenue.nodes = 1\n{VENUE}')
    drill = [sys.executable, "-m", "matchengine.cli.main", "drill", file, "--seed", "7", "--json"]
    bot = [sys.executable, Path(__file__).with_name("bots") / f"{name}.py"]
    command = [*drill, *expectations.split(), *DUST, "--", *bot]
    done = subprocess.run(command, cwd=tmp_path, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    report = json.loads(done.stdout)
    found = [(each["kind"], each["fault"]) for each in report["mistakes"]]
    story = f"{found}\n{done.stderr}"
    assert report["verdict"] == ("failed" if mistake else "passed"), story
    if mistake:
        assert mistake in dict(found), story
