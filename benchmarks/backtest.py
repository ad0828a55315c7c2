"""What each wake of a bot costs in ``matchengine backtest``, by how often the bot wakes, and what the start costs."""

import asyncio
import json
import math
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.cluster import Plan, Rows, compared
from benchmarks.history_pass import write_walk
from benchmarks.pages import Figures
from benchmarks.releases import Release


class _Bot(NamedTuple):
    """A kind of backtest_bot.py, the longest time between two of its wakes, and the options of its backtest."""

    kind: str
    pause_s: int
    options: Sequence[str] = ()


_PROGRAM = str(Path(__file__).with_name("backtest_bot.py"))
_BOTS = {
    "candles and the balance, every minute": _Bot("minute", 60),
    "futures: a ticker and the positions, every 10 s": _Bot("futures", 10, ["--futures"]),
    "a ticker, every 5 s": _Bot("seconds", 5),
    "the ticker's stream, every second": _Bot("stream", 1),
}
#: Releases without ``--quick`` are left out here and in the start: they do other work, or take very long.
_NEWER_BOTS = {
    "a ticker with plain `requests`, every 5 s": _Bot("requests", 5),
    "the candle stream": _Bot("candles", 15),
    "the stream `bookTicker`": _Bot("book", 1),
    "the stream `bookTicker`, with `--quick`": _Bot("book", 15, ["--quick"]),
}
_START = "the start: ten contracts with 42 days of minutes"
_START_CONTRACTS = 10
#: For each second of a plan.
_WAKES_PER_S = 150
#: The same for the minutes of the past, so that a ticker has its whole day.
_PAST_MINUTES_PER_S = 720
_START_MINUTES_PER_S = 21 * 24 * 60
_MONTH_MINUTES = 30 * 24 * 60
#: The bot was written for Binance, so it gets a network that has only loopback.
_OFFLINE = ("unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")


async def wakes(plan: Plan) -> Rows:
    """The CPU time of the venue and of each bot, without the start and the report; then the real time of those two."""
    for row, bot in _BOTS.items():
        yield row, await _row(plan, partial(_wake_figures, plan, bot))
    if plan.beside and not plan.beside.has_quick_backtests():
        plan = replace(plan, beside=None)
    for row, bot in _NEWER_BOTS.items():
        yield row, await _row(plan, partial(_wake_figures, plan, bot))
    yield _START, await _row(plan, partial(_start_figures, plan))


async def _row(plan: Plan, measure: Callable[[Release], Figures]) -> Figures | str:
    if (await asyncio.to_thread(subprocess.run, [*_OFFLINE, "true"], check=False)).returncode:
        return "needs network namespaces"
    return await compared(plan, partial(asyncio.to_thread, measure))


def _backtest(release: Release, directory: str, arguments: Sequence[str], bot_arguments: Sequence[str]) -> None:
    # The Python of an earlier release may lack ccxt.
    bot = [sys.executable, _PROGRAM, *bot_arguments]
    command = release.python("-m", "matchengine.cli.main", "backtest", *arguments, "--timeout=60", "--", *bot)
    done = subprocess.run([*_OFFLINE, *command], cwd=directory, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr)


def _start_figures(plan: Plan, release: Release) -> Figures:
    past_minutes = math.ceil(plan.seconds * _START_MINUTES_PER_S)
    with TemporaryDirectory() as directory:
        walks = [Path(directory, f"COIN{number}USDT-1m.csv") for number in range(_START_CONTRACTS)]
        write_walk(walks[0], past_minutes + 60)
        for walk in walks[1:]:
            shutil.copy(walks[0], walk)
        began_s = time.monotonic()
        _backtest(release, directory, [*map(str, walks), f"--past={past_minutes}m", "--futures"], ["start"])
        return {"seconds": time.monotonic() - began_s}


def _wake_figures(plan: Plan, bot: _Bot, release: Release) -> Figures:
    count = math.ceil(plan.seconds * _WAKES_PER_S)
    past_minutes = math.ceil(plan.seconds * _PAST_MINUTES_PER_S)
    with TemporaryDirectory() as directory:
        walk = Path(directory, "BTCUSDT-1m.csv")
        # With room for the bot's warm-up, and for the pauses of its client.
        write_walk(walk, past_minutes + 60 + 2 * count * bot.pause_s // 60)
        _backtest(release, directory, [str(walk), f"--past={past_minutes}m", *bot.options], [bot.kind, str(count)])
        (written,) = Path(directory).rglob("spent.json")  # the bot may run in a copy of the directory
        spent = json.loads(written.read_text())
    return {
        "venue, ms a wake": 1000 * spent["venue_s"] / count,
        "bot, ms a wake": 1000 * spent["bot_s"] / count,
        "minutes for a month": _MONTH_MINUTES * (spent["venue_s"] + spent["bot_s"]) / spent["market_s"],
    }
