"""The routes by which executions leave the cluster, with the programs and clients that run beside it for them."""

import asyncio
import contextlib
import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import grpc

from matchengine.cluster.processes import PROGRAM, ChildProcess
from matchengine.exchange.types import ExecType, Side
from matchengine.gateways.web.server.keys import issue_key
from matchengine.tools.chaos.bot_market import RESENDER_ACCOUNTS
from matchengine.tools.chaos.certificates import Certificates
from matchengine.tools.chaos.executions import NS_IN_MS, FillsByAccount, NoAnswerError, Route, SeenFill
from matchengine.tools.chaos.gateway_clients import (
    HOST,
    FixFollower,
    RestFollower,
    sender_comp_id,
)
from matchengine.tools.chaos.gateway_commands import KEY_FILE, fix_command, web_command
from matchengine.tools.chaos.nodes import ChaosCluster
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.schedule import FaultKind
from matchengine.tools.chaos.traders import ChaosMarket
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub

if TYPE_CHECKING:
    from matchengine.tools.chaos.broker import KafkaFollower
    from matchengine.tools.chaos.database import Database

_QUERY_S: Final = 10.0
#: Few, so that a short run has several pages.
_PAGE_ROWS: Final = 50
_POLL_S: Final = 1.0
_COLUMNS: Final = ["account", "trade_id", "order_id", "symbol", "side", "last_px", "last_qty", "time"]


class Routes:
    """Gateways, archive, exporters and their targets, with files in ``directory``.

    ``programs`` are by the fault that kills them.  ``absent`` has the reason for each route that cannot run here.
    """

    def __init__(
        self,
        cluster: ChaosCluster,
        accounts: Sequence[int],
        market: ChaosMarket,
        directory: Path,
        certificates: Certificates,
    ) -> None:
        self.programs: dict[FaultKind, ChildProcess] = {}
        self.absent: dict[str, str] = {}
        self._cluster = cluster
        self._accounts = accounts
        self._market = market
        self._directory = directory
        self._certificates = certificates
        self._routes: list[Route] = []
        self._fix: dict[int, FixFollower] = {}
        self._rest: dict[int, RestFollower] = {}
        self._database: Database | None = None
        self._kafka: KafkaFollower | None = None
        #: How many executions it had at the last fault of each kind.
        self._published = {FaultKind.KAFKA_EXPORTER: 0, FaultKind.BROKER: 0}

    def start(self, postgres_url: str, kafka_libraries: Path | None) -> None:
        """Start the programs; without a URL, a server of the run's own.  Raises ClusterError."""
        self._start_fix()
        if self._has("REST", "web", "aiohttp"):
            self._start_web()
        if self._has("Parquet", "data", "pyarrow"):
            self._start_exporter(
                FaultKind.ARCHIVE, "archive", "--dir", str(self._directory / "archive"), "--every", "1"
            )
            self._routes.append(Route("Parquet", partial(asyncio.to_thread, self._by_parquet), may_be_late=True))
        if self._has("PostgreSQL", "postgres", "psycopg"):
            self._start_postgres(postgres_url)
        if kafka_libraries is None:
            self.absent["Kafka"] = "--kafka is not given"
        else:
            self._start_kafka(kafka_libraries)

    def stop(self) -> None:
        """Kill the programs, and remove what they have written into a database."""
        if self._kafka is not None:
            self._kafka.close()
        for program in self.programs.values():
            program.kill()
        if self._database is not None:
            self._database.drop()

    async def is_ready_for(self, fault: FaultKind) -> bool:
        """Whether this fault may kill its program now.

        A broker may take longer to start than its next fault to come, and then no fault would meet a transaction.  So
        the fault waits until more has been published.
        """
        if self._kafka is None or fault not in self._published:
            return True
        before = self._published[fault]
        self._published[fault] = len(self._kafka.executions())
        return self._published[fault] > before

    async def follow(self) -> None:
        """Run the clients of the gateways, until cancelled."""
        await asyncio.gather(*(client.connection.run() for client in self._fix.values()))

    async def poll(self) -> None:
        """Ask by REST for the instruments that are traded, until cancelled."""
        while True:
            await pace(_POLL_S)
            for client in self._rest.values():
                with contextlib.suppress(NoAnswerError):
                    await client.catch_up(self._market.symbols[:1])

    async def are_logged_on(self) -> bool:
        """Whether all FIX sessions exist; a new one gets no earlier reports."""
        return all(client.connection.is_logged_on for client in self._fix.values())

    async def has_published(self) -> bool:
        """Whether the slowest program to start, Kafka's broker, works, if the run has one."""
        return self._kafka is None or bool(self._kafka.executions())

    def to_compare(self) -> list[Route]:
        """All routes but the feeds."""
        nodes = [(f"query at {place.node_id}", place.address) for place in self._cluster.inhabited]
        return [*(Route(name, partial(self._by_query, address)) for name, address in nodes), *self._routes]

    def problems(self) -> Iterator[str]:
        """The first thing that was wrong for each client of a gateway."""
        clients: Iterable[FixFollower | RestFollower] = (*self._fix.values(), *self._rest.values())
        return (client.problems[0] for client in clients if client.problems)

    # --- starting --------------------------------------------------------------------------

    def _has(self, route: str, extra: str, *packages: str) -> bool:
        if not all(map(find_spec, packages)):
            self.absent[route] = f"the extra {extra} is not installed"
        return route not in self.absent

    def _start(self, fault: FaultKind, name: str, words: Sequence[str]) -> None:
        command = [*PROGRAM, *words, "--addresses", ",".join(self._cluster.addresses)]
        self.programs[fault] = ChildProcess(name, command, self._directory / f"{name}.log")
        self.programs[fault].start()

    def _start_exporter(self, fault: FaultKind, command: str, *options: str) -> None:
        words = command.split()
        self._start(fault, command, [*words, *options, "--tls", self._certificates.admin(words[-1])])

    def _start_fix(self) -> None:
        for account in self._accounts:
            self._fix[account] = FixFollower(account, self._certificates.trader(sender_comp_id(account), [account]))
        sessions = [f"--session={client.name}={account}" for account, client in self._fix.items()]
        self._start(FaultKind.FIX_GATEWAY, "fix", [*fix_command("fix", HOST, self._certificates), *sessions])
        self._routes.append(Route("FIX session", self._by_fix_session, may_be_late=True))
        self._routes.append(Route("FIX trade capture", self._by_trade_capture))

    def _start_web(self) -> None:
        keys = self._directory / KEY_FILE
        self._rest = {account: RestFollower(issue_key(keys, account)) for account in self._accounts}
        accounts = (*self._accounts, *RESENDER_ACCOUNTS)
        command = web_command("web", HOST, self._certificates, accounts, self._directory)
        self._start(FaultKind.WEB_GATEWAY, "web", command)
        self._routes.append(Route("REST", self._by_rest))

    def _start_postgres(self, url: str) -> None:
        from matchengine.tools.chaos.database import Database, OwnServer, find_server  # noqa: PLC0415 - optional

        if url:
            Database(url).check()
        elif programs := find_server():
            self.programs[FaultKind.DATABASE] = OwnServer(programs, self._directory / "postgres.log")
            self.programs[FaultKind.DATABASE].start()
        else:
            self.absent["PostgreSQL"] = "its server is not installed, and --postgres names none"
            return
        database = self._database = Database(url or OwnServer.url)
        self._start_exporter(FaultKind.POSTGRES_EXPORTER, "export postgres", database.url, "--schema", database.schema)
        read = partial(asyncio.to_thread, lambda: _by_account(database.executions()))
        self._routes.append(Route("PostgreSQL", read, may_be_late=True))

    def _start_kafka(self, libraries: Path) -> None:
        from matchengine.tools.chaos.broker import KafkaFollower, OwnBroker  # noqa: PLC0415 - optional

        broker = self.programs[FaultKind.BROKER] = OwnBroker(libraries, self._directory / "kafka")
        broker.start()
        # The environment may name the properties of a real export.
        self._start_exporter(FaultKind.KAFKA_EXPORTER, "export kafka", broker.address, "--properties", os.devnull)
        follower = self._kafka = KafkaFollower(broker.address)
        read = partial(asyncio.to_thread, lambda: _by_account(follower.executions()))
        self._routes.append(Route("Kafka", read, may_be_late=True))

    # --- reading ---------------------------------------------------------------------------

    async def _by_query(self, address: str) -> FillsByAccount:
        """Without the client, which would ask another node for what this one lacks."""
        stub = JournalStub(self._cluster.channels.get(address))
        found: dict[int, list[SeenFill]] = defaultdict(list)
        try:
            for account in self._accounts:
                page = pb.ReportPage(more=True)
                while page.more:
                    paging = pb.Paging(limit=_PAGE_ROWS, after=page.next)
                    query = pb.ReportQuery(account=account, executions=True, paging=paging)
                    page = await stub.Reports(query, timeout=_QUERY_S)
                    if page.complete_since:
                        raise NoAnswerError(f"the node is complete only since {page.complete_since} ns")
                    found[account] += map(SeenFill.of, page.reports)
        except grpc.aio.AioRpcError as error:
            raise NoAnswerError(f"{error.code().name}: {error.details()}") from error
        return found

    async def _by_fix_session(self) -> FillsByAccount:
        return {account: [*client.executions.values()] for account, client in self._fix.items()}

    async def _by_trade_capture(self) -> FillsByAccount:
        return {account: await client.trade_capture() for account, client in self._fix.items()}

    async def _by_rest(self) -> FillsByAccount:
        for client in self._rest.values():
            await client.catch_up(self._market.listed)
        return {account: client.executions for account, client in self._rest.items()}

    def _by_parquet(self) -> FillsByAccount:
        from pyarrow import parquet  # noqa: PLC0415 - optional

        rows: list[tuple[Any, ...]] = []
        for file in sorted((self._directory / "archive" / "all" / "reports").glob("[0-9]*.parquet")):
            with file.open("rb") as opened:  # once, because the archive may replace the file
                fills = parquet.read_table(opened, columns=_COLUMNS, filters=[("exec_type", "=", chr(ExecType.TRADE))])
            *columns, times = fills.columns
            rows += zip(*(column.to_pylist() for column in (*columns, times.cast("int64"))), strict=True)
        return _by_account(rows)


def _by_account(rows: Iterable[tuple[Any, ...]]) -> FillsByAccount:
    """Translate the rows of an export."""
    found = defaultdict(list)
    for account, trade_id, order_id, symbol, side, price, quantity, time_ns in rows:
        ids = int(trade_id), int(order_id)
        found[account].append(SeenFill(*ids, symbol, Side[side.upper()].value, price, quantity, time_ns // NS_IN_MS))
    return found
