"""The order book in a caller's process, beside two other Python packages."""

from __future__ import annotations

from benchmarks import flow
from benchmarks.cluster import Plan, Rows
from benchmarks.engines import fed
from benchmarks.releases import THIS

_PASS = str(flow.ROOT / "benchmarks" / "order_book_pass.py")
_OURS = "matchengine"
_PEERS = ("lightmatchingengine", "pyorderbook")
#: The peers have no columns, so that row is compared with their single orders.
_ONE_BY_ONE = "an order, µs"


async def beside_peers(plan: Plan) -> Rows:
    """A row for each measure, with our ratio to the better peer of the same round."""
    figures = {name: {} for name in (_OURS, *_PEERS)}
    for measure in ("orders", "large", "small"):
        for name in plan.in_turn(tuple(figures)):
            figures[name] |= await fed(THIS.python(_PASS, name, measure, str(plan.resting_orders)), [])
    volumes = {name: each.pop("volume") for name, each in figures.items()}
    if len(set(volumes.values())) > 1:
        raise RuntimeError(f"the books have traded different volumes: {volumes}")
    for row, ours in figures[_OURS].items():
        best = min(figures[name].get(row, figures[name][_ONE_BY_ONE]) for name in _PEERS)
        measured = {name: each[row] for name, each in figures.items() if row in each}
        yield row, measured | ({"ratio to the better peer": ours / best} if best else {})
