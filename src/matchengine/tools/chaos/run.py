"""One run: set up nodes and network, trade under faults, let the cluster recover, and check the history."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from pathlib import Path
from random import Random
from typing import Final

import grpc
import msgspec

from matchengine.cluster.directories import work_directory
from matchengine.errors import MatchEngineError
from matchengine.exchange.types import ExecType, Limit
from matchengine.replication.client.admin.probing import probe_cluster
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.testing.linearizability import Verdict
from matchengine.tools.audit.run import Audit, Findings
from matchengine.tools.audit.sources import of_cluster
from matchengine.tools.chaos.balance import balance
from matchengine.tools.chaos.bot_fleet import GATEWAYS, BotFleet
from matchengine.tools.chaos.bot_market import DIRECT_ACCOUNT
from matchengine.tools.chaos.call_history import (
    LOT_SIZE,
    TICK_SIZE,
    CallHistory,
    Depth,
    OrderLeft,
    OrderQuery,
    Record,
    Setting,
    Submit,
    open_order_of,
)
from matchengine.tools.chaos.certificates import Certificates, trader_name
from matchengine.tools.chaos.executions import fills_before, misfit_of, misfits_of_feeds, told
from matchengine.tools.chaos.fault_injector import FaultInjector
from matchengine.tools.chaos.funder import Funder, expected_balances, misfits_of_balances
from matchengine.tools.chaos.futures_traders import FuturesTraders
from matchengine.tools.chaos.gauges import Gauges
from matchengine.tools.chaos.grants import GrantChanges
from matchengine.tools.chaos.issuer import Issuer
from matchengine.tools.chaos.judge import EarlyChecks, Finding, judge
from matchengine.tools.chaos.monitor import Monitor
from matchengine.tools.chaos.network import HostNetwork
from matchengine.tools.chaos.nodes import BackendChoice, ChaosCluster, Place
from matchengine.tools.chaos.operator import ChaosOperator
from matchengine.tools.chaos.relay import Relay
from matchengine.tools.chaos.report import (
    ChaosReport,
    ExecutionCounts,
    FeedCounts,
    GrantCounts,
    Linearizability,
    MoneyCounts,
    OperationCounts,
)
from matchengine.tools.chaos.routes import Routes
from matchengine.tools.chaos.schedule import LANES, FaultKind, Lane
from matchengine.tools.chaos.subscribers import ChaosSubscribers
from matchengine.tools.chaos.traders import ChaosMarket, Trader, TradingProgress, depth, query_order
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.journal_repair import UNREAD_BYTES

_START_S: Final = 120.0
_SPARE_PLACES: Final = 1
_INSTRUMENTS_AT_ONCE: Final = 4
_ROUND_S: Final = 8.0
_MAX_QUERIES: Final = 5_000
_PROGRESS_EVERY_S: Final = 10.0
_PROBE: Final = "PROBE"
_POLL_S: Final = 0.5
#: If what a run must contain does not happen, it ends after this time.
_LONGEST_S: Final = 480.0


class _EndState(msgspec.Struct, frozen=True):
    """The state after the last fault: open orders, the ids of the next order and trade, and whether all nodes agree."""

    recovery_s: float
    open_orders: tuple[OrderLeft, ...]
    next_order_id: int
    next_trade_id: int
    agree: bool


class Least(msgspec.Struct, frozen=True):
    """What a run must contain; ``answers`` are acknowledged batches, ``books`` are followed, ``kinds`` are faults."""

    faults: int = 0
    answers: int = 0
    books: int = 0
    kinds: frozenset[FaultKind] = frozenset()
    busts: int = 0
    repeated_instructions: int = 0
    revocations: int = 0
    redemptions: int = 0
    has_liquidation: bool = False
    has_resent_in_first_batches: bool = False


class Options(msgspec.Struct, frozen=True):
    """Options of a run.

    Faults are injected for ``minutes`` from the moment when every client has an answer, and further until there was
    the ``least`` that the run must contain.  In that overtime, a kind of fault is repeated only if the ``least`` needs
    it.  Faults end earlier when a check has failed.

    ``rate`` is the maximum number of calls per second of all clients together.  ``backends`` are assigned to the places
    in turn.  The faults of all ``lanes`` run at the same time.  After the last fault the cluster has ``recovery_s`` to
    make all nodes members again, as long to acknowledge an order, as long for each read, and as long until all nodes
    agree; then the subscribers of feeds have ``catch_up_s``, and the other routes ``recovery_s`` once more.
    ``history`` is the file for all calls, if given.  Gateways, bots and exports run only ``with_programs``;
    ``postgres`` is the URL of a database for them, and ``kafka`` has the jars of a broker.  ``nonvoters`` stand beside
    the ``nodes``.
    """

    minutes: float
    seed: int
    nodes: int
    clients: int
    rate: float
    backends: tuple[BackendChoice, ...]
    work_dir: Path | None = None
    history: Path | None = None
    lanes: tuple[Lane, ...] = LANES
    recovery_s: float = 90.0
    catch_up_s: float = 15.0
    least: Least = Least()
    with_programs: bool = True
    postgres: str = ""
    kafka: Path | None = None
    nonvoters: int = 1


async def run_chaos(options: Options, on_progress: Callable[[str], None]) -> ChaosReport:
    """A complete run inside a sandbox (:mod:`matchengine.tools.chaos.sandbox`); ``on_progress`` gets lines of text.

    If the cluster does not recover after the last fault, the run has failed, and its history is still checked.  Raises
    ClusterError if the network or the disks cannot be set up, or if the cluster does not start.
    """
    with work_directory(options.work_dir) as directory:
        async with _environment(options, directory) as (network, cluster, certificates):
            on_progress(f"delay and loss by {network.shaper}; disks: {cluster.places[0].disk.kind}")
            await cluster.start(options.nodes + options.nonvoters, _START_S)
            return await _Run(options, network, cluster, certificates, directory, on_progress).run()


@contextlib.asynccontextmanager
async def _environment(
    options: Options, directory: Path
) -> AsyncIterator[tuple[HostNetwork, ChaosCluster, Certificates]]:
    relay = Relay(Random(f"{options.seed}/relay"))
    names = [f"n{number}" for number in range(1, options.nodes + options.nonvoters + _SPARE_PLACES + 1)]
    network = HostNetwork(names, relay, GATEWAYS)
    places: list[Place] = []
    certificates = Certificates(directory / "certs")
    cluster: ChaosCluster | None = None
    try:
        network.build()
        for number, host in enumerate(network.hosts, 1):
            backend = options.backends[(number - 1) % len(options.backends)]
            is_voter = not options.nodes < number <= options.nodes + options.nonvoters
            places.append(Place(number, host, backend, directory, certificates, is_voter=is_voter))
            places[-1].disk.mount()
        cluster = ChaosCluster(places, certificates.operator)
        yield network, cluster, certificates
    finally:
        if cluster is not None:
            await cluster.stop()
        relay.close()
        for place in places:
            place.disk.unmount()


class _Run:
    def __init__(
        self,
        options: Options,
        network: HostNetwork,
        cluster: ChaosCluster,
        certificates: Certificates,
        directory: Path,
        on_progress: Callable[[str], None],
    ) -> None:
        self._options = options
        self._network = network
        self._cluster = cluster
        self._certificates = certificates
        self._on_progress = on_progress
        self._started = time.monotonic()
        self._history = CallHistory()
        self._progress = TradingProgress()
        self._market = ChaosMarket(cluster.addresses, _INSTRUMENTS_AT_ONCE, _ROUND_S, certificates.operator)
        accounts = range(1, options.clients + 1)
        # The accounts of the others as well: the sums need both sides of each trade in the answers.
        traders = {number: certificates.trader(trader_name(number), accounts) for number in accounts}
        self._grants = GrantChanges(cluster.addresses, traders, Random(f"{options.seed}/grants"), certificates.operator)
        self._traders = [self._trader(number, tls) for number, tls in traders.items()]
        self._operator = ChaosOperator(
            cluster.addresses,
            accounts,
            self._market,
            self._history,
            Random(f"{options.seed}/operator"),
            certificates.operator,
        )
        self._subscribers = ChaosSubscribers(
            cluster.addresses, accounts, self._market, 60 * options.minutes, certificates.trader("feeds", accounts)
        )
        self._funder = Funder(
            cluster.addresses, accounts, self._may_bust, Random(f"{options.seed}/funder"), certificates.funder()
        )
        self._futures = FuturesTraders(cluster.addresses, Random(f"{options.seed}/futures"), certificates)
        self._issuer = Issuer(cluster.addresses, Random(f"{options.seed}/issuer"), certificates.operator)
        self._routes = Routes(cluster, accounts, self._market, directory, certificates)
        self._bots = BotFleet(cluster.addresses, directory, options.seed, certificates)
        if options.with_programs:
            self._bots.add_gateways(network.gateways)
        self._faults = FaultInjector(
            cluster,
            network,
            self._traders,
            self._subscribers,
            self._routes,
            self._bots.gateways,
            self._progress,
            self._say,
        )
        self._gauges = Gauges(cluster.places)
        self._monitor = Monitor([host.ip for host in network.hosts], [each.host.ip for each in self._bots.gateways])
        self._has_failed = False
        self._early_checks = EarlyChecks(self._history, self._market, self._subscribers, self._faults.problems)

    def _trader(self, number: int, tls: str) -> Trader:
        chance = Random(f"{self._options.seed}/trader-{number}")
        rate = self._options.rate / self._options.clients
        return Trader(
            number,
            self._cluster.addresses,
            self._market,
            self._history,
            self._progress,
            chance,
            rate,
            self._grants,
            tls,
            self._certificates.trader(f"reader{number}", [number]),
        )

    def _may_bust(self) -> list[int]:
        """Recent trades in which no limit can depend on the positions that a bust changes: the model has no busts."""
        limited = {
            symbol
            for symbol in self._market.listed[-3 * _INSTRUMENTS_AT_ONCE :]
            for record in self._history.by_symbol.get(symbol, ())
            if isinstance(call := record.operation.call, Setting) and call.name is Limit.MAX_POSITION
        }
        # The operator sets limits only in instruments that are traded.
        retired = {*self._market.listed[-3 * _INSTRUMENTS_AT_ONCE :]} - {*self._market.symbols} - limited
        return [fill.trade_id for fill in self._subscribers.settled() if fill.symbol in retired]

    async def run(self) -> ChaosReport:
        clients: list[asyncio.Task[None]] = []
        try:
            if self._options.with_programs:
                self._routes.start(self._options.postgres, self._options.kafka)
            if web_gateway := self._routes.programs.get(FaultKind.WEB_GATEWAY):
                self._bots.add_resenders(web_gateway, self._market.listed)
            await self._certificates.grant_all(self._cluster.addresses, _START_S)
            await self._bots.start()
            clients.append(asyncio.create_task(self._routes.follow()))
            await self._cluster.until("the FIX clients are logged on", self._routes.are_logged_on, _START_S)
            return await self._run()
        finally:
            await _cancel(*clients)
            self._routes.stop()
            self._bots.stop()

    async def _run(self) -> ChaosReport:
        end: _EndState | None = None
        following = asyncio.create_task(self._subscribers.run())
        try:
            end = await self._until_the_end()
        except* (MatchEngineError, grpc.aio.AioRpcError) as failed:
            self._faults.problems += [f"the final state could not be read: {error}" for error in failed.exceptions]
        finally:
            if self._options.history is not None:  # failed runs need the history most
                self._history.write(self._options.history)
            if end is None:
                await _cancel(following)
        self._say("checking the history")
        findings = await self._judge(None if end is None else following)
        await _cancel(following)
        records = list(self._history.records())
        executions = await self._compare_routes(records, end, findings.values())
        money = await self._compare_balances(are_feeds_right=executions.equal.get("feed", False))
        await self._cluster.stop()
        others = self._other_markets()
        sums = balance(records, end.open_orders, end.next_order_id, end.next_trade_id, others) if end else None
        options = self._options
        return ChaosReport(
            options.seed,
            options.minutes,
            options.nodes,
            options.clients,
            tuple(backend.name for backend in options.backends),
            self._network.shaper,
            self._cluster.places[0].disk.kind,
            self._operations(records),
            {kind.value: count for kind, count in sorted(self._faults.done.items())},
            self._faults.full_disk_stops,
            sums,
            _linearizability(findings),
            FeedCounts(*self._subscribers.counts()),
            GrantCounts(len(self._grants.revocations), len(self._grants.refused)),
            end is not None and end.agree,
            self._progress.longest_gap_s,
            self._progress.longest_gap_at_s,
            end.recovery_s if end else None,
            self._gauges.memory(),
            self._gauges.descriptors(),
            self._gauges.threads(),
            self._gauges.disk(),
            (
                *self._faults.problems,
                *self._subscribers.problems(),
                *self._routes.problems(),
                *self._bots.problems,
                *self._futures.problems,
                *self._issuer.problems,
                *self._grants.problems(records),
                *self._funder.problems,
                *sorted(self._monitor.problems),
                *self._gauges.growth(),
            ),
            executions,
            money,
            options.nonvoters,
            self._bots.counts,
            self._futures.counts,
        )

    def _other_markets(self) -> list[pb.Report]:
        """The reports of the bots, the contracts and the issuer, whose ids are shared with the traders' instruments."""
        return [*self._bots.record, *self._futures.record, *self._issuer.record]

    async def _until_the_end(self) -> _EndState:
        recovery_s = await self._trade()
        self._say("reading every book")
        open_orders = await self._final_reads()
        next_order_id, next_trade_id = await self._probe()
        await self._bots.judge(self._options.recovery_s)
        await self._futures.judge(self._options.recovery_s)
        await self._issuer.judge(self._options.recovery_s)
        standing = await probe_cluster(self._cluster.admin, self._cluster_addresses(), self._options.recovery_s)
        agree = standing.is_settled and not standing.differing_index
        return _EndState(recovery_s, open_orders, next_order_id, next_trade_id, agree)

    # --- trading under faults --------------------------------------------------------------

    async def _trade(self) -> float:
        """Trade under faults; returns the seconds that the cluster took to recover after the last fault."""
        self._progress.begin()
        await self._market.add_assets()
        await self._funder.fund_all()
        await self._futures.list_contracts()
        await self._issuer.add_currency()
        closing = asyncio.Event()
        helpers = [
            asyncio.create_task(self._gauges.run(self._progress.sample)),
            asyncio.create_task(self._monitor.run()),
            asyncio.create_task(self._market.run()),
            asyncio.create_task(self._operator.run()),
            asyncio.create_task(self._grants.run()),
            asyncio.create_task(self._funder.run()),
            asyncio.create_task(self._futures.run()),
            asyncio.create_task(self._routes.poll()),
            asyncio.create_task(self._bots.run()),
            asyncio.create_task(self._report_progress()),
        ]
        watching = asyncio.create_task(self._faults.watch(closing))
        traders = [asyncio.create_task(trader.run(closing)) for trader in self._traders]
        faults = asyncio.create_task(self._inject_faults())
        try:
            await _first_end([*helpers, watching, *traders, faults])
            self._say("faults have ended")
            return await self._recover(closing, [watching, *traders])
        finally:
            await _cancel(*helpers, watching, *traders, faults)

    async def _inject_faults(self) -> None:
        """Begin when every client trades: on a busy machine, that takes longer than a short run."""
        for gateway in self._bots.gateways:
            await self._cluster.until(f"{gateway.process.id} serves its bot", gateway.is_serving, _START_S)
        await self._cluster.until("every client has an answer", self._all_have_answers, _START_S)
        await self._cluster.until("Kafka has an execution", self._routes.has_published, _START_S)
        self._say("every client has an answer; faults begin")
        quiet = asyncio.Event()
        due_s = time.monotonic() + 60 * self._options.minutes

        def is_wanted(kind: FaultKind) -> bool:
            # On a saturated machine, repeated faults would keep the missing ones from ever finishing.
            return time.monotonic() < due_s or self._lacks(kind)

        seed = self._options.seed
        lanes = [asyncio.create_task(self._faults.run(lane, seed, quiet, is_wanted)) for lane in self._options.lanes]
        end = asyncio.create_task(self._until_over(due_s))
        issuing = asyncio.create_task(self._issuer.run())
        try:
            await _first_end([end, issuing, *lanes])
            quiet.set()
            await asyncio.gather(*lanes)
        finally:
            await _cancel(end, issuing, *lanes)

    async def _all_have_answers(self) -> bool:
        return len(self._progress.answered_s) == len(self._traders)

    async def _until_over(self, due_s: float) -> None:
        """Return when the run is long enough, or when a check has failed."""
        while not self._is_long_enough(time.monotonic() - due_s):
            await asyncio.sleep(_POLL_S)
            if await self._early_checks.have_failed():
                self._has_failed = True
                self._say("a check has failed")
                return

    def _is_long_enough(self, over_s: float) -> bool:
        return over_s >= _LONGEST_S or (over_s >= 0 and self._has_least())

    def _lacks(self, kind: FaultKind) -> bool:
        """Whether a fault of this kind would be the first, or would add to the least that the run must contain."""
        done = self._faults.done
        needs_restart = kind is FaultKind.WEB_GATEWAY and self._lacks_resends() and self._bots.needs_gateway_restart
        return kind not in done or done.total() < self._options.least.faults or needs_restart

    def _lacks_resends(self) -> bool:
        return self._options.least.has_resent_in_first_batches and not self._bots.has_resent_in_first_batches

    def _has_least(self) -> bool:
        least = self._options.least
        lacks_liquidation = least.has_liquidation and not self._futures.has_liquidated
        return (
            sum(self._faults.done.values()) >= least.faults
            and self._progress.acknowledged >= least.answers
            and self._subscribers.counts()[0] >= least.books
            and len(self._funder.busted) >= least.busts
            and self._funder.repeats >= least.repeated_instructions
            and len(self._grants.revocations) >= least.revocations
            and self._issuer.redemptions >= least.redemptions
            and not lacks_liquidation
            and not self._lacks_resends()
            and least.kinds <= self._faults.done.keys()
        )

    async def _recover(self, closing: asyncio.Event, last: Sequence[asyncio.Task[None]]) -> float:
        """Wait until all nodes are members and orders are acknowledged again, then stop the traders."""
        healed = time.monotonic()
        await self._cluster.settle(self._options.recovery_s)
        acknowledged = self._progress.acknowledged

        async def trades() -> bool:
            return self._progress.acknowledged > acknowledged

        await self._cluster.until("orders are acknowledged again", trades, self._options.recovery_s)
        took_s = time.monotonic() - healed
        closing.set()
        await asyncio.gather(*last)
        return took_s

    async def _report_progress(self) -> None:
        while True:
            await asyncio.sleep(_PROGRESS_EVERY_S)
            faults = sum(self._faults.done.values())
            self._say(f"{self._progress.acknowledged:,} batches acknowledged, {faults} faults")

    def _say(self, text: str) -> None:
        self._on_progress(f"{time.monotonic() - self._started:7.1f} s  {text}")

    def _cluster_addresses(self) -> tuple[str, ...]:
        return tuple(place.address for place in self._cluster.inhabited)

    # --- the end state ---------------------------------------------------------------------

    async def _final_reads(self) -> tuple[OrderLeft, ...]:
        """Read every book and many of the known orders, which become part of the history, and all open orders."""
        symbols = list(self._history.by_symbol)
        queries = [(trader.number, symbol, each) for trader in self._traders for symbol, each in trader.remembered()]
        if self._has_failed:
            queries.clear()  # nodes that disagree may answer each only after a timeout
        Random(f"{self._options.seed}/looks").shuffle(queries)

        async def read(reader: ExchangeReader) -> None:
            while symbols:
                await depth(self._history, reader, symbols.pop())

        async def read_orders(reader: ExchangeReader, number: int) -> None:
            for account, symbol, cl_ord_id in queries[:_MAX_QUERIES]:
                if account == number:
                    await query_order(self._history, reader, symbol, cl_ord_id)

        async with contextlib.AsyncExitStack() as stack:
            readers = [
                await stack.enter_async_context(
                    ExchangeReader(
                        self._cluster_addresses(),
                        account=trader.number,
                        timeout_s=self._options.recovery_s,
                        tls=self._certificates.operator,
                    )
                )
                for trader in self._traders
            ]
            await asyncio.gather(*(read(reader) for reader in readers))
            await asyncio.gather(*(read_orders(reader, reader.account) for reader in readers))
            return tuple([open_order_of(order) for reader in readers for order in await reader.open_orders()])

    async def _probe(self) -> tuple[int, int]:
        """The ids of the next order and the next trade, found with two orders on a separate instrument."""
        addresses, tls = self._cluster_addresses(), self._certificates.operator
        account, timeout_s = self._options.clients + 1, self._options.recovery_s
        async with ExchangeClient(
            addresses, account=account, name="probe", timeout_s=timeout_s, tls=tls, recv_window_s=None
        ) as client:
            await client.add_instrument(_PROBE, TICK_SIZE, LOT_SIZE)
            reports = await client.new_order(_PROBE, SELL, "1", "1.00", cl_ord_id=2**62)
            reports += await client.new_order(_PROBE, BUY, "1", "1.00", cl_ord_id=2**62 + 1)
        orders = [report.order_id for report in reports if report.exec_type == chr(ExecType.NEW)]
        trades = [report.trade_id for report in reports if report.exec_type == chr(ExecType.TRADE)]
        return orders[0], trades[0]

    # --- judging ---------------------------------------------------------------------------

    async def _judge(self, following: asyncio.Task[None] | None) -> dict[str, Finding]:
        """Check every history, and wait a while for subscribers that may be late."""
        findings: dict[str, Finding] = {}
        wrong = list(self._history.by_symbol)
        deadline = time.monotonic() + self._options.catch_up_s
        while wrong:
            for symbol in wrong:
                records = self._history.by_symbol[symbol]
                view = None if following is None else self._subscribers.view(symbol)
                findings[symbol] = await asyncio.to_thread(judge, [record.operation for record in records], view)
            wrong = [symbol for symbol in wrong if findings[symbol].has_wrong_feed]
            if following is not None and following.done():
                following.result()  # the subscribers have failed
            if time.monotonic() > deadline:
                break
            await asyncio.sleep(_POLL_S)
        self._faults.problems += [f"feeds of {symbol}: {findings[symbol].misfit}" for symbol in wrong]
        return findings

    async def _compare_routes(
        self, records: Sequence[Record], end: _EndState | None, findings: Collection[Finding]
    ) -> ExecutionCounts:
        """Compare the executions on all routes, unless the feeds have been found to be wrong."""
        feeds, answered = self._subscribers.executions(), list(told(records))
        counts = sum(map(len, feeds.values())), len(answered)
        if end is None:
            return ExecutionCounts(*counts, {}, {"all routes": "the cluster has not recovered"})
        others = fills_before(self._other_markets(), end.next_trade_id)
        misfits = [*misfits_of_feeds({**feeds, **others}, answered, end.next_trade_id)]
        self._faults.problems += misfits
        if misfits or any(finding.is_violation for finding in findings):
            return ExecutionCounts(*counts, {"feed": False}, {"other routes": "the feeds do not fit the model"})
        self._say("comparing the executions on all routes")
        routes = self._routes.to_compare()
        misfits = await asyncio.gather(*(misfit_of(route, feeds, self._options.recovery_s) for route in routes))
        self._faults.problems += filter(None, misfits)
        equal = {route.name: not misfit for route, misfit in zip(routes, misfits, strict=True)}
        if any(finding.verdict is Verdict.UNKNOWN for finding in findings):
            return ExecutionCounts(*counts, equal, {"feed": "the model's search is undecided", **self._routes.absent})
        return ExecutionCounts(*counts, {"feed": True, **equal}, self._routes.absent)

    async def _compare_balances(self, *, are_feeds_right: bool) -> MoneyCounts:
        """Cancel all orders, and compare the balances with what the funder and the subscribers were told."""
        funder, fills = self._funder, self._subscribers.settled()
        balances: list[pb.Balance] = []
        audited = Findings()
        if are_feeds_right:
            self._say("comparing the balances, and auditing a journal")
            try:
                await self._cluster.until("the funder has all answers", funder.finish, self._options.recovery_s)
                balances, audited = await self._balances_without_orders(), await self._audit()
            except MatchEngineError as error:
                self._faults.problems.append(f"the money could not be checked: {error}")
            else:
                right = expected_balances(funder.executed(), [f for f in fills if f.trade_id not in funder.busted])
                self._faults.problems += misfits_of_balances(right, balances)
        return MoneyCounts(
            instructions=len(funder.executed()),
            repeats=funder.repeats,
            busts=len(funder.busted),
            fills=len(fills),
            balances=len(balances),
            movements=audited.movements,
            futures_reports=audited.futures_reports,
            redemptions=self._issuer.redemptions,
        )

    async def _balances_without_orders(self) -> list[pb.Balance]:
        addresses, tls, timeout_s = self._cluster_addresses(), self._certificates.operator, self._options.recovery_s
        async with ExchangeClient(
            addresses, name="closing", timeout_s=timeout_s, tls=tls, recv_window_s=None
        ) as client:
            for symbol in self._market.listed:
                await client.set_rules(symbol, phase=pb.PHASE_HALTED, cancel_orders=True)
        async with ExchangeReader(addresses, timeout_s=timeout_s, tls=tls) as reader:
            return [each async for each in reader.all_balances() if each.account < DIRECT_ACCOUNT]

    async def _audit(self) -> Findings:
        """Execute a node's journal again, and check the invariants of money and of futures in its reports."""
        async with contextlib.AsyncExitStack() as stack:
            channels = Channels(self._certificates.operator, UNREAD_BYTES)
            stack.push_async_callback(channels.close)
            audit = Audit(await of_cluster(self._cluster_addresses(), channels))
            await audit.run()
        if audit.findings.has_fault:
            self._faults.problems.append(f"audit: {audit.findings.broken_invariant or audit.findings.difference}")
        return audit.findings

    def _operations(self, records: Sequence[Record]) -> OperationCounts:
        writes = [record for record in records if isinstance(record.operation.call, Submit | Setting)]
        reads = sum(isinstance(record.operation.call, Depth | OrderQuery) for record in records)
        unknown = sum(record.operation.end is None for record in writes)
        lost = sum(trader.lost_sessions for trader in self._traders)
        return OperationCounts(len(writes) + reads, len(writes), reads, unknown, lost)


def _linearizability(findings: dict[str, Finding]) -> Linearizability:
    misfits = {s: each.misfit for s, each in findings.items() if each.verdict is Verdict.NOT_LINEARIZABLE}
    undecided = tuple(symbol for symbol, each in findings.items() if each.verdict is Verdict.UNKNOWN)
    worst = Verdict.NOT_LINEARIZABLE if misfits else Verdict.UNKNOWN if undecided else Verdict.LINEARIZABLE
    return Linearizability(worst, len(findings), sum(each.steps for each in findings.values()), undecided, misfits)


async def _cancel(*tasks: asyncio.Task[None]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _first_end(tasks: Sequence[asyncio.Task[None]]) -> None:
    """Wait until a task ends; raise its error."""
    done, _ = await wait_until_done(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in done:
        task.result()
