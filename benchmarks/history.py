"""How fast a test venue passes through a history of candles and answers a bot, each time in a new process."""

import asyncio
import json
import math
import subprocess

from benchmarks.cluster import Plan, Rows, compared_rows
from benchmarks.flow import ROOT
from benchmarks.pages import Figures
from benchmarks.releases import Release

_PASS = str(ROOT / "benchmarks" / "history_pass.py")
#: The candles of a long advance, for each second of a plan.  Release 0.5.0 needs half a minute for a round.
_CANDLES_PER_S = 120
#: The same for the minutes in which a bot polls.
_STEPS_PER_S = 30


def candles(plan: Plan) -> Rows:
    """The CPU time for one candle, by the way in which the time passes."""
    return _rows(plan, "history", _CANDLES_PER_S, "CPU time for a candle, ms")


def polling(plan: Plan) -> Rows:
    """The CPU time for each request of a bot that polls once a minute."""
    return _rows(plan, "polling", _STEPS_PER_S, "CPU time for a request, ms")


async def _rows(plan: Plan, part: str, count_per_s: int, column: str) -> Rows:
    async def measure(release: Release) -> dict[str, Figures]:
        command = release.python(_PASS, part, str(math.ceil(plan.seconds * count_per_s)))
        done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, check=True)
        return {row: {column: ms} for row, ms in json.loads(done.stdout).items()}

    for row, figures in (await compared_rows(plan, measure)).items():
        yield row, figures
