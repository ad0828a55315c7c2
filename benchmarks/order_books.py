"""The order book in a caller's process, beside two other Python packages."""

import sys
from importlib.util import find_spec

from benchmarks import flow
from benchmarks.cluster import Plan, Rows
from benchmarks.engines import fed
from benchmarks.order_book_loops import BOOKS, OURS, WITH_FLOATS
from benchmarks.peers import RATIO

_PASS = ("env", "--chdir", str(flow.ROOT), sys.executable, "-m", "benchmarks.order_book_pass")
_OUR_BOOKS = (OURS, WITH_FLOATS)
_PEERS = [name for name in BOOKS if name not in _OUR_BOOKS]
RATIO_WITH_FLOATS = "ratio with floats"


async def beside_peers(plan: Plan) -> Rows:
    """A row for each measure, with our ratios to the better peer of the same round."""
    peers = [name for name in _PEERS if find_spec(name)]
    for name in _PEERS:
        if name not in peers:
            yield name, "needs its package, which make bench installs where it has a wheel"
    results = {name: {} for name in (*_OUR_BOOKS, *peers)}
    for measure in ("calls", "deep", "large", "small"):
        for name in plan.in_turn(tuple(results)):
            results[name] |= await fed([*_PASS, name, measure, str(plan.resting_orders)], [])
    for row in results[OURS]:
        measured = {name: rows[row] for name, rows in results.items() if row in rows}
        figures = {name: figure for name, (figure, _) in measured.items()}
        works = {name: work for name, (_, work) in measured.items()}
        if any(work != works[OURS] for work in works.values()):
            raise RuntimeError(f"{row}: the books have done different work: {works}")
        if best := min((figures[name] for name in peers if name in figures), default=0):
            figures[RATIO] = figures[OURS] / best
            figures[RATIO_WITH_FLOATS] = figures[WITH_FLOATS] / best
        yield row, figures
