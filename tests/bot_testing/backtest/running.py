"""Runs ``matchengine backtest`` on made-up candles, in the working directory and in a network of its own."""

import csv
import math
import subprocess
import sys
from pathlib import Path

BOTS = Path(__file__).parent / "bots"
#: Only loopback is there, and all processes end with the first.
SANDBOX = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
WITH_LOOPBACK = ("sh", "-c", 'ip link set lo up && "$@"', "sh")
#: 2024-03-01 05:00.  Two hours of the eight are the past, so a funding comes an hour after the start.
FIRST_S = 1_709_269_200
START_S = FIRST_S + 7200
MINUTES = 480
CANDLES = "BTCUSDT-1m-2024-03.csv"
FOR_AN_HOUR = (CANDLES, "--until=2024-03-01T08:00")


def price_at(minute):
    return round(60_000 + 900 * math.sin(minute / 100) + 80 * math.sin(minute / 7))


def write_candles(minutes, name=CANDLES):
    with open(name, "w") as file:
        for minute in range(minutes):
            ends = price_at(minute), price_at(minute + 1)
            print(FIRST_S + 60 * minute, ends[0], max(ends) + 5, min(ends) - 5, ends[1], 10, sep=",", file=file)


def backtest(*command, options=(CANDLES,), timeout_s=60, exit_code=0, launcher=()):
    words = ["backtest", *options, "--json", f"--timeout={timeout_s}", "--", *command]
    program = [*SANDBOX, *WITH_LOOPBACK, *launcher, sys.executable, "-m", "matchengine.cli.main", *words]
    run = subprocess.run(program, capture_output=True, text=True, timeout=850, check=False)
    assert run.returncode == exit_code, run.stderr[-5000:]
    return run


def read_fills():
    return list(csv.DictReader(Path("backtest/fills.csv").read_text().splitlines()))
