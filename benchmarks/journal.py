"""How fast a journal grows, and a node with a large one: its start, its memory, and the time of queries."""

import asyncio
import atexit
import os
import random
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import chain, cycle
from pathlib import Path
from statistics import median

from benchmarks.cluster import Plan, Rows
from benchmarks.flow import ACCOUNTS, BATCH, VENUE, VENUE_INSTRUMENTS, settings, single_order
from benchmarks.pages import Figures
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.backends.backup_restore import checked_backup
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine
from matchengine.tools.audit.run import write_moment
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal_keeper import DIRECTORY

_QUERIES = 25
#: A node pauses its readers after a long query.  Without a rest, the next query would be timed with that pause.
_REST_S = 0.1
_PAGE_ROWS = 100
_BATCHES, _SINGLE_ORDERS = 500, 20_000


async def growth(plan: Plan) -> Rows:
    """The bytes on disk for the messages of a venue, beyond those for its settings."""
    batches = plan.flow.batches[VENUE][:_BATCHES]
    # Only the accounts that trade in the first instrument have its shares.
    accounts = cycle(ACCOUNTS[3::4])
    singles = [single_order(next(accounts), name) for name in range(1, _SINGLE_ORDERS + 1)]
    for name, entries, messages in (
        ("a venue, in batches", batches, len(batches) * BATCH),
        ("single orders that all trade", singles, len(singles)),
    ):
        size = (_disk_bytes(entries) - _disk_bytes([])) / messages
        yield name, {"bytes per message": size, "GB per day at 1,000 messages/s": size * 1_000 * 86_400 / 1e9}


def _disk_bytes(batches: list[bytes]) -> int:
    with work_directory(None) as directory:
        exchange, _ = _record(directory, "node1", batches, lambda _: False)
        return exchange.journal.view.disk_bytes


def _record(
    directory: Path, node_id: str, batches: Iterable[bytes], is_enough: Callable[[MatchingEngine], bool]
) -> tuple[RecordedExchange, int]:
    """A venue that has written the journal of its settings and of the batches, and its last index.

    Without a log and a network, this takes a fraction of a node's time.
    """
    exchange = RecordedExchange(retention=Retention())
    keeper = exchange.keeper
    keeper.open(str(directory), node_id, str)
    first = settings()
    for index, batch in enumerate(chain(first, batches), 1):
        exchange.apply([Entry(index, 1, data=batch, appended_at=time.time_ns(), level=NEWEST_LEVEL)])
        if write := keeper.passed(index):
            write()
        if index > len(first) and is_enough(exchange.engine):
            break
    keeper.seal(index, index)()
    return exchange, index


@dataclass(frozen=True)
class _Journal:
    """The data of a node that is not running."""

    directory: Path
    address: str
    orders: int
    #: The older half of the times at which it was written, in nanoseconds.
    times: range


#: By their number of reports.  A journal takes long to write, so all rounds use the same one.
_journals: dict[int, _Journal] = {}


def _journal(plan: Plan) -> _Journal:
    if plan.kept_reports not in _journals:
        until_exit = ExitStack()
        atexit.register(until_exit.close)
        directory = until_exit.enter_context(work_directory(None))
        (address,) = free_addresses(1)
        node, began_ns = NodeProcess("node1", address, directory, bootstrap=True), time.time_ns()
        orders = _prepare(node, directory, plan.flow.batches[VENUE], plan.kept_reports)
        times = range(began_ns, (began_ns + time.time_ns()) // 2)
        _journals[plan.kept_reports] = _Journal(directory, address, orders, times)
    return _journals[plan.kept_reports]


async def large_journal(plan: Plan) -> Rows:
    """One node, which starts anew in each round, and gets other queries."""
    journal = _journal(plan)
    os.sync()
    cluster = LocalCluster(1, journal.directory, addresses=[journal.address])
    (node,) = cluster.nodes
    try:
        began = time.perf_counter()
        await cluster.start()
        await cluster.caught_up(node)
        start_s = time.perf_counter() - began
        async with ExchangeReader(node.address) as reader:
            queries = await _queries(reader, journal, random.Random(plan.round))
        memory = (await cluster.admin.status(node.address)).resident_bytes
    finally:
        await cluster.stop()
    yield f"{plan.kept_reports:,} reports", {"start, s": start_s, "memory, MiB": memory / 2**20} | queries


def _prepare(node: NodeProcess, directory: Path, batches: list[bytes], reports: int) -> int:
    """Write the node's directory as if it had executed the batches again and again; returns the number of orders."""
    exchange, index = _record(
        directory, node.id, cycle(batches), lambda engine: sum(map(engine.book_sequence, VENUE_INSTRUMENTS)) >= reports
    )
    backup, data = directory / "backup", directory / node.id
    write_moment(backup, exchange, index)
    machine = SessionMachine(ExchangeStateMachine(is_recorded=True))
    config = NodeConfig(node.id, node.address, data)
    with checked_backup(backup) as opened:
        opened.load_into(machine)
        opened.found_cluster(config, machine, lambda _: (directory / DIRECTORY).rename(data / DIRECTORY))
    return exchange.engine.totals()[1]


async def _queries(reader: ExchangeReader, journal: _Journal, chance: random.Random) -> Figures:
    """The median of each kind of query."""
    samples: dict[str, list[float]] = {}

    async def timed(name: str, min_rows: int, query: Awaitable[ReportPage]) -> None:
        await asyncio.sleep(_REST_S)
        began = time.perf_counter()
        page = await query
        samples.setdefault(f"{name}, ms", []).append(1000 * (time.perf_counter() - began))
        if len(page.reports) < min_rows:
            raise RuntimeError(f"{name}: the answer has {len(page.reports)} rows")

    for _ in range(_QUERIES):
        (order,) = (await reader.past_orders(all_accounts=True, order_id=chance.randint(1, journal.orders))).reports
        reader.account = order.account
        await timed("order by id", 1, reader.past_orders(order_id=order.order_id))
        await timed("by client id", 1, reader.past_orders(cl_ord_id=order.text_id))
        since = chance.choice(journal.times)
        await timed("page of executions", 0, reader.past_reports(executions=True, since=since, limit=_PAGE_ROWS))
    return {name: median(each) for name, each in samples.items()}
