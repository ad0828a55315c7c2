"""The processor's instructions for each kind of command, for an account with 1,000 and with 10,000 orders."""

import asyncio
import pickle
import shutil
import subprocess
import sys
from collections import defaultdict

from benchmarks.callgrind import NEEDS_VALGRIND, counted_profile, under_callgrind
from benchmarks.cluster import Plan, Rows
from benchmarks.cost_scenarios import recordings
from benchmarks.flow import ROOT
from benchmarks.pages import Figures
from matchengine.cluster.directories import work_directory

SIZES = (1_000, 10_000)
#: The scenarios need more orders than a gateway allows.
FEW_ORDERS = 250
#: Whether a growing array is copied depends on the heap, and the copy would count for whichever command meets it.
_WITHOUT_REALLOC = ("--toggle-collect=realloc", "--collect-atstart=yes")


async def of_commands(_plan: Plan) -> Rows:
    """In thousands of instructions."""
    if not shutil.which("valgrind"):
        yield "all commands", NEEDS_VALGRIND
        return
    rows = defaultdict[str, Figures](dict)
    counted = [*recordings(*SIZES)]
    cells = [(entry.row, each.column) for each in counted for entry in each.entries if entry.row]
    with work_directory(None) as directory:
        file = directory / "recordings"
        file.write_bytes(pickle.dumps(([*recordings(FEW_ORDERS)], counted)))
        program = [sys.executable, "-m", "benchmarks.cost_pass", str(file)]
        command = ["env", *under_callgrind(directory), *_WITHOUT_REALLOC, *program]
        await asyncio.to_thread(subprocess.run, command, cwd=ROOT, check=True)
        for number, (row, column) in enumerate(cells, 1):
            rows[row][column] = counted_profile(directory, number).total() / 1000
    for row in rows.items():
        yield row
