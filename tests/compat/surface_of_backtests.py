"""What ``matchengine backtest`` prints and writes, as things and their facts."""

import json
import subprocess
import sys

from exchange_under_test import TIMEOUT_S
from surface_of_output import keys

#: 2024-03-01, 07:56 UTC, which is four minutes before a funding time.
FIRST_CANDLE_S = 1_709_279_760
#: It closes half of its position, and one of its orders is refused.
BOT = """\
import contextlib
import time

import ccxt

exchange = ccxt.binance({"apiKey": "key", "secret": "secret"})
exchange.create_market_buy_order("BTC/USDT", 0.01)
with contextlib.suppress(ccxt.InsufficientFunds):
    exchange.create_market_sell_order("BTC/USDT", 1)
time.sleep(120)
exchange.create_market_sell_order("BTC/USDT", 0.005)
"""


def write_candles(file, first_price):
    """Eight rising candles of a minute."""
    lines = ["time,open,high,low,close,volume"]
    for minute in range(8):
        price = first_price + 10 * minute
        lines.append(f"{FIRST_CANDLE_S + 60 * minute},{price},{price + 30},{price - 20},{price + 10},5")
    file.write_text("\n".join(lines))


def backtest_answers(exchange):
    write_candles(exchange.directory / "BTCUSDT-1m.csv", 50_000)
    (exchange.directory / "bot.py").write_text(BOT)
    process = exchange.start(f"backtest BTCUSDT-1m.csv --json -- {sys.executable} bot.py", stdout=subprocess.PIPE)
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    assert printed, (exchange.directory / "log").read_text()
    yield "backtest", [f"exit {process.returncode}", *keys(json.loads(printed))]
    output = exchange.directory / "backtest"
    yield "files", sorted(file.name for file in output.iterdir())
    for table in ("fills.csv", "closed_trades.csv"):
        header = (output / table).read_text(encoding="utf-8-sig").splitlines()[0]
        yield table, [f"column {name}" for name in header.split(",")]
