"""The matching engine behind a node of an exchange."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from itertools import count
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError, MatchEngineError
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.server.sessions import draw_session_id, sessions_of
from matchengine.replication.sessions import SessionMachine, SessionStatus, decode_answer
from matchengine.v1.exchange_pb2 import SubmitRequest
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange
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
    assets = engine.listed_assets()[:_MAX_SUPPLY_SERIES]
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
        await _write(node, batches)


async def pass_time(node: RaftNode) -> None:
    """Bring the exchange of a leader to the time of its clock now, whether or not something is due."""
    if batches := time_batches(node):
        await _write(node, batches)


def time_batches(node: RaftNode) -> list[bytes]:
    """The batches that :func:`pass_time` writes, for a caller that has a session."""
    engine = engine_of(node)
    now = node.group.clock.read_ns()
    return _due_batches(engine, now) or ([_NOTHING] if engine.time != now else [])


async def _write(node: RaftNode, batches: list[bytes]) -> None:
    async with _own_session(node, "matchengine order endings") as write:
        for batch in batches:
            await write(batch)


async def _pay_out(node: RaftNode) -> None:
    """Finish all redemptions.  Only one payout is in flight, so other commands wait for at most one."""
    engine = engine_of(node)
    if not engine.unfinished_redemptions():
        return
    async with _own_session(node, "matchengine redemptions") as write:
        # It waits until the books may be read: they may be in the middle of another entry.
        await node.wait_applied(0)
        while engine.unfinished_redemptions():
            for payout in engine.payouts():
                await write(payout)
            await node.wait_applied(0)


@contextlib.asynccontextmanager
async def _own_session(node: RaftNode, name: str) -> AsyncIterator[Callable[[bytes], Awaitable[None]]]:
    """A function that logs a batch, and returns when it is executed.  After an error, the session has to expire."""
    requests = SessionRequests(node, sessions_of(node))
    opened = await requests.open(name, draw_session_id)
    if opened.status is not SessionStatus.OK:
        raise BusyError(f"the leader cannot open its session {name!r}: {opened.status.name}")
    sequences = count(1)

    async def write(batch: bytes) -> None:
        sequence = next(sequences)
        numbers = SubmitRequest(session_id=opened.value, sequence=sequence, acknowledged=sequence - 1)
        status = decode_answer((await (await requests.propose(numbers, batch))).result).status
        if status is not SessionStatus.OK:
            raise BusyError(f"the leader has lost its session {name!r}: {status.name}")

    yield write
    await requests.close(opened.value)


def _due_batches(engine: MatchingEngine, now: int) -> list[bytes]:
    return extensions(engine.calendars, max(now, engine.time)) or ([_NOTHING] if 0 < engine.next_end() <= now else [])
