"""What each wake of a bot costs in ``matchengine backtest``, by how often the bot wakes."""

from __future__ import annotations

import asyncio
import json
import math
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cluster import Plan, Rows, compared
from benchmarks.history_pass import write_walk
from benchmarks.pages import Figures
from benchmarks.releases import Release

_BOT = str(Path(__file__).with_name("backtest_bot.py"))
#: The kinds of that bot, each with its row and the seconds between two wakes.
_KINDS = {
    "minute": ("candles and the balance, every minute", 60),
    "futures": ("futures: a ticker and the positions, every 10 s", 10),
    "seconds": ("a ticker, every 5 s", 5),
    "stream": ("the ticker's stream, every second", 1),
}
#: For each second of a plan.
_WAKES_PER_S = 300
#: The same for the minutes of the past, so that a ticker has its whole day.
_PAST_MINUTES_PER_S = 720
_MONTH_MINUTES = 30 * 24 * 60
#: The bot was written for Binance, so it gets a network that has only loopback.
_OFFLINE = ("unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")


async def wakes(plan: Plan) -> Rows:
    """The CPU time of the venue and of the bot, without the start and the report."""
    has_namespaces = not (await asyncio.to_thread(subprocess.run, [*_OFFLINE, "true"], check=False)).returncode
    for kind, (row, _) in _KINDS.items():

        async def measure(release: Release, kind: str = kind) -> Figures:
            return await asyncio.to_thread(_figures, plan, release, kind)

        yield row, await compared(plan, measure) if has_namespaces else "needs network namespaces"


def _figures(plan: Plan, release: Release, kind: str) -> Figures:
    _, pause_s = _KINDS[kind]
    count = math.ceil(plan.seconds * _WAKES_PER_S)
    past_minutes = math.ceil(plan.seconds * _PAST_MINUTES_PER_S)
    with TemporaryDirectory() as directory:
        walk = Path(directory, "BTCUSDT-1m.csv")
        # With room for the bot's warm-up, and for the pauses of its client.
        write_walk(walk, past_minutes + 60 + 2 * count * pause_s // 60)
        options = [f"--past={past_minutes}m", "--timeout=60", *["--futures"] * (kind == "futures")]
        # The Python of an earlier release may lack ccxt.
        bot = [sys.executable, _BOT, kind, str(count)]
        command = [
            *_OFFLINE,
            *release.python("-m", "matchengine.cli.main", "backtest", str(walk), *options, "--", *bot),
        ]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(done.stderr)
        spent = json.loads(Path(directory, "spent.json").read_text())
    return {
        "venue, ms a wake": 1000 * spent["venue_s"] / count,
        "bot, ms a wake": 1000 * spent["bot_s"] / count,
        "minutes for a month": _MONTH_MINUTES * (spent["venue_s"] + spent["bot_s"]) / spent["market_s"],
    }
