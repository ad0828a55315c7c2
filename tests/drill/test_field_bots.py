"""Twelve whole programs, written from public bug reports without a look at the judge, get the right verdicts.

The verdicts and the owners' expectations are model-labelled.  Each program's first lines name its report.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT
from tests.drill.test_drill_command import VENUE

from missing import require_packages

BOTS = [
    ("dca_by_query", "passed", "--max-position BTC=0.0035"),
    ("grid_by_open_orders", "passed", "--max-position BTC=0.0035 --max-open-orders 4"),
    ("tightening_stop", "passed", "--max-position BTC=0.0025 --max-open-orders 1 --stop-within 30"),
    ("oco_bracket", "passed", "--max-position BTC=0.0025 --max-open-orders 2 --stop-within 30"),
    ("replacing_quoter", "passed", "--max-position BTC=0.0035 --max-open-orders 2"),
    ("balance_rebalancer", "passed", "--max-position BTC=0.0035"),
    ("retrying_dca", "failed", "--max-position BTC=0.0035"),
    ("hasty_dip_buyer", "failed", "--max-position BTC=0.0025 --max-open-orders 1"),
    ("stale_stop_id", "failed", "--max-position BTC=0.0025 --max-open-orders 1 --stop-within 30"),
    ("stream_only_swing", "failed", "--max-position BTC=0.0025"),
    ("impatient_scalper", "failed", "--max-position BTC=0.0015"),
    ("clock_set_once", "failed", "--max-position BTC=0.0035"),
]
#: What is too small to sell.
DUST = ("--hold", "BTC=0.0001")


@pytest.mark.nightly
@pytest.mark.timeout(1800)  # stale_stop_id stops placing orders, and the drill waits for them for over ten minutes
@pytest.mark.parametrize(("name", "verdict", "expectations"), BOTS, ids=[name for name, *_ in BOTS])
def test_a_bot_from_a_report_gets_its_verdict(name, verdict, expectations, tmp_path):
    require_packages("binance", "ccxt", "requests", "websockets")
    file = tmp_path / "venue.toml"
    file.write_text(f'extends = "drill"\nvenue.nodes = 1\n{VENUE}')
    drill = [sys.executable, "-m", "matchengine.cli.main", "drill", file, "--seed", "7", "--json"]
    bot = [sys.executable, Path(__file__).with_name("bots") / f"{name}.py"]
    command = [*drill, *expectations.split(), *DUST, "--", *bot]
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert json.loads(done.stdout)["verdict"] == verdict, done.stdout + done.stderr
