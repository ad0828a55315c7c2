"""Trading programs, configured as their pages say, trade in a drill, and leave their own directory as it was."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from tests.bot_testing.backtest.running import WITH_LOOPBACK
from tests.bots import test_bots
from tests.bots.test_bots import HERE, SANDBOX, TIMEOUT_S, require_bot, settings_of
from tests.docs.page_blocks import run_by

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

VENUE = """
extends = "drill"
venue.nodes = 1
instruments = { BTCUSDT.flow.past = "1h", ETHUSDT.flow = false, ETHBTC.flow = false }
"""


def drill(name, directory, *command):
    (directory / "venue.toml").write_text(VENUE)
    (directory / "buy-1").write_text("go")
    before = set(directory.rglob("*"))
    variables = {
        "PATH": f"{require_bot(name) / 'bin'}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": os.pathsep.join(map(str, (directory, HERE))),
        "HOME": str(directory),
    }
    options = ["--listen=127.0.0.1:8080", "--faults=slow-answers", "--recovery=5", "--grace=5", "--json"]
    program = [*SANDBOX, *WITH_LOOPBACK, sys.executable, "-m", "matchengine", "drill", "venue.toml", *options]
    run = subprocess.run(
        [*program, "--", *command], cwd=directory, env=variables, capture_output=True, timeout=TIMEOUT_S, check=False
    )
    print(run.stderr.decode())
    report = json.loads(run.stdout)
    assert report["fills"]
    assert b"blocked a" not in run.stderr
    assert {each.relative_to(directory).parts[0] for each in set(directory.rglob("*")) - before} == {"drill"}
    return Path(report["bot_directory"])


def test_freqtrade(tmp_path):
    configuration, trade, *_ = run_by(test_bots.__file__, "docs/guides/freqtrade.md")
    (tmp_path / "config.json").write_text(configuration.text)
    (tmp_path / "user_data").mkdir()
    trade = trade.changed({"MyStrategy": f"RoundTrips --strategy-path {HERE}"})
    assert (drill("freqtrade", tmp_path, *shlex.split(trade.text)) / "tradesv3.sqlite").exists()


@pytest.mark.nightly
@pytest.mark.parametrize("name", ["nautilus", "hummingbot"])
def test_a_framework(tmp_path, name):
    configuration, _ = settings_of(name)
    (tmp_path / "configured.py").write_text(configuration.text)
    drill(name, tmp_path, "python", "-m", f"{name}_bot")
