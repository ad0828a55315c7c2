"""Futures beside spot, and the work that many positions cause at once."""

from collections.abc import Awaitable, Callable

from benchmarks import bots
from benchmarks.batches import throughput
from benchmarks.cluster import Plan, Rows, quiet_directory
from benchmarks.engines import fed
from benchmarks.flow import BATCH, FUTURES, ROOT, VENUE
from benchmarks.futures_flow import FUNDING_INTERVAL_S, many_positions, mark_at
from benchmarks.pages import Figures
from benchmarks.releases import THIS

_PASS = str(ROOT / "benchmarks" / "machine_pass.py")
#: The fewest batches in flight that a client allows.  More batches of futures would only take longer to drain.
_WINDOW = 16
#: The state machine takes this many batches of spot, which last about as long as the flow of futures.
_SPOT_BATCHES = 1000
#: A crash takes the mark to this share of the price.
CRASH_PERCENT = 80

#: The rates of the flow VENUE or FUTURES, by row.
_Rates = dict[str, float]


async def beside_spot(plan: Plan) -> Rows:
    """Each product has its own processes, and the two are measured right after each other."""
    measures: tuple[Callable[[Plan, str], Awaitable[_Rates]], ...] = (_by_rest, _three_nodes, _one_machine)
    for measure in measures:
        rates = {name: await measure(plan, name) for name in plan.in_turn((VENUE, FUTURES))}
        for row, spot in rates[VENUE].items():
            futures = rates[FUTURES][row]
            yield row, {"spot": spot, "futures": futures, "ratio": futures / spot}


async def _by_rest(plan: Plan, name: str) -> _Rates:
    async with bots.running_venue(kind=bots.FuturesVenue if name == FUTURES else bots.BotVenue) as venue:
        rows = await bots.strict_loads(plan, venue)
    return {f"{row}: requests/s": figures["requests/s"] for row, figures in rows.items()}


async def _three_nodes(plan: Plan, name: str) -> _Rates:
    return {"three nodes, in batches: messages/s": (await throughput(plan, name, window=_WINDOW))["messages/s"]}


async def _one_machine(plan: Plan, name: str) -> _Rates:
    preparation, batches = plan.load(name)
    batches = batches[:_SPOT_BATCHES]
    cost = await machine_pass(preparation, batches)
    if not cost["trades"]:
        raise RuntimeError(f"the flow {name!r} has made no trade, so its orders were refused")
    return {"one state machine with its journal: messages per CPU second": len(batches) * BATCH / cost["cpu_s"]}


async def positions(plan: Plan) -> Rows:
    """Each event is one log entry, in a new process."""
    preparation = many_positions(plan.positions)
    costs = {
        "a funding": await machine_pass(preparation, [mark_at(100)], f"--later-s={FUNDING_INTERVAL_S}"),
        "a crash that liquidates them all": await machine_pass(preparation, [mark_at(CRASH_PERCENT)]),
    }
    for event, cost in costs.items():
        figures = {"longest step, ms": 1000 * cost["longest_step_s"], "total, ms": 1000 * cost["cpu_s"]}
        yield f"{plan.positions:,} positions: {event}", figures


async def machine_pass(preparation: list[bytes], batches: list[bytes], *options: str) -> Figures:
    """What benchmarks/machine_pass.py prints."""
    with quiet_directory() as directory:
        return await fed(THIS.python(_PASS, str(len(preparation)), str(directory), *options), preparation + batches)
