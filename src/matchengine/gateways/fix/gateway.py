"""The process between FIX clients and a cluster.

Rules of this file.  The gateway has no state that another one would miss: the numbers of its sessions are in the
exchange's log, and so is what happens to orders.  Everything that a turn of the event loop has to say to a client goes
out together.  A silent session means that nothing has happened: when the feed of reports or a command has had no answer
for _TIMEOUT_S, all clients are logged out, and the gateway does not listen until the cluster answers again.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from matchengine.errors import (
    ForbiddenError,
    MatchEngineError,
    NoLeaderError,
    RefusedError,
    SessionExpiredError,
    UnknownOutcomeError,
    WrongClusterError,
)
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.fix_client import FixClient, lost_exchange
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.logon import logout_for
from matchengine.gateways.fix.session_log import SessionLog
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.measurements import DENIED, REJECTED, GatewayFigures, RequestCounts
from matchengine.gateways.outage import SEARCH_S, Outage
from matchengine.gateways.probes import certificate_ends
from matchengine.replication.auth.contexts import server_contexts
from matchengine.replication.auth.directory import CredentialsError, TlsDirectory
from matchengine.replication.auth.handshakes import Handshakes
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.cluster_check import replacement_of
from matchengine.replication.client.nodes.connecting import LeaderFinder, parse_addresses
from matchengine.replication.client.nodes.refusals import UnauthenticatedError
from matchengine.util.addresses import parse_address
from matchengine.util.bind_errors import bind_failure
from matchengine.venue.client.exchange import GATEWAY_UNREAD_BYTES, ExchangeClient, ExchangeReader
from matchengine.venue.client.feeds import SharedReports
from matchengine.venue.client.gateway_client import GatewayClient

logger = logging.getLogger(__name__)

_TICK_S: Final = 1.0
#: Between the beginnings of two attempts to connect with the cluster.
_PAUSE_S: Final = 1.0
#: When the gateway stops: how long requests may still take, and then how long clients have to answer the Logout and
#: the exchange to store their numbers.
_GOODBYE_S: Final = 3.0
#: How long commands, reads and feeds wait for the cluster; a failover takes less.  A command that was given up can be
#: executed only until its session is claimed again, so the numbers in the log stay right, as after a crash.
_TIMEOUT_S: Final = 10.0
#: Connections beyond one for each session: those that have not logged on yet, or never will.
_MAX_STRANGERS: Final = 100
#: A later attempt may succeed: after an election, a restore, or the renewal of the gateway's certificate.
_PASSING_ERRORS: Final = (
    NoLeaderError,
    SessionExpiredError,
    UnknownOutcomeError,
    WrongClusterError,
    CredentialsError,
    UnauthenticatedError,
)


class GatewayConfig(NamedTuple):
    """Where the gateway listens, its CompID, and the sessions of clients by their CompIDs."""

    address: str
    comp_id: str
    sessions: Mapping[str, SessionSettings]
    #: Of the cluster's nodes.
    nodes: str
    #: A directory with the gateway's certificate, or "".
    tls: str = ""
    #: A directory with the certificate that clients see, who have to show theirs, or "".
    client_tls: str = ""
    #: Reads the clock of a test venue.  SendingTime, heartbeats and schedules stay with the machine's, as clients do.
    market_ns: Callable[[], int] | None = None


class FixGateway:
    """Serves the sessions of ``config`` until :meth:`run` is cancelled."""

    def __init__(self, config: GatewayConfig) -> None:
        self._config = config
        self._make_link: Callable[[], asyncio.Protocol] = lambda: FixLink(self)
        # An unusable certificate is an error at the start.  Later, the gateway waits for its renewal.
        self._tls = TlsDirectory(config.tls) if config.tls else None
        self._client_tls = TlsDirectory(config.client_tls) if config.client_tls else None
        if self._client_tls is not None:
            contexts = server_contexts(self._client_tls)
            self._make_link = Handshakes(contexts, self._make_link, self.free_links)
        self._cluster = ClusterIdentity()
        self._tasks = asyncio.TaskGroup()
        self._exchange: GatewayClient | None = None
        #: They close the sessions and connections of earlier attempts.
        self._closing: set[asyncio.Task[None]] = set()
        self._requests = RequestCounts()
        self._outage = Outage()
        self.is_serving = False
        self.clients: dict[str, FixClient] = {}
        self.links: set[FixLink] = set()
        #: Clients with something to send.
        self._changed: dict[FixClient, None] = {}

    async def run(self) -> None:
        """Serve clients whenever there is a cluster.

        Raises NodeTooOldError if its nodes are too old, RefusedError if they refuse the gateway, and
        WrongClusterError if the addresses lead to several clusters at the start.
        """
        try:
            await self._serve_again_and_again()
        finally:
            await asyncio.gather(*self._closing)

    async def _serve_again_and_again(self) -> None:
        task = asyncio.current_task()
        assert task is not None
        clock = asyncio.get_running_loop().time
        while True:
            next_attempt_s = clock() + _PAUSE_S
            try:
                await self._connect_and_serve()
            except _PASSING_ERRORS as error:
                if task.cancelling():
                    raise asyncio.CancelledError from error  # a task group raises its error instead
                self._outage.note(await self._reason_for(error))
                if isinstance(error, WrongClusterError):
                    await self._look_for_successor(error)
            await asyncio.sleep(max(0, next_attempt_s - clock()))

    async def why_not_ready(self) -> str:
        """Empty if the gateway takes clients, and an order can pass; may raise the error that the order would."""
        if self._tls is not None and (expired := self._tls.expired()):
            return str(expired)
        if self._exchange is None or not self.is_serving:
            return self._outage.reason or "the gateway takes no clients"
        try:
            await self._exchange.probe()
        except CredentialsError as error:
            return str(error)
        return ""

    def read_figures(self) -> GatewayFigures:
        """Return what the metrics show."""
        clients = self.clients.values()
        now = time.monotonic_ns()
        oldest = min((each.waiting[0].received_monotonic for each in clients if each.waiting), default=now)
        return GatewayFigures(
            self._requests,
            sessions=sum(each.is_logged_on for each in clients),
            pending_requests=sum(len(each.waiting) for each in clients),
            certificate_ends=certificate_ends("tls", self._tls) | certificate_ends("client-tls", self._client_tls),
            oldest_pending_s=(now - oldest) / 1e9,
        )

    async def _reason_for(self, error: Exception) -> str:
        """Why the gateway has lost the cluster.  A command without a response does not tell, so the nodes are asked."""
        if not isinstance(error, UnknownOutcomeError):
            return str(error)
        try:
            channels = Channels(self._config.tls, cluster=self._cluster)
            try:
                await LeaderFinder(parse_addresses(self._config.nodes), channels).find(SEARCH_S)
            finally:
                await channels.close()
        except (MatchEngineError, CredentialsError) as cause:
            return str(cause)
        return str(error)

    async def _look_for_successor(self, error: WrongClusterError) -> None:
        """Go on with the cluster that has replaced this gateway's, as a restored one does, if there is one."""
        if not self._cluster.id:
            raise error
        channels = Channels(self._config.tls, cluster=self._cluster)
        try:
            successor = await replacement_of(parse_addresses(self._config.nodes), channels)
        finally:
            await channels.close()
        if successor:
            logger.warning("cluster %(new)s has replaced %(old)s", {"new": successor, "old": self._cluster.id})
            self._cluster = ClusterIdentity(successor)

    async def _connect_and_serve(self) -> None:
        """Begin with nothing but what is in the log, as a new process does."""
        config = self._config
        self._tasks = asyncio.TaskGroup()
        with self._closed_in_background() as stack:
            options: dict[str, Any] = {
                "name": "fix",
                "timeout_s": _TIMEOUT_S,
                "tls": config.tls,
                "cluster": self._cluster,
            }
            exchange = self._exchange = GatewayClient(config.nodes, brief=True, with_contracts=False, **options)
            await stack.enter_async_context(exchange)
            log = SessionLog(
                await stack.enter_async_context(ExchangeClient(config.nodes, recv_window_s=None, **options))
            )
            # Its one stream has the reports of all clients, which are too many for a small window.
            shared = await stack.enter_async_context(self._reader(1, None))
            all_reports = shared.shared_reports(lambda: exchange.leader)
            # The reads of all sessions share connections, messages, and what is known about the nodes.
            accounts_reader = await stack.enter_async_context(self._reader(1, None))
            for comp_id, settings in config.sessions.items():
                # A client may follow more streams than its share of one connection.  This connects at its first use.
                market_reader = await stack.enter_async_context(self._reader(settings.account, GATEWAY_UNREAD_BYTES))
                self.clients[comp_id] = FixClient(
                    config.comp_id,
                    comp_id,
                    settings,
                    exchange,
                    accounts_reader.for_account(settings.account),
                    market_reader,
                    all_reports,
                    log,
                    self._tasks,
                    self.changed,
                    config.market_ns,
                    self._requests,
                )
            try:
                await self._serve(log, all_reports)
            except BaseExceptionGroup as group:
                # The first error has ended the other tasks.
                error = group.exceptions[0]
                for client in self.clients.values():
                    client.dismiss(lost_exchange(error))
                raise error from None
            finally:
                for link in [link for link in self.links if link.is_open]:
                    link.abort()

    @contextlib.contextmanager
    def _closed_in_background(self) -> Iterator[contextlib.AsyncExitStack]:
        """To close a session may take _TIMEOUT_S, and the next attempt must not miss a new leader for so long."""
        stack = contextlib.AsyncExitStack()
        try:
            yield stack
        finally:
            closing = asyncio.create_task(stack.aclose())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    def _reader(self, account: int, max_unread_bytes: int | None) -> ExchangeReader:
        return ExchangeReader(
            self._config.nodes,
            account=account,
            timeout_s=_TIMEOUT_S,
            tls=self._config.tls,
            max_unread_bytes=max_unread_bytes,
            must_keep_up=True,
            cluster=self._cluster,
        )

    async def _serve(self, log: SessionLog, all_reports: SharedReports) -> None:
        host, port = parse_address(self._config.address)
        async with self._tasks as tasks:
            working = [tasks.create_task(log.run())]
            # This waits for a leader, and shows whether the gateway may keep sessions at all.
            await log.read("probe")
            working += [tasks.create_task(all_reports.run()), tasks.create_task(self._tick())]
            # Not earlier: a client that cannot connect tries its next gateway.
            try:
                server = await asyncio.get_running_loop().create_server(self._make_link, host, port)
            except OSError as error:
                raise RefusedError(bind_failure("--listen", self._config.address)) from error
            where = {"clients": ", ".join(self.clients), "address": self._config.address}
            logger.info("FIX sessions of %(clients)s at %(address)s", where)
            self._outage.end()
            self.is_serving = True
            try:
                await asyncio.get_running_loop().create_future()
            finally:
                self.is_serving = False
                server.close()
                # After an error the tasks are cancelled, and nothing can be stored.
                if not any(task.done() or task.cancelling() for task in working):
                    await self._say_goodbye()

    async def _say_goodbye(self) -> None:
        """Answer the requests that were begun, log out all clients, and store the numbers of their sessions."""
        # Before the Logout, because a client reads nothing after it.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_GOODBYE_S):
                await asyncio.gather(*(client.finish() for client in self.clients.values()))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_GOODBYE_S):
                await asyncio.gather(*(client.log_out("the gateway stops") for client in self.clients.values()))

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(_TICK_S)
            if self._client_tls is not None:
                self._client_tls.expired()  # logs the daily warning, also while no client is connected
            for link in list(self.links):
                link.tick(self._client_tls)
            for client in self.clients.values():
                client.tick(time.time_ns())

    async def settle(self) -> None:
        """See :meth:`FixClient.settle`."""
        for client in [*self.clients.values()]:
            await client.settle()

    # --- the links' side -----------------------------------------------------------------------

    def free_links(self) -> int:
        """How many more connections may be open."""
        return len(self.clients) + _MAX_STRANGERS - len(self.links)

    def log_on(self, link: FixLink, logon: Message) -> None:
        """Claim the session of a client whose Logon has come, and then begin it."""
        client = self.clients[logon.get(Tag.SenderCompID)]
        if self.is_serving:
            client.start(self._log_on(link, client, logon))
        else:
            link.abort()

    async def _log_on(self, link: FixLink, client: FixClient, logon: Message) -> None:
        try:
            # Nodes without certificates know no grants.
            link.begin(client, await client.prepare(logon, link, link.trader if self._config.tls else ""))
        except RefusedError as error:
            self._requests.outcomes[DENIED if isinstance(error, ForbiddenError) else REJECTED] += 1
            link.refuse(f"{client.comp_id}: {error}", logout_for(logon, error, time.time_ns()))
        except Exception:
            link.abort()
            raise

    def changed(self, client: FixClient) -> None:
        """Send what is new for a client at the end of this turn of the event loop."""
        if not self._changed:
            asyncio.get_running_loop().call_soon(self._flush)
        self._changed[client] = None

    def _flush(self) -> None:
        changed, self._changed = self._changed, {}
        for client in changed:
            client.flush()
