"""What a venue does wherever its nodes and gateways run: it applies its file, and lets its orders flow."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from urllib.parse import quote

from matchengine.cluster.processes import ChildProcess
from matchengine.errors import RefusedError
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.replication.config import NodeConfig
from matchengine.up.directory import VenueAddresses
from matchengine.up.flows.candle_file import read_candles
from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.up.flows.contract_flow import FollowedContract
from matchengine.up.flows.contract_index import ContractIndex, Pin
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.file_dates import share_calendars
from matchengine.up.flows.flows import InstrumentFlow, RecordedOrders, SimulatedTraders
from matchengine.up.flows.market_access import ClusterAccess, MarketAccess
from matchengine.up.flows.past import found_in_the_past
from matchengine.up.flows.price_mover import PriceMover
from matchengine.up.flows.recording import read_recorded_flow
from matchengine.up.key_tables import write_key_tables
from matchengine.up.network import prepare_certificate
from matchengine.up.secret_files import protect_secrets
from matchengine.up.venue_file.changes import apply
from matchengine.up.venue_file.contest import contest_warnings
from matchengine.up.venue_file.key_changes import keys_of
from matchengine.up.venue_file.model import CandleFlow, RecordedFlow, SimulatedFlow, VenueFile
from matchengine.up.venue_file.plan import plan
from matchengine.up.venue_file.retired import without
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.futures import unpinned_mark_note


class DeclaredVenue:
    """The venue of a file.  ``nodes``, ``web`` and ``fix`` are host:port; without FIX sessions, ``fix`` is ""."""

    def __init__(self, file: VenueFile, addresses: VenueAddresses, on_event: OnEvent) -> None:
        prepare_certificate(file.up)
        self._has_private_files = protect_secrets(file.up)
        if not self._has_private_files:
            text = (
                f"{file.up.directory}: other users of this machine may read the API secrets there, because chmod 600 "
                "has no effect; for keys that matter, choose a directory on a file system that keeps modes"
            )
            on_event(VenueEvent("warning", text))
        self.file = file
        self.directory = file.up.directory
        self.nodes, self.web, self.fix = addresses.nodes, addresses.web, addresses.fix
        #: Those of the file, by the names of their accounts and operators.
        self.keys: dict[str, ApiKey] = {}
        #: The processes of the nodes, and then those of the gateways; a test venue has none.
        self.children: list[ChildProcess] = []
        #: The first instrument that was in continuous trading at the start, or else the first of the file, or "".
        self.first_symbol = ""
        self._on_event = on_event
        self._flows = {flow.symbol: flow for flow in self._new_flows()}
        share_calendars([flow.dates for flow in self.candle_flows()], on_event, may_mix_dates=file.up.mixed_dates)
        self._indexes: dict[str, ContractIndex] = {}
        #: Each runs until it is cancelled, or the venue fails.
        self._tasks: list[asyncio.Task[None]] = []

    def jump(self, symbol: str, factor: float) -> bool:
        """Let a simulated price jump to ``factor`` times itself at the next turn; False if it is not simulated."""
        flow = self._flows.get(symbol)
        if isinstance(flow, SimulatedTraders):
            flow.jump(factor)
        return isinstance(flow, SimulatedTraders)

    async def spike(self, access: MarketAccess, order: pb.OrderResponse, *, is_partial: bool) -> None:
        """:meth:`PriceMover.spike`, after which the instrument's flow continues."""
        flow = self._flows.get(order.symbol)
        if isinstance(flow, RecordedOrders):
            raise RefusedError(f"{order.symbol} plays a recording, whose orders have their own prices")
        try:
            await PriceMover(access, order.symbol).spike(order, is_partial=is_partial)
        finally:
            # A batch with a rejected order has replaced the book too.
            if isinstance(flow, SimulatedTraders):
                flow.renew_orders()

    def candle_flows(self) -> list[FollowedCandles]:
        """The flows that follow files of candles."""
        return [flow for flow in self._flows.values() if isinstance(flow, FollowedCandles)]

    async def wait(self) -> None:
        """Wait until the venue fails, and raise the cause."""
        failed, _ = await wait_until_done(self._tasks, return_when=asyncio.FIRST_COMPLETED)
        failed.pop().result()

    def check_tasks(self) -> None:
        """Raise the cause if the venue has failed."""
        for task in self._tasks:
            if task.done():
                task.result()

    def _new_flows(self) -> Iterator[InstrumentFlow]:
        for each in self.file.instruments:
            name = quote(each.symbol, safe="")
            if isinstance(each.flow, SimulatedFlow):
                yield SimulatedTraders(each.symbol, each.flow, self.directory / f"{name}.value", self._on_event)
            elif isinstance(each.flow, RecordedFlow):
                recording = read_recorded_flow(each.flow.path, each.flow.format)
                bookmark = self.directory / f"{name}.played"
                yield RecordedOrders(each.symbol, recording, each.flow.speed, bookmark, self._on_event)
            elif isinstance(each.flow, CandleFlow):
                candles = read_candles(each.flow, each, self._on_event)
                bookmark = self.directory / f"{name}.candle"
                if each.contract:
                    yield FollowedContract(each, each.flow, candles, bookmark, self._on_event)
                else:
                    yield FollowedCandles(each.symbol, each.flow, candles, each.lot, bookmark, self._on_event)

    def _index_of(self, symbol: str) -> ContractIndex:
        if symbol not in self._indexes:
            flow = self._flows.get(symbol)
            on_marks = flow.record_marks if isinstance(flow, FollowedContract) else None
            self._indexes[symbol] = ContractIndex(self.directory / f"{quote(symbol, safe='')}.index", on_marks)
        return self._indexes[symbol]

    async def _trade_the_past(self, founder: NodeConfig, now_ns: Callable[[], int]) -> None:
        """Found the cluster in the past, if it is new and a flow has one."""
        if not Path(founder.data_dir).exists():  # noqa: ASYNC240 - nothing else runs yet
            declare = partial(self._apply, [founder.address])
            await found_in_the_past(founder, self._flows.values(), declare, self._on_event, now_ns)

    async def _open_market(self, addresses: Sequence[str]) -> None:
        """Apply the file to the nodes, and hand out its keys."""
        await self._apply(addresses)
        await self._tell_of_marks(addresses)
        for text in contest_warnings(self.file):
            self._on_event(VenueEvent("warning", text))
        self.keys = {key.operator or key.trader: key for key in keys_of(self.file, self.file.up.keys)}
        write_key_tables(self.file, lambda text: self._on_event(VenueEvent("warning", text)))
        self.first_symbol = await self._first_symbol(addresses)

    async def _tell_of_marks(self, addresses: Sequence[str]) -> None:
        """Name each contract whose mark follows no index."""
        if not self.file.contract_asset:
            return
        async with ExchangeReader(addresses) as reader:
            contracts = (await reader.contracts()).contracts
        for contract in contracts:
            symbol = contract.instrument.symbol
            has_source = symbol in self._flows or self.file.up.test
            is_frozen = self._index_of(symbol).pin is Pin.OPERATOR or not has_source
            if contract.is_pinned and is_frozen:
                remedy = f"`matchengine futures mark {symbol} last` releases it"
                self._on_event(VenueEvent("warning", f"{symbol}: the mark stays at {contract.mark_price}; {remedy}"))
            elif not contract.is_pinned and self.file.up.test:
                text = f"{symbol}: no position can be opened until the first move-price, set-book or set-mark"
                self._on_event(VenueEvent("starting", text))
            elif not contract.is_pinned:
                self._on_event(VenueEvent("warning", unpinned_mark_note(symbol)))

    async def _first_symbol(self, addresses: Sequence[str]) -> str:
        symbols = [each.symbol for each in self.file.instruments]
        async with ExchangeReader(addresses) as reader:
            for symbol in symbols:
                if (await reader.instrument_status(symbol)).rules.phase == pb.PHASE_CONTINUOUS:
                    return symbol
        return next(iter(symbols), "")

    async def _apply(self, addresses: Sequence[str]) -> None:
        """Bring the nodes to the file."""
        planned = await plan(self.file, ",".join(addresses), self.file.up.keys, is_start=True)
        for note in planned.notes:
            self._on_event(VenueEvent("starting", note))
        if planned.obstacles:  # their remedies are commands, which need the nodes
            planned.obstacles.append(
                "to start the venue, undo that in the file; once it runs, `matchengine apply` can make the change"
            )
        await apply(planned)
        self.file = without(self.file, planned.retired)
        self._flows = {each.symbol: self._flows[each.symbol] for each in self.file.instruments if each.flow}
        await self._open_indexes(addresses)

    async def _open_indexes(self, addresses: Sequence[str]) -> None:
        """Give the mark of each contract to its flow, before a gateway lets users in."""
        access = ClusterAccess(addresses)
        try:
            for each in self.file.instruments:
                if each.contract and each.flow:
                    await self._flows[each.symbol].lead(self._index_of(each.symbol), access)
        finally:
            await access.close()

    async def _end_tasks(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
