"""The defaults of docs/guides/real-history.md, with a new ccxt bot, in a network that has only loopback."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from missing import require_packages

#: 2024-03-01.
FIRST_MS = 1_709_251_200_000
HOUR_MS = 3_600_000
COMMAND = "matchengine backtest BTCUSDT-1m-2024-03.zip --until 2024-03-07 -- python bot.py"
BOT = """
import time
import ccxt

exchange = ccxt.binance({"apiKey": "any", "secret": "text"})
while True:
    exchange.create_market_buy_order("BTC/USDT", 0.01)
    time.sleep(13 * 3600)
"""


def write_candles(path):
    """Twenty days of hours give the same five days of history as a month of minutes, and take less time to play."""
    rows = [f"{FIRST_MS + hour * HOUR_MS},60000,60010,59990,60000,40,0,0,0,0,0,0\n" for hour in range(20 * 24)]
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("candles.csv", "".join(rows))


@pytest.mark.ci
@pytest.mark.usefixtures("namespaces")
def test_the_command_writes_the_report_of_one_day(tmp_path):
    require_packages("ccxt", "time_machine")
    write_candles(tmp_path / "BTCUSDT-1m-2024-03.zip")
    (tmp_path / "bot.py").write_text(BOT)
    script = f"ip link set lo up && {COMMAND}"
    variables = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}

    subprocess.run(["unshare", "--net", "sh", "-c", script], cwd=tmp_path, env=variables, timeout=120, check=True)

    report = (tmp_path / "backtest/report.html").read_text()
    assert "2024-03-06 00:00 to 2024-03-07 00:00" in report
    assert "10,000.00 USDT" in report
    assert "2 bought, 0 sold" in report
