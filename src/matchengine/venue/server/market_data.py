"""The MarketData service: linearizable reads of the books, from any node."""

import asyncio
from collections.abc import Sequence
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

import grpc

from matchengine.exchange.client_ids import FIRST_TEXT, number_of
from matchengine.exchange.decimals import (
    MAX_TEXT,
    format_amount,
    format_offset,
    format_price,
    format_quantity,
    format_trail,
    parse_quantity,
)
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.layout import MAX_SYMBOL_BYTES
from matchengine.exchange.types import FLOATING, OrdStatus, Reason
from matchengine.replication.ingress.request_errors import InvalidArgumentError, NotFoundError
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.server.errors import unary
from matchengine.replication.server.pauses import EventLoopTurns
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import MarketDataServicer, add_MarketDataServicer_to_server
from matchengine.venue.journal import queries
from matchengine.venue.journal.pages import ReportQuery
from matchengine.venue.server import balances
from matchengine.venue.server.account_overview import AccountOverviews
from matchengine.venue.server.accounts import (
    instruments_asked,
    require_account,
    require_order,
    wire_account,
    wire_grants,
)
from matchengine.venue.server.depth_views import add_levels, last_price_of
from matchengine.venue.server.funding import find_asset
from matchengine.venue.server.gateway_sessions import wire_sessions
from matchengine.venue.server.instrument_lists import requested_instruments
from matchengine.venue.server.instrument_status import InstrumentStatuses, wire_instrument, wire_median
from matchengine.venue.server.lifetime_limits import lifetime_limits
from matchengine.venue.server.market_rows import MarketRows
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of
from matchengine.venue.server.packed_reports import OrderPacker, named_in
from matchengine.venue.server.redemptions import find_redemption
from matchengine.venue.server.translation import REPORTS_AT_ONCE
from matchengine.venue.server.work_share import TRADERS_SHARE, WorkShare
from matchengine.venue.typed_records import ORDER_STATE, full_rows, translate, wire_time_in_force

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import OpenOrder
    from matchengine.replication.host.raft_node import RaftNode

SERVICE: Final = "matchengine.v1.MarketData"
MAX_LEVELS: Final = 1000
MAX_ORDERS: Final = 1000
#: A book with this many levels is written in less than half a millisecond.
_FEW_LEVELS: Final = 100
#: The same for a list of instruments.
_FEW_INSTRUMENTS: Final = 32
#: Instruments or assets of a long list, after which the node does other work.
_DEFINITIONS_PER_TURN: Final = 512
#: The ``known_since`` of a node that lacks nothing.
_EVER: Final = 1
_OPEN: Final = (chr(OrdStatus.NEW), chr(OrdStatus.PARTIALLY_FILLED))
#: The engine also counts why accepted orders have ended.  These reasons are not rejects.
_ENDINGS: Final = frozenset(
    (
        *range(Reason.IOC_REMAINDER, Reason.AUCTION + 1),
        Reason.BEYOND_BAND,
        Reason.CLOSING_TIME,
        Reason.LIQUIDATED,
        Reason.POSITION_CLOSED,
    )
)


class MarketDataService(MarketDataServicer):
    """See ``proto/matchengine/v1/exchange.proto``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._is_recorded = recorded_exchange_of(node) is not None
        self._statuses = InstrumentStatuses(node)
        #: For long answers, which take up to 20 ms to write.
        self._turns = EventLoopTurns()
        #: For orders that have ended.  Their traders wait for the answer.
        self._share = WorkShare(TRADERS_SHARE)
        self._packer = OrderPacker()
        self._markets = MarketRows(node, self._turns)
        self._overviews = AccountOverviews(node, self._share)

    @unary
    async def Depth(self, request: pb.DepthRequest) -> pb.DepthResponse:
        """Both sides of a book, best price first."""
        require_at_most("levels", request.levels, MAX_LEVELS, "levels")
        index = await self._node.read_index()
        engine = engine_of(self._node)
        instrument = find_instrument(engine, request.symbol)
        bids, asks = engine.depth(instrument.number, request.levels or MAX_LEVELS)
        response = pb.DepthResponse(
            index=index, exchange_time=engine.time, sequence=engine.book_sequence(instrument.number)
        )
        response.last_price = last_price_of(engine, instrument)
        async with self._turns.next() if len(bids) + len(asks) > _FEW_LEVELS else nullcontext():
            add_levels(response, instrument, bids, asks)
        return response

    @unary
    async def Order(self, request: pb.OrderRequest) -> pb.OrderResponse:
        """An order, also by a client id that it had before."""
        if request.text_id and not request.cl_ord_id:
            request.cl_ord_id = number_of(request.text_id)
        if bool(request.order_id) is bool(request.cl_ord_id):
            raise InvalidArgumentError(
                f"order_id: {request.order_id}, with cl_ord_id {request.cl_ord_id}; exactly one of the two is above 0"
            )
        response = await self._order(request)
        response.filtered = bool(request.symbol and request.cl_ord_id)
        return response

    async def _order(self, request: pb.OrderRequest) -> pb.OrderResponse:
        index = await self._node.read_index()
        engine = engine_of(self._node)
        if request.order_id:
            order = engine.order_by_id(request.order_id)
        else:
            require_account(self._node, request.account, request.trader)
            order = engine.order(request.account, request.cl_ord_id)
            if order is not None and request.symbol not in ("", engine.instruments[order.instrument - 1].symbol):
                order = None
        if order is not None:
            require_order(self._node, order.order_id, order.account, request.trader)
            return wire_order(engine, order, index, engine.order_status(order, index) if self._is_recorded else None)
        return await self._ended(request, engine, index)

    async def _ended(self, request: pb.OrderRequest, engine: MatchingEngine, index: int) -> pb.OrderResponse:
        """An order that is not open any more, as far as the journal has it."""
        exchange = recorded_exchange_of(self._node)
        if exchange is None:
            return pb.OrderResponse(index=index)
        if request.order_id > engine.totals()[1]:
            return pb.OrderResponse(index=index, known_since=_EVER)
        query = ReportQuery(account=None, order_id=request.order_id)
        if not request.order_id:
            sequence = engine.account_sequence(request.account)
            instruments = instruments_with(engine, request.symbol) if request.symbol else None
            query = ReportQuery(
                account=request.account, sequence=sequence, cl_ord_id=request.cl_ord_id, instruments=instruments
            )
        # Only batches that lead to the state just read count.  In later ones, the order may be open.
        found, until = None, exchange.index
        if request.order_id:
            # Traders mostly ask for their own orders, which a short search in their account finds.
            own = ReportQuery(account=request.account, order_id=request.order_id)
            found = queries.from_memory(exchange.journal.view, own, lambda view: queries.last_report(view, own, until))
        if found is None or not found.rows:
            found = await self._share.on_thread(partial(exchange.journal.read, queries.last_report, query, until))
        # What this node lacks may have the order's end, or a later order of that name.
        if found.complete_since or not found.rows:
            return pb.OrderResponse(index=index, known_since=found.complete_since or _EVER)
        (report,) = full_rows(found.rows[0], *named_in(engine, found.rows[0]))
        require_order(self._node, report.order_id, report.account, request.trader)
        if report.ord_status in _OPEN and not request.order_id:
            # The order has got another name, which a client that repeats a command must not take for unknown.
            return await self._order(pb.OrderRequest(order_id=report.order_id, trader=request.trader))
        state: dict[str, Any] = {field: getattr(report, field) for field in ORDER_STATE} | {"index": index}
        return pb.OrderResponse(last_report=report.message(), **state)

    @unary
    async def OpenOrders(self, request: pb.OpenOrdersRequest) -> pb.OpenOrdersResponse:
        """An account's open orders, in one instrument or in all."""
        index = await self._node.read_index()
        require_account(self._node, request.account, request.trader)
        engine, response = engine_of(self._node), pb.OpenOrdersResponse()
        account, after = request.account, request.after_order_id

        def look() -> list[tuple[OpenOrder, FullReport | None]]:
            """Fill in the response, and return the orders that have yet to be translated."""
            page = engine.open_orders(account, after, MAX_ORDERS + 1, request.symbol)
            response.more, response.sequence = len(page) > MAX_ORDERS, engine.account_sequence(account)
            page, applied = page[:MAX_ORDERS], self._node.applied
            if request.packed and self._is_recorded:
                # A record lacks the price that a stop waits for now, so those orders stay messages.
                records = [engine.packed_status(order) for order in page if not (order.stop_price or order.trail)]
                self._packer.fill(response.packed, b"".join(records), engine)
                page = [order for order in page if order.stop_price or order.trail]
            return [(order, engine.order_status(order, applied) if self._is_recorded else None) for order in page]

        # For a few orders, a thread would cost more than the work.
        is_short = engine.has_few_orders(account, after, REPORTS_AT_ONCE, request.symbol)
        response.index, found = (index, look()) if is_short else await self._node.examine(look)
        for place, (order, status) in enumerate(found, 1):
            response.orders.append(wire_order(engine, order, response.index, status))
            if place % REPORTS_AT_ONCE == 0:
                await asyncio.sleep(0)
        # The log has gone on meanwhile, perhaps with a revocation.
        require_account(self._node, request.account, request.trader)
        return response

    @unary
    async def Quote(self, request: pb.QuoteRequest) -> pb.QuoteResponse:
        """What a quantity would cost or bring now."""
        if request.side not in (pb.SIDE_BUY, pb.SIDE_SELL):
            raise InvalidArgumentError(f"side: {request.side} is neither {pb.SIDE_BUY} (buy) nor {pb.SIDE_SELL} (sell)")
        index = await self._node.read_index()
        engine = engine_of(self._node)
        instrument = find_instrument(engine, request.symbol)
        quantity, reason = parse_quantity(instrument, request.quantity)
        if reason:
            raise InvalidArgumentError(f"quantity: {request.quantity[:MAX_TEXT]!r} breaks the rule {reason.name}")
        quote = engine.short_quote(instrument.number, request.side, quantity)
        if quote is None:
            # The quantity spans many thousand levels.  Count them on a thread, while no entry is applied.
            index, deep = await self._node.examine(lambda: engine.quote(instrument.number, request.side, quantity))
            quote = deep
        return pb.QuoteResponse(
            amount=format_amount(instrument, quote.amount),
            filled_quantity=format_quantity(instrument, quote.filled_quantity),
            sufficient=quote.sufficient,
            index=index,
        )

    @unary
    async def Instruments(self, request: pb.InstrumentsRequest) -> pb.InstrumentsResponse:
        """The requested instruments, in order of their numbers, or the rows of many markets."""
        response = pb.InstrumentsResponse(index=await self._node.read_index())
        engine = engine_of(self._node)
        if request.HasField("markets"):
            query = request.markets
            response.markets.listing = self._markets.listing()
            if query.HasField("known_listing") and query.known_listing != response.markets.listing:
                await self._add_instruments(response, engine.listed_instruments())
            await self._markets.fill(response.markets, query, response.index)
            return response
        chosen = requested_instruments(engine, request)
        if request.with_sequences:
            response.sequences.extend(engine.book_sequence(each.number) for each in chosen)
        await self._add_instruments(response, chosen)
        return response

    async def _add_instruments(self, response: pb.InstrumentsResponse, chosen: Sequence[Instrument]) -> None:
        engine = engine_of(self._node)
        # Waiting for a turn would split the answers to reads that have come together.
        if len(chosen) <= _FEW_INSTRUMENTS:
            response.instruments.extend(wire_instrument(engine, each) for each in chosen)
            return
        listed = {each.number for each in engine.listed_instruments()}
        for start in range(0, len(chosen), _DEFINITIONS_PER_TURN):
            async with self._turns.next():
                await self._node.wait_applied(response.index)
                for each in chosen[start : start + _DEFINITIONS_PER_TURN]:
                    instrument = wire_instrument(engine, each)
                    # A change between two turns delists an instrument, and its successor is not in this response.
                    instrument.delisted = each.number not in listed
                    response.instruments.append(instrument)

    @unary
    async def InstrumentStatus(self, request: pb.InstrumentStatusRequest) -> pb.InstrumentStatusResponse:
        """Phase, rules, and what an auction would do."""
        index = await self._node.read_index()
        instrument = find_instrument(engine_of(self._node), request.symbol)
        median = wire_median(engine_of(self._node), instrument) if request.with_median else ""
        status, _ = await self._statuses.at(instrument, index)
        status.median_price = median
        return status

    @unary
    async def Account(self, request: pb.AccountRequest) -> pb.AccountResponse:
        """Limits and positions."""
        index = await self._node.read_index()
        require_account(self._node, request.account, request.trader)
        engine = engine_of(self._node)
        only = instruments_asked(engine, request)
        response = wire_account(engine, request.account, omit_settled=request.omit_settled, only=only)
        response.index = index
        if request.with_overview:
            symbols = {position.symbol for position in response.positions}
            response.overview.CopyFrom(await self._overviews.read(request, symbols, index))
        return response

    @unary
    async def Assets(self, request: pb.AssetsRequest) -> pb.AssetsResponse:
        """The assets without a finished redemption, in order of their numbers."""
        response = pb.AssetsResponse(index=await self._node.read_index())
        if request.index_only:
            return response
        engine = engine_of(self._node)
        assets = tuple(engine.listed_assets())  # entries are applied between the turns
        response.redeemed = len(engine.assets) - len(assets)
        for count, asset in enumerate(assets, 1):
            response.assets.append(balances.wire_asset(asset))
            if count % _DEFINITIONS_PER_TURN == 0:
                await asyncio.sleep(0)
        return response

    @unary
    async def Balances(self, request: pb.AccountRequest) -> pb.BalancesResponse:
        """What an account owns."""
        index = await self._node.read_index()
        require_account(self._node, request.account, request.trader)
        return balances.account_balances(engine_of(self._node), request.account, index)

    @unary
    async def AllBalances(self, request: pb.AllBalancesRequest) -> pb.BalancesResponse:
        """A page of what all accounts own."""
        await self._node.read_index()
        engine = engine_of(self._node)
        only = find_asset(engine, "asset", request.asset) if request.asset else None
        index, page = await self._node.examine(lambda: balances.page_of_balances(engine, request.first_account, only))
        page.index = index
        return page

    @unary
    async def FundingStatus(self, request: pb.FundingStatusRequest) -> pb.FundingStatusResponse:
        """Totals, sources and open withdrawals."""
        await self._node.read_index()
        engine = engine_of(self._node)
        index, status = await self._node.examine(lambda: balances.funding_status(engine, request))
        status.index = index
        return status

    @unary
    async def Redemption(self, request: pb.RedemptionRequest) -> pb.RedemptionStatus:
        """The terms and the progress of an asset's redemption."""
        await self._node.read_index()
        return find_redemption(engine_of(self._node), request.asset)

    @unary
    async def Grants(self, request: pb.GrantsRequest) -> pb.GrantsResponse:
        """The accounts of one trader, or of all."""
        index = await self._node.read_index()
        return pb.GrantsResponse(traders=wire_grants(engine_of(self._node).grants, request.trader), index=index)

    @unary
    async def Totals(self, _request: pb.TotalsRequest) -> pb.TotalsResponse:
        """The numbers of orders, trades and rejects so far."""
        index = await self._node.read_index()
        engine = engine_of(self._node)
        _, orders, trades = engine.totals()
        rejects = {reason.name: count for reason, count in engine.reasons().items() if reason not in _ENDINGS}
        limits = lifetime_limits(self._node)
        return pb.TotalsResponse(orders=orders, trades=trades, rejects=rejects, index=index, lifetime_limits=limits)

    @unary
    async def GatewaySessions(self, _request: pb.GatewaySessionsRequest) -> pb.GatewaySessionsResponse:
        """All sessions between gateways and their clients."""
        index = await self._node.read_index()
        sessions = engine_of(self._node).gateway_sessions.all()
        return pb.GatewaySessionsResponse(sessions=wire_sessions(sessions.items()), index=index)


def wire_order(engine: MatchingEngine, order: OpenOrder, index: int, status: FullReport | None) -> pb.OrderResponse:
    """The order as it is at the entry ``index``, with its ``status`` if the exchange records that."""
    instrument = engine.instruments[order.instrument - 1]
    response = pb.OrderResponse(
        found=True,
        order_id=order.order_id,
        account=order.account,
        cl_ord_id=order.cl_ord_id,
        text_id=engine.text_id(order.account, order.cl_ord_id) if order.cl_ord_id >= FIRST_TEXT else "",
        symbol=instrument.symbol,
        side=cast("pb.Side", order.side),
        price=format_price(instrument, order.price) if order.price else "",
        stop_price=format_price(instrument, order.stop_price) if order.stop_price else "",
        leaves_qty=format_quantity(instrument, order.leaves_qty),
        cum_qty=format_quantity(instrument, order.cum_qty),
        index=index,
        ord_status=chr(OrdStatus.PARTIALLY_FILLED if order.cum_qty else OrdStatus.NEW),
        peg=cast("pb.Peg", order.peg % FLOATING),
        peg_offset=format_offset(instrument, order.peg_offset),
        time_in_force=cast("pb.TimeInForce", wire_time_in_force(order.time_in_force)),
        expire_time=order.expire_time,
        display_quantity=format_quantity(instrument, order.display) if order.display else "",
        trail=format_trail(instrument, order.trail),
        self_trade=cast("pb.SelfTrade", order.self_trade),
        partner_order_id=order.partner,
        take_profit=order.is_take_profit,
        activation_price=format_price(instrument, order.activation_price) if order.activation_price else "",
    )
    if status is not None:
        translate(response.last_report, status, instrument, lambda number: engine.assets[number - 1])
    return response


def instruments_with(engine: MatchingEngine, symbol: str) -> dict[int, Instrument]:
    """All instruments that have had a symbol, by number and in their order."""
    return {each.number: each for each in engine.instruments_with_symbol(symbol)}


def find_definition(engine: MatchingEngine, symbol: str) -> Instrument:
    """The instrument that had this symbol last, even if it was delisted; NotFoundError if there never was one."""
    instrument = engine.find_instrument(symbol)
    if instrument is None:
        raise NotFoundError(f"symbol: {symbol[:MAX_SYMBOL_BYTES]!r} is not listed")
    return instrument


def find_instrument(engine: MatchingEngine, symbol: str) -> Instrument:
    """The instrument with this symbol; NotFoundError if none is listed."""
    instrument = find_definition(engine, symbol)
    if engine.is_delisted(instrument.number):
        raise NotFoundError(f"symbol: {symbol!r} was delisted")
    return instrument


def add_market_data(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve reads of the books; raises TypeError unless ``node.machine`` holds an exchange."""
    engine_of(node)
    add_MarketDataServicer_to_server(MarketDataService(node), server)
    return (SERVICE,)
