"""The matching engine behind a node of an exchange."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from itertools import islice
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.replication.server.sessions import draw_session_id, sessions_of
from matchengine.replication.sessions import SessionMachine
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange
from matchengine.venue.leader_entries import LeaderEntries
from matchengine.venue.trading_days import extensions

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode


def level_of(node: RaftNode) -> int:
    """The exchange's feature level; the engine itself learns it with the next command."""
    machine = node.machine
    return machine.levels.machine if isinstance(machine, SessionMachine) else 0


def recorded_exchange_of(node: RaftNode) -> RecordedExchange | None:
    """The exchange, if it can be followed."""
    machine = node.machine
    inner = machine.inner if isinstance(machine, SessionMachine) else None
    return inner if isinstance(inner, RecordedExchange) else None


def engine_of(node: RaftNode) -> MatchingEngine:
    """The engine as it stands; raises TypeError for a node that replicates something else."""
    machine = node.machine
    if isinstance(machine, SessionMachine) and isinstance(machine.inner, ExchangeStateMachine):
        return machine.inner.engine
    raise TypeError(f"machine: {type(machine).__name__} holds no exchange in sessions")


# --- exchange metrics ----------------------------------------------------------------------
# The metrics of the exchange on a node.

#: Each series costs the node time at every scrape, and Prometheus memory.
_MAX_SUPPLY_SERIES: Final = 4096


def add_exchange_metrics(node: RaftNode) -> None:
    """Show the exchange of ``node`` in its metrics."""
    engine = engine_of(node)
    text = "0 if the matching kernel is not compiled, so that the node uses the slower reference book."
    node.add_metric("kernel_is_compiled", text, lambda: IS_COMPILED)
    node.add_metric("open_orders", "Open orders; equal on all nodes.", lambda: engine.totals()[0])
    # The exchange's own counters, which survive restarts.
    node.add_metric("orders_total", "Accepted orders; equal on all nodes.", lambda: engine.totals()[1])
    node.add_metric("trades_total", "Trades; equal on all nodes.", lambda: engine.totals()[2])
    text = (
        "Rejected commands, and orders that ended without a request, since this node last restored a snapshot. "
        "INSUFFICIENT_FUNDS counts orders without funds."
    )
    node.add_metric("rejects_total", text, lambda: {why.name: n for why, n in engine.reasons().items()}, "reason")
    text = (
        "Total balance of all accounts (deposits minus posted withdrawals), as a float; equal on all nodes. "
        "Only the first 4,096 assets that are not redeemed have a series."
    )
    node.add_metric("asset_supply", text, lambda: _supplies(engine), "asset")


def _supplies(engine: MatchingEngine) -> dict[str, float]:
    totals = engine.asset_totals()
    assets = islice(engine.listed_assets(), _MAX_SUPPLY_SERIES)
    return {each.symbol: totals.get(each.number, 0) / 10**each.decimals for each in assets}


# --- the leader's own entries --------------------------------------------------------------
# Lets orders end and phases begin while no commands arrive, which would do it on their way, and finishes redemptions.

_INTERVAL_S: Final = 0.25
_NOTHING: Final = pack_batch(b"")


async def end_orders(node: RaftNode) -> None:
    """While this node leads, extend calendars, and write an empty batch whenever something is due; until cancelled."""
    await _while_leading(node, _write_what_is_due)


async def finish_redemptions(node: RaftNode) -> None:
    """While this node leads, write the payouts of unfinished redemptions; until cancelled."""
    await _while_leading(node, _pay_out)


async def _while_leading(node: RaftNode, work: Callable[[RaftNode], Awaitable[None]]) -> None:
    changed = asyncio.Event()
    node.on_leadership(lambda _: changed.set())
    while True:
        await asyncio.sleep(_INTERVAL_S)
        if not node.is_leader:
            changed.clear()
            await changed.wait()
            continue
        with contextlib.suppress(MatchEngineError):  # the next turn or the next leader tries again
            await work(node)


async def _write_what_is_due(node: RaftNode) -> None:
    if node.machine_is_readable and (batches := _due_batches(engine_of(node), node.group.clock.read_ns())):
        await _entries_of(node).pass_time(batches)


async def pass_time(node: RaftNode) -> None:
    """Bring the exchange of a leader to the time of its clock now, whether or not something is due."""
    if batches := time_batches(node):
        await _entries_of(node).pass_time(batches)


def time_batches(node: RaftNode) -> list[bytes]:
    """The batches that :func:`pass_time` writes, for a caller that has a session."""
    engine = engine_of(node)
    now = node.group.clock.read_ns()
    return _due_batches(engine, now) or ([_NOTHING] if engine.time != now else [])


async def _pay_out(node: RaftNode) -> None:
    await _entries_of(node).pay_out(engine_of(node))


def _entries_of(node: RaftNode) -> LeaderEntries:
    return LeaderEntries(node, sessions_of(node), draw_session_id)


def _due_batches(engine: MatchingEngine, now: int) -> list[bytes]:
    return extensions(engine.calendars, max(now, engine.time)) or ([_NOTHING] if 0 < engine.next_end() <= now else [])
