"""Trading programs, configured as their pages say, trade through faults and book the right profit.

Binance's clients for other languages start and trade at the example's market.
"""

import json
import os
import re
import subprocess
import sys
import zipfile
from itertools import pairwise
from pathlib import Path

import pytest
from tests.docs.page_blocks import ROOT, run_by

from aged_venues import also_aged
from java_libraries import command_of

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

HERE = Path(__file__).parent
#: Only loopback is there, so the ports of the pages are free and no program reaches Binance.  All processes end with
#: the first.
SANDBOX = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
TIMEOUT_S = 800
SPOT = (HERE / "venue.toml").read_text()
FUTURES = (HERE / "futures.toml").read_text()
AGEING = '[venue]\ndirectory = "venue-data"\njournal_size = 2\nfeed_memory = 1'


def require_bot(name):
    """The environment of a program."""
    environment = ROOT / "build" / "bots" / name
    if not (environment / ".installed").exists():
        pytest.skip(f"{name} is not installed: tests/install.sh {name} installs it")
    return environment


def play(name, directory, venue, script, *arguments, is_aged=False):
    """Run a scenario at the market of the text ``venue``, in the environment of a program."""
    environment = require_bot(name)
    (directory / "venue.toml").write_text(venue)
    if is_aged:
        (directory / "ageing.toml").write_text(venue.replace("[venue]", AGEING))
    variables = {
        "PATH": f"{environment / 'bin'}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": os.pathsep.join(map(str, (directory, HERE))),
        "HOME": str(directory),
    }
    run_in_sandbox(directory, variables, script, *arguments)


def run_in_sandbox(directory, variables, script, *arguments):
    scenario = [*SANDBOX, sys.executable, HERE / script, *arguments]
    try:
        # What the scenario prints is in the report, and says how far it came.
        subprocess.run(scenario, cwd=directory, env=variables, timeout=TIMEOUT_S, check=True)
    except subprocess.SubprocessError:
        for log in sorted([*directory.glob("*.log"), *directory.glob("venue-data/*.log")]):
            print(f"--- the end of {log.name}", *log.read_text().splitlines()[-40:], sep="\n")
        raise


def write_candles(directory):
    """Write an hour of calm candles, as Binance would publish them; returns their values."""
    closes = [60_000 + minute * 7 % 11 + 0.25 for minute in range(61)]
    rows = [[first, max(first, last) + 2.5, min(first, last) - 1.75, last, 12.5] for first, last in pairwise(closes)]
    lines = (",".join(map(str, [(1_735_689_600 + 60 * minute) * 10**6, *row])) for minute, row in enumerate(rows))
    with zipfile.ZipFile(directory / "candles.zip", "w") as archive:
        archive.writestr("BTCUSDT-1m-2025-01-01.csv", "\n".join(lines))
    return rows


def test_freqtrade(tmp_path):
    configuration, trade, download, *_ = run_by(__file__, "docs/guides/freqtrade.md")
    (tmp_path / "config.json").write_text(configuration.text)
    (tmp_path / "user_data").mkdir()
    candles = write_candles(tmp_path)
    venue = re.sub(r"(?s)price = .*?(?=past = )", 'candles = "candles.zip"\n', SPOT)
    download = download.changed({"--days": "--data-format-ohlcv json --days"})
    trade = trade.changed({"MyStrategy": f"RoundTrips --strategy-path {HERE}"})
    play("freqtrade", tmp_path, venue, "round_trips.py", download.text + trade.text)
    downloaded = json.loads((tmp_path / "user_data/data/binance/BTC_USDT-1m.json").read_text())
    assert [values for _, *values in downloaded[:10]] == candles[:10]


def play_freqtrades_futures(directory, venue, scenario, is_aged=False):
    configuration, _, _, futures, trade, errors = run_by(__file__, "docs/guides/freqtrade.md")
    (directory / "config.json").write_text(configuration.text)
    (directory / "futures.json").write_text(futures.text)
    (directory / "configured.py").write_text(errors.text)
    (directory / "user_data").mkdir()
    trade = trade.changed({"MyStrategy": f"FuturesTrips --strategy-path {HERE}"})
    play("freqtrade", directory, venue, "futures_trips.py", scenario, trade.text, is_aged=is_aged)


@also_aged
def test_freqtrade_is_liquidated_and_stopped(tmp_path, is_aged):
    play_freqtrades_futures(tmp_path, FUTURES, "liquidation-and-stop", is_aged)


def test_freqtrade_books_funding(tmp_path):
    """Three nodes keep real time, in which the next funding can be an hour away, so this is a test venue."""
    venue = FUTURES.replace("[venue]", "[venue]\ntest = true\nclock_speed = 0")
    play_freqtrades_futures(tmp_path, venue, "funding")


def test_freqtrades_configuration_leaves_its_ccxt_no_address_at_binance():
    configuration, *_ = run_by(__file__, "docs/guides/freqtrade.md")
    settings = json.loads(configuration.text)["exchange"]["ccxt_config"]
    program = f"import ccxt.pro; print(ccxt.pro.binance({settings}).urls['api'])"
    addresses = subprocess.check_output([require_bot("freqtrade") / "bin" / "python", "-c", program], text=True)
    assert set(re.findall("//([^/']*)", addresses)) == {"127.0.0.1:8080"}


@pytest.mark.parametrize(("name", "page"), [("freqtrade", "freqtrade.md"), ("hummingbot", "bot-frameworks.md")])
def test_a_page_names_the_tested_version(name, page):
    (version,) = re.findall(f"(?m)^{name}==(.*)$", (HERE / f"{name}.txt").read_text())
    assert version in (ROOT / "docs" / "guides" / page).read_text()


def settings_of(framework):
    """The guide's blocks for spot and for futures."""
    blocks = run_by(__file__, "docs/guides/bot-frameworks.md")
    return {"hummingbot": blocks[:2], "nautilus": blocks[2:]}[framework]


@pytest.mark.nightly
@also_aged
def test_nautilus(tmp_path, is_aged):
    configuration, _ = settings_of("nautilus")
    (tmp_path / "configured.py").write_text(configuration.text)
    play("nautilus", tmp_path, SPOT, "round_trips.py", "python -m nautilus_bot", is_aged=is_aged)


@pytest.mark.nightly
def test_nautilus_in_a_contract(tmp_path):
    """The strategy buys only when it has both quotes and trades."""
    spot, futures = settings_of("nautilus")
    (tmp_path / "configured.py").write_text(re.sub(r"data = .*\nexecution = .*\n", futures.text, spot.text))
    play("nautilus", tmp_path, FUTURES, "futures_trips.py", "round-trips", "python -m nautilus_bot")


@pytest.mark.nightly
def test_hummingbot(tmp_path):
    configuration, _ = settings_of("hummingbot")
    (tmp_path / "configured.py").write_text(configuration.text)
    play("hummingbot", tmp_path, SPOT, "round_trips.py", "python -m hummingbot_bot")


@pytest.mark.nightly
def test_hummingbot_in_a_contract(tmp_path):
    _, configuration = settings_of("hummingbot")
    (tmp_path / "configured.py").write_text(configuration.text)
    play("hummingbot", tmp_path, FUTURES, "futures_trips.py", "round-trips", "python -m hummingbot_bot")


@pytest.mark.nightly
def test_binance_for_javascript(tmp_path):
    modules = ROOT / "build" / "node-binance" / "node_modules"
    if not modules.exists():
        pytest.skip("the npm package binance is not installed: tests/install.sh node-binance installs it")
    variables = {"PATH": os.environ["PATH"], "NODE_PATH": str(modules)}
    run_in_sandbox(tmp_path, variables, "at_the_example.py", "node", HERE / "node_binance.cjs")


@pytest.mark.nightly
def test_xchange_for_java(tmp_path):
    command = command_of(HERE / "xchange" / "Session.java")
    run_in_sandbox(tmp_path, {"PATH": os.environ["PATH"]}, "at_the_example.py", *command)
