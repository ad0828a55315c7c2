"""A test venue, whose one node and gateways are tasks of the running event loop.

Rules of this file.  Nothing of the process changes: no signal, logger or setting of the interpreter.
"""

import asyncio
import math
import socket
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.bot_testing.embedded.advances import Advances
from matchengine.bot_testing.embedded.control_routes import control_operations
from matchengine.bot_testing.embedded.controls import Controls
from matchengine.bot_testing.embedded.faults.foreign_keys import ForeignKeys
from matchengine.bot_testing.embedded.faults.proxy import proxying
from matchengine.bot_testing.embedded.faults.races import fill_target
from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.bot_testing.embedded.request_log import LoggingInterference, Refusal, SentRequest
from matchengine.bot_testing.embedded.views import Views
from matchengine.cluster.local import STEP_S, ClusterEngine
from matchengine.errors import ClusterError
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import DEFAULT_COMP_ID
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.gateways.web.server.direct_requests import DirectRequests
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.limits import WebLimits
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import certificate_in, listen, serving
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.settings import FAST
from matchengine.replication.server.sessions import sessions_of
from matchengine.up.declared import DeclaredVenue
from matchengine.up.directory import VenueAddresses, locked, settle_addresses
from matchengine.up.flows.clock import ExchangeTimer, StoredTime, VenueClock, stored_time_ns
from matchengine.up.flows.events import OnEvent
from matchengine.up.flows.node_access import NodeAccess, ReadFloor, is_idle
from matchengine.up.flows.past import exchange_node
from matchengine.up.venue_file.model import CandleFlow, SimulatedFlow, VenueFile
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import ranked_accounts
from matchengine.venue.server.instrument_status import InstrumentStatuses, wire_instrument
from matchengine.venue.server.market_data import find_instrument
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of, time_batches

#: The only voter has no leader to wait for before it stands for election, and no majority to lose.
_ALONE: Final = replace(FAST, heartbeat_interval_ms=10, heartbeat_timeout_ms=20, leader_lease_timeout_ms=20)
_ANY_PORT: Final = "127.0.0.1:0"
_POLL_S: Final = 0.005
_HOUR_NS: Final = 3600 * 10**9
_DAY_NS: Final = 24 * _HOUR_NS
_MAX_TEST_NS: Final = _HOUR_NS


def embed_venue(file: VenueFile, directory: Path, on_event: OnEvent) -> AbstractAsyncContextManager[EmbeddedVenue]:
    """:func:`open_test_venue` for any file, in ``directory``, on free ports of loopback and without TLS.

    Unless the file says otherwise, the clock stands at a midnight, so that the same candles end in every run.
    """
    up = replace(
        file.up,
        nodes=1,
        engine=ClusterEngine.MATCHENGINE,
        port=0,
        web=_ANY_PORT,
        fix=_ANY_PORT,
        https=None,
        directory=directory,
        insecure=False,
        test=True,
        clock_speed=file.up.clock_speed or 0,
    )
    return open_test_venue(replace(file, up=up), on_event)


@asynccontextmanager
async def open_test_venue(file: VenueFile, on_event: OnEvent) -> AsyncIterator[EmbeddedVenue]:
    """Run a test venue while the block runs.

    Raises what :func:`running.open_venue` raises, and at the end of the block what has failed meanwhile.
    """
    async with locked(file, on_event), AsyncExitStack() as stack:
        venue = EmbeddedVenue(file, settle_addresses(file, on_event), on_event)
        await venue.start(stack)
        yield venue
        venue.check_tasks()


def _clock_of(file: VenueFile) -> VenueClock:
    speed = 1 if file.up.clock_speed is None else file.up.clock_speed
    start_ns = time.time_ns() if speed else _standing_start_ns(file)
    return VenueClock(file.up.clock_start or start_ns, speed)


def _standing_start_ns(file: VenueFile) -> int:
    """A midnight so late that the market and its past stay ahead of the machine for as long as a test may take.

    So what a bot asks for since a time of its own clock is found, and is the same at every time of day.
    """
    flows = [each.flow for each in file.instruments]
    past_s = max((flow.past_s for flow in flows if isinstance(flow, SimulatedFlow | CandleFlow)), default=0)
    past_days = math.ceil(past_s * 10**9 / _DAY_NS)
    test_end_day = (time.time_ns() + _MAX_TEST_NS) // _DAY_NS
    return (test_end_day + 1 + past_days) * _DAY_NS


class EmbeddedVenue(DeclaredVenue):
    """A running test venue with its node, gateways, clock and controls; see :func:`open_test_venue`."""

    gateway: WebGateway
    _flush_proxy: Callable[[], Awaitable[None]]

    def __init__(self, file: VenueFile, addresses: VenueAddresses, on_event: OnEvent) -> None:
        super().__init__(file, addresses, on_event)
        (self.address,) = addresses.nodes
        # Without a limit of memory, because most of the process's is not the node's.
        config = NodeConfig("node1", self.address, self.directory / "node1", bootstrap=True, timing=_ALONE, memory=0)
        self.clock = _clock_of(file)
        read_floor = ReadFloor()
        self.node = exchange_node(config, file.up, clock=self.clock.now_ns, read_floor=read_floor)
        self.fix_gateway: FixGateway | None = None
        self._interference = LoggingInterference(self._fill_target)
        self.foreign_keys = ForeignKeys()
        self._access = NodeAccess(self.node, read_floor, self._is_watched)
        self.controls = Controls(
            self.address,
            self._access,
            self.clock,
            self._flows,
            self._index_of,
            self._interference,
            self.settle,
            self.advance_to,
        )
        self._instruments: list[pb.Instrument] = []
        self._listed_entries: int | None = None
        self.views = Views(self.address, file)
        self._stored_time = StoredTime(self.directory, self.clock)
        self.advances = Advances(self.clock, self._catch_up, self._end_advance)

    # --- what bots have done ---------------------------------------------------------------

    def requests(self) -> list[SentRequest]:
        """The last requests to Binance's API.  Any thread may call this, also after the venue has stopped."""
        return [*self._interference.requests.copy()]

    def tell_requests(self, on_request: Callable[[SentRequest], None]) -> None:
        """Call a function with each request to Binance's API from now on, when it has ended."""
        self._interference.on_request = on_request

    def before_serving(
        self,
        on_arrival: Callable[[BotRequest], Awaitable[None]],
        on_streams: Callable[[Sequence[str]], Awaitable[None]],
    ) -> None:
        """Await these before the gateway gets a request to Binance's API, or learns of a subscription."""
        self._interference.on_arrival = on_arrival
        self._interference.on_streams = on_streams

    def refusals(self) -> list[Refusal]:
        """The errors of Binance's API since the start, the most frequent first.  Any thread may call this."""
        return sorted(self._interference.refusals.copy().values(), key=lambda each: -each.count)

    def asked_streams(self) -> set[str]:
        """The streams to which bots have subscribed, whether or not they exist.  Any thread may call this."""
        return self._interference.asked_streams.copy()

    @property
    def has_traded(self) -> bool:
        """Whether a bot's request for an order has succeeded."""
        return self._interference.has_traded

    async def streams(self) -> set[str]:
        """The streams that have subscribers; the user data stream of an account is ``NAME@userData``."""
        gateway = self.gateway
        names = {each.number: each.name for each in self.file.accounts}
        of_accounts = {f"{names.get(account, account)}@userData" for account in gateway.followed_accounts()}
        return gateway.market_streams() | of_accounts

    def _is_watched(self, symbol: str) -> bool:
        """Whether a subscriber has to be sent each turn of a market before the clock moves on."""
        if self.gateway.is_watched(symbol):
            return True
        exchange = recorded_exchange_of(self.node)
        assert exchange is not None
        gateway_subscriptions = 1 if self.gateway.is_following_book(symbol) else 0
        return exchange.book_followers[symbol] > gateway_subscriptions

    # --- for the controls ------------------------------------------------------------------

    async def advance_to(self, time_ns: int) -> None:
        """Let everything happen that is due up to a time, and :meth:`settle`."""
        await self.advances.run(time_ns)

    async def _end_advance(self) -> None:
        self._stored_time.store_after_advance()
        # The flows' session saves the two entries that open and close another one.
        async with self.clock.held():
            for batch in time_batches(self.node):
                await self._access.execute(batch)
        await self.settle()

    async def settle(self) -> None:
        """Return when all that the exchange has done is in every response, and is sent on every stream."""
        self.check_tasks()
        await self.node.read_index()
        await self.gateway.settle(self._listed(), engine_of(self.node).account_sequence)
        if self.fix_gateway:
            await self.fix_gateway.settle()
        await self._flush_proxy()

    def _listed(self) -> list[pb.Instrument]:
        """The instruments that are not redeemed; the same list for as long as nothing but prices has changed."""
        entries = self._access.other_entries() if is_idle(self.node) else None
        if entries is None or entries != self._listed_entries:
            engine = engine_of(self.node)
            self._instruments = [wire_instrument(engine, each) for each in engine.unredeemed_instruments()]
            self._listed_entries = entries
        return self._instruments

    async def _fill_target(self, request: BotRequest, api_key: str, *, is_partial: bool) -> bool:
        """A race acts as a control does: while the clock stands, and until its effects are visible."""
        async with self.clock.held():
            has_filled = await fill_target(self, self._access, request, api_key, is_partial=is_partial)
        await self.settle()
        return has_filled

    async def _status_of(self, symbol: str) -> pb.InstrumentStatusResponse:
        """The present status of a market, from the node itself."""
        status, _ = await InstrumentStatuses(self.node).now(find_instrument(engine_of(self.node), symbol))
        return status

    async def _catch_up(self) -> None:
        """Send the events that have happened, before the clock moves on and they would get a later time."""
        await self.gateway.catch_up()
        if self.fix_gateway:
            await self.fix_gateway.settle()

    # --- start -----------------------------------------------------------------------------

    async def start(self, stack: AsyncExitStack) -> None:
        """Return when everything answers, and the books are filled.  ``stack`` stops the gateways, then the node."""
        node = self.node
        clock = self.clock
        https = self.file.up.https
        certificate = certificate_in(str(https)) if https else None
        await clock.advance_to(stored_time_ns(self.directory))
        for candles in self.candle_flows():
            candles.may_serve_past = self.file.is_for_backtest
            candles.has_deep_book = self.file.is_for_backtest
        await self._trade_the_past(node.config, clock.now_ns)
        stack.push_async_callback(node.stop, has_clients=False)
        await node.start()
        stack.callback(self._stored_time.store)
        stack.push_async_callback(self._end_tasks)
        self._tasks.append(asyncio.create_task(node.wait_stopped()))
        await self._until("the node leads", lambda: node.is_leader)
        await node.barrier()
        await clock.advance_to(sessions_of(node).time)
        clock.add(ExchangeTimer(node))
        await self._open_market([self.address])
        stack.push_async_callback(self._access.close)
        for flow in self._flows.values():
            flow.follow(self._access, clock, is_live=self.file.has_live_flows)
            clock.add(flow)
        await self._serve_web(stack, self._web_settings(), certificate)
        if self.fix:
            await self._serve_fix(self.fix)
        await self._start_clock(stack)

    def _web_settings(self) -> Settings:
        up = self.file.up
        ranked = ranked_accounts("ranking", up.ranking) if up.ranking else []
        return Settings(
            [self.address],
            KeyFile(up.keys),
            limits=WebLimits(up.max_client_weight, max_client_connections=up.max_client_connections),
            ranking=ranked,
            ranking_asset=up.ranking_asset,
            strict=up.strict,
            mark_directory=self.directory,
            distant_pasts={flow.symbol: past for flow in self.candle_flows() if (past := flow.served_past())},
            clock=MovableClock(self.clock.now_ns, self.clock.speed),
            local_status=self._status_of,
        )

    async def _serve_web(self, stack: AsyncExitStack, settings: Settings, certificate: ssl.SSLContext | None) -> None:
        """The drill's proxy has the venue's address, so that a fault meets the connections that a bot has already."""
        outer = stack.enter_context(listen(self.web))
        inner = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        host, port = inner.getsockname()
        direct = DirectRequests()
        proxy = proxying(
            outer,
            f"{host}:{port}",
            self._interference,
            certificate,
            stop_timeout_s=0,
            direct=direct,
            foreign_keys=self.foreign_keys,
            has_timeouts=not self.file.is_for_backtest,
        )
        self._flush_proxy = await stack.enter_async_context(proxy)
        controls = control_operations(self.controls, self.views, self.advances)
        self.gateway = await stack.enter_async_context(serving(settings, inner, controls=controls, direct=direct))
        self.gateway.server.on_withheld = self._interference.note_withheld

    async def _serve_fix(self, address: str) -> None:
        config = GatewayConfig(address, DEFAULT_COMP_ID, self.file.sessions, self.address, market_ns=self.clock.now_ns)
        gateway = FixGateway(config)
        self.fix_gateway = gateway
        self._tasks.append(asyncio.create_task(gateway.run()))
        await self._until("the FIX gateway listens", lambda: gateway.is_serving)

    async def _start_clock(self, stack: AsyncExitStack) -> None:
        """Do what is due at the start, and let the clock run if it has a speed."""
        clock = self.clock
        clock.on_moved = self.gateway.tell_ended_candles
        clock.on_acted = self._catch_up
        clock.add(self._stored_time)
        # The clock has stood while the venue started.
        starts_at_real_time = clock.speed and not self.file.up.clock_start
        await clock.advance_to(time.time_ns() if starts_at_real_time else 0)
        if clock.speed:
            running = asyncio.create_task(clock.run())
            self._tasks.append(running)
            # Before the gateway stops, which the clock would wait for.
            stack.callback(running.cancel)
            await asyncio.sleep(0)  # so that the clock runs when the venue is open

    async def _until(self, what: str, has_happened: Callable[[], bool]) -> None:
        try:
            async with asyncio.timeout(STEP_S):
                while not has_happened():
                    self.check_tasks()
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            raise ClusterError(f"timed out after {STEP_S:g} s waiting until {what}") from None
