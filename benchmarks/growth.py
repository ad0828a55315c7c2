"""What a command costs when something grows: orders, price levels, instruments, waiting orders, sessions, nodes.

In process, the commands are pairs of a new order at a random price and the cancel of a random one, in batches of 1,000,
so that the books keep their size.  Times are CPU times of this process, so other load has little effect.
"""

from __future__ import annotations

import random
import statistics
import time
from collections.abc import Callable, Iterable

from benchmarks.cluster import running_cluster
from benchmarks.engines import cpu_s, send_batches
from benchmarks.exchange_bench import GTC, amend, batches, generated_flow
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, INSTRUMENT, KIND_INSTRUMENT, TERMS, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import FLOATING, CommandType, OrdType, Peg, Side
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.host.run_node import keep_freed_memory
from matchengine.replication.raft.types import Entry
from matchengine.replication.replica.applier import warm_memory
from matchengine.replication.sessions import (
    SessionLimits,
    SessionMachine,
    command_envelope,
    decode_answer,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.venue.client.exchange import ExchangeClient

ORDERS = (1_000, 10_000, 100_000, 1_000_000)
LEVELS = (1, 100, 10_000, 100_000)
INSTRUMENTS = (1, 64, 4_096)
SESSIONS = (1, 100, 10_000, 100_000)
#: By name: type, peg and stop price of orders to buy that wait while others trade.
WAITING = {
    "none": (0, 0, 0),
    "stop orders": (OrdType.STOP, 0, 1_000_000),
    "pegged orders": (OrdType.LIMIT, Peg.PRIMARY, 0),
    "floating orders": (OrdType.LIMIT, Peg.PRIMARY + FLOATING, 0),
}
NODES = (1, 3, 5)
#: What does not grow in a table has this size.
USUAL_ORDERS = 100_000
USUAL_LEVELS = 1_000
PAIRS = 50_000
PARTS = 10
SESSION_COMMANDS = 50_000
CLUSTER_SECONDS = 4.0
CLUSTER_COMMANDS = 2_000_000


def engine_with(instruments: int) -> MatchingEngine:
    engine = MatchingEngine()
    for number in range(instruments):
        symbol = b"S%d" % number
        definition = INSTRUMENT.pack(0, 0, len(symbol), 0, 1, 1) + symbol
        engine.execute(BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + definition, 0)
    return engine


def offer(name: int, price: int, instrument: int) -> bytes:
    return COMMAND.pack(CommandType.NEW, Side.SELL, GTC, 0, instrument, 1, 0, name, 0, price, 10)


def cpu_ns(engine: MatchingEngine, packed: Iterable[bytes]) -> int:
    """CPU time of these batches."""
    start = time.process_time_ns()
    for batch in packed:
        engine.execute(batch, 0)
    return time.process_time_ns() - start


def book(orders: int, levels: int, instruments: int) -> MatchingEngine:
    """Print the cost of a command at this size."""
    chance, engine = random.Random(7), engine_with(instruments)

    def random_offer(name: int) -> bytes:
        return offer(name, chance.randint(1, levels), chance.randint(1, instruments))

    for start in range(1, orders + 1, 100_000):
        cpu_ns(engine, batches([random_offer(name) for name in range(start, min(start + 100_000, orders + 1))]))
    each = turnover_ns(engine, orders, random_offer)
    sizes = f"{orders:>9,} orders, {levels:>7,} levels, {instruments:>5,} instruments"
    print(f"  {sizes}: {each:6,.0f} ns a command", flush=True)
    return engine


def turnover_ns(engine: MatchingEngine, orders: int, make: Callable[[int], bytes]) -> float:
    """The cost of a command when new orders take the places of those with the names 1 to ``orders``."""
    chance, resting, records = random.Random(8), list(range(1, orders + 1)), []
    for name in range(orders + 1, orders + PAIRS + 1):
        gone = chance.randrange(orders)
        records += [make(name), amend(CommandType.CANCEL, resting[gone])]
        resting[gone] = name
    return median_ns([lambda part=part: cpu_ns(engine, part) for part in in_parts(batches(records))], 2 * PAIRS)


def waiting(kind: str) -> None:
    """Print the cost of a command while orders of another account wait, which no command touches."""
    chance, engine, (ord_type, peg, stop) = random.Random(7), engine_with(1), WAITING[kind]

    def random_offer(name: int) -> bytes:
        return offer(name, 1_000 + chance.randint(1, USUAL_LEVELS), 1)

    def waiter(name: int, how: int, price: int) -> bytes:
        return COMMAND.pack(CommandType.NEW, Side.BUY, how | GTC & 0xF0, 0, 1, 2, 0, name, 0, price, 10)

    cpu_ns(engine, batches([waiter(1, OrdType.LIMIT, 1_000), *(random_offer(name) for name in range(1, 1_001))]))
    if ord_type:
        terms = TERMS.pack(CommandType.TERMS, 0, peg, 0, stop, 0, 0, 0, 0)
        names = range(2, USUAL_ORDERS + 2)
        cpu_ns(engine, batches([record for name in names for record in (terms, waiter(name, ord_type, 0))]))
        if engine.totals()[0] != USUAL_ORDERS + 1_001:
            raise SystemExit(f"not all {kind} wait")
    print(
        f"  {USUAL_ORDERS:>9,} waiting, {kind}: {turnover_ns(engine, 1_000, random_offer):6,.0f} ns a command",
        flush=True,
    )


def in_parts(items: list[bytes]) -> list[list[bytes]]:
    size = len(items) // PARTS
    return [items[start : start + size] for start in range(0, len(items), size)]


def median_ns(parts: list[Callable[[], int]], commands: int) -> float:
    """The median cost of a command: it leaves out the parts during which the machine did something else."""
    return statistics.median(part() for part in parts) * len(parts) / commands


def freeze(engine: MatchingEngine) -> None:
    """Print how long entries wait for a snapshot, for the first one and the next, and what a node does before each."""
    for which in ("first", "next"):
        start = time.process_time_ns()
        warm_memory(engine.bytes_to_copy())
        warmed = time.process_time_ns()
        chunks = engine.snapshot()
        before, frozen = (warmed - start) / 1e6, (time.process_time_ns() - warmed) / 1e6
        del chunks
        print(f"  {which} snapshot: frozen in {frozen:.1f} ms, after {before:.1f} ms beside the orders", flush=True)


class Echo:
    """The smallest machine, so that only the sessions cost something."""

    def apply(self, entries: list[Entry]) -> list[bytes]:
        return [entry.data for entry in entries]

    def snapshot(self) -> Iterable[bytes]:
        return iter(())

    def restore(self, chunks: Iterable[bytes]) -> None:
        """There is nothing to restore."""


def sessions(count: int) -> None:
    """Print the cost of a command in one of ``count`` sessions, chosen at random."""
    machine = SessionMachine(Echo(), SessionLimits(sessions=count, sessions_per_name=count))
    index = 0

    def put(data: bytes) -> bytes:
        nonlocal index
        index += 1
        return machine.apply([Entry(index, 1, data=data, appended_at=index)])[0]

    put(raise_levels_envelope(Levels(1, 0)))
    for number in range(1, count + 1):
        put(open_envelope("client", number))
    chance, last = random.Random(7), [0] * (count + 1)
    envelopes = []
    for _ in range(SESSION_COMMANDS):
        number = chance.randint(1, count)
        last[number] += 1
        envelopes.append(command_envelope(number, last[number], last[number] - 1, b"x"))

    def cpu_of(part: list[bytes]) -> int:
        start = time.process_time_ns()
        answers = [put(envelope) for envelope in part]
        took = time.process_time_ns() - start
        if any(decode_answer(answer).payload != b"x" for answer in answers):
            raise SystemExit("a command was not executed")
        return took

    each = median_ns([lambda part=part: cpu_of(part) for part in in_parts(envelopes)], SESSION_COMMANDS)
    print(f"  {count:>9,} sessions: {each:6,.0f} ns a command", flush=True)


async def cluster(size: int, commands: bytes) -> None:
    """Print the rate of a durable cluster, and what a command costs all of its nodes together."""
    async with running_cluster(size) as nodes, ExchangeClient(nodes.addresses, window=32) as client:
        before = cpu_s(nodes)
        sent, seconds, _ = await send_batches(client, commands, 1_000, CLUSTER_SECONDS)
        each = (cpu_s(nodes) - before) / sent / size * 1e9
    print(f"  {size} nodes: {sent / seconds:>9,.0f} commands/s, {each:6,.0f} ns a command on each node", flush=True)


async def main() -> None:
    """Print a line for each size."""
    keep_freed_memory()
    for number, orders in enumerate(ORDERS, 1):
        engine = book(orders, USUAL_LEVELS, 1)
        if number == len(ORDERS):
            freeze(engine)
    for levels in LEVELS:
        book(USUAL_ORDERS, levels, 1)
    for instruments in INSTRUMENTS:
        book(USUAL_ORDERS, USUAL_LEVELS, instruments)
    for kind in WAITING:
        waiting(kind)
    for count in SESSIONS:
        sessions(count)
    commands = b"".join(generated_flow(CLUSTER_COMMANDS))
    for size in NODES:
        await cluster(size, commands)
