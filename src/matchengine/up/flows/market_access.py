"""How flows and controls look at a market and send orders: the contract, and its implementation by gRPC."""

import asyncio
import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, suppress
from decimal import Decimal
from itertools import batched
from typing import Final, NamedTuple, Protocol

from matchengine.errors import MatchEngineError
from matchengine.exchange.codec import CommandRecord, pack_batch
from matchengine.exchange.decimals import format_mark, mark_decimals
from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.futures.contracts import FUNDING_DECIMALS, ContractTerms
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.exchange.types import MAX_INT64, Side
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.venue_file.model import FIRST_FLOW_ACCOUNT
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import futures_pb2
from matchengine.venue.client.actions import FLOW_SESSION
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

#: A grant of more accounts is that of a gateway, and not of a trader who uses them all.
_MAX_GRANTED: Final = 1000


class UserOrder(NamedTuple):
    """An open order of a user.  Prices are ticks, and 0 if the order has none."""

    order_id: int
    side: int
    price: int
    lots: int
    stop_price: int
    activation_price: int
    is_trailing: bool
    is_pegged: bool

    @property
    def is_plain_limit(self) -> bool:
        """Whether it rests in the book at a fixed price."""
        return bool(self.price) and not (self.stop_price or self.is_trailing or self.is_pegged)


class MarkMove(NamedTuple):
    """A new mark, or 0 to release the pin.  It replaces only the pinned mark ``replaced``, or any if that is 0."""

    replaced: int
    mark: int


class ContractRisks(NamedTuple):
    """What users have at stake in a contract, apart from their orders in the book.  A spot market has none of it."""

    conditional_orders: Sequence[UserOrder] = ()
    #: For each position, the first tick at which the mark would liquidate it.
    liquidation_prices: Sequence[int] = ()
    #: The sum of all positions, long or short.
    position_lots: int = 0
    #: The trigger prices of the conditional orders that follow the mark.
    mark_triggers: Sequence[int] = ()

    @classmethod
    def from_pages(cls, rules: OrderRules, pages: Iterable[futures_pb2.PositionsResponse]) -> ContractRisks:
        """The risks in all pages of a contract's positions."""
        orders: list[UserOrder] = []
        positions: list[futures_pb2.FuturesPosition] = []
        mark_triggers: list[int] = []
        for page in pages:
            by_mark = (each for each in page.conditional_orders if each.last_report.futures.by_mark)
            mark_triggers += [rules.ticks(each.stop_price) for each in by_mark]
            orders += [_user_order(rules, each) for each in page.conditional_orders]
            positions += [each for each in page.positions if each.account < FIRST_FLOW_ACCOUNT]
        prices = [_liquidation_price(rules, each) for each in positions]
        lots = sum(rules.lots(each.quantity.removeprefix("-")) for each in positions)
        return cls(orders, [price for price in prices if price], lots, mark_triggers)

    def has_price_within(self, *ends: int) -> bool:
        """Whether a move between these prices activates or triggers an order, or liquidates a position."""
        prices = [*self.liquidation_prices]
        for order in self.conditional_orders:
            prices += [order.stop_price, order.activation_price]
        return any(min(ends) <= price <= max(ends) for price in prices)


class MarketView(NamedTuple):
    """An instrument as it was read.  ``bids`` and ``asks`` are the price levels, as ticks and lots, the best first."""

    status: pb.InstrumentStatusResponse
    rules: OrderRules
    #: 0 before the first trade.
    last_price: int
    bids: Sequence[tuple[int, int]]
    asks: Sequence[tuple[int, int]]
    #: Including conditional ones.
    orders: Sequence[UserOrder]
    risks: ContractRisks
    #: Of a contract, once whoever has the index has added it.
    index_price: int = 0

    def clear_prices(self) -> range:
        """The prices that the market can reach from its last price and index, with any book, and concern no user."""
        lowest = 1
        highest = MAX_INT64
        for order in self.orders:
            # These follow every trade or every change of the book, or would trade at any price.
            if order.is_trailing or order.is_pegged or not (order.price or order.stop_price):
                return range(0)
            is_below = order.stop_price < self.last_price if order.stop_price else order.side == Side.BUY
            if is_below:
                lowest = max(lowest, (order.stop_price or order.price) + 1)
            else:
                highest = min(highest, (order.stop_price or order.price) - 1)
        for price in self.risks.liquidation_prices:
            if price < self.last_price:
                lowest = max(lowest, price + 1)
            else:
                highest = min(highest, price - 1)
        clear = range(lowest, highest + 1)
        starts = (self.last_price, self.index_price or self.last_price)
        return clear if all(start in clear for start in starts) else range(0)


class MarketAccess(Protocol):
    """Reads the exchange and writes to it.  The methods raise MatchEngineError if it fails or refuses."""

    async def status(self, symbol: str) -> pb.InstrumentStatusResponse:
        """The definition, the rules and the phase of a listed instrument."""
        ...

    async def view(self, symbol: str) -> MarketView:
        """The same with the book and the users' orders."""
        ...

    async def risks(self, status: pb.InstrumentStatusResponse) -> ContractRisks:
        """Only that part of the view of the instrument with this status."""
        ...

    async def mark(self, contract: Instrument) -> int:
        """A contract's mark, counted in its last decimal; 0 if it has none."""
        ...

    async def pinned_mark(self, contract: Instrument) -> int:
        """The same, but 0 unless the mark is pinned."""
        ...

    async def exit_rate(self, contract: Instrument) -> int:
        """How far beyond the mark every account can afford to close, in millionths of the mark."""
        ...

    async def set_marks(self, contract: Instrument, moves: Sequence[MarkMove]) -> None:
        """Make each of these moves in turn."""
        ...

    async def set_funding_rate(self, contract: Instrument, rate: int) -> None:
        """Set the rate of the next funding, counted in its last decimal."""
        ...

    async def free_balances(self, account: int) -> dict[str, Decimal]:
        """What an account can spend, by the symbols of the assets."""
        ...

    async def fund(self, deposits: Sequence[pb.Funding]) -> None:
        """Execute a few deposits, or none."""
        ...

    async def execute(self, batch: bytes) -> bytes:
        """Execute a packed batch as one log entry; returns the packed answer."""
        ...

    async def send(self, commands: Sequence[pb.Command]) -> list[str]:
        """Execute commands with decimal strings; returns the reasons of the orders that were rejected."""
        ...

    async def close(self) -> None:
        """End the session.  The next call opens another one."""
        ...


def exit_rate_of(terms: ContractTerms | futures_pb2.ContractTerms, highest_own_taker_fee: int) -> int:
    """Every account has at least the first bracket's maintenance margin, and pays its taker fee from it."""
    return terms.brackets[0].maintenance_rate - max(terms.taker_fee, highest_own_taker_fee)


def batches_of(commands: Sequence[CommandRecord]) -> Iterator[bytes]:
    """One packed batch, unless the commands do not fit into a log entry."""
    for batch in batched(commands, MAX_COMMANDS, strict=False):
        yield pack_batch(b"".join([command.pack() for command in batch]))


class ClusterAccess:
    """A :class:`MarketAccess` to the nodes at ``addresses``, which connects at the first call."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self._connection: tuple[ExchangeClient, ExchangeReader] | None = None
        self._closing = AsyncExitStack()

    async def _connect(self) -> tuple[ExchangeClient, ExchangeReader]:
        if self._connection is None:
            client = await self._closing.enter_async_context(
                ExchangeClient(self._addresses, name=FLOW_SESSION, recv_window_s=None)
            )
            reader = await self._closing.enter_async_context(ExchangeReader(self._addresses))
            self._connection = client, reader
        return self._connection

    async def _listed(self, contract: Instrument) -> futures_pb2.Contract:
        _, reader = await self._connect()
        (found,) = (await reader.contracts(contract.symbol)).contracts
        return found

    async def status(self, symbol: str) -> pb.InstrumentStatusResponse:
        """See :class:`MarketAccess`."""
        _, reader = await self._connect()
        return await reader.instrument_status(symbol)

    async def view(self, symbol: str) -> MarketView:
        """See :class:`MarketAccess`."""
        _, reader = await self._connect()
        status, depth, users = await asyncio.gather(self.status(symbol), reader.depth(symbol), _users(reader))
        rules = OrderRules(status)
        orders = []
        for found in await asyncio.gather(*(reader.for_account(user).open_orders(symbol) for user in users)):
            orders += [_user_order(rules, each) for each in found]
        bids = [(level.price_ticks, level.quantity_lots) for level in depth.bids]
        asks = [(level.price_ticks, level.quantity_lots) for level in depth.asks]
        return MarketView(status, rules, rules.ticks(status.last_price), bids, asks, orders, await self.risks(status))

    async def risks(self, status: pb.InstrumentStatusResponse) -> ContractRisks:
        """See :class:`MarketAccess`."""
        if not status.instrument.contract_asset:
            return ContractRisks()
        _, reader = await self._connect()
        pages = [page async for page in reader.position_pages(status.instrument.symbol)]
        return ContractRisks.from_pages(OrderRules(status), pages)

    async def mark(self, contract: Instrument) -> int:
        """See :class:`MarketAccess`."""
        return _mark_in(await self._listed(contract), contract)

    async def pinned_mark(self, contract: Instrument) -> int:
        """See :class:`MarketAccess`."""
        found = await self._listed(contract)
        return _mark_in(found, contract) if found.is_pinned else 0

    async def exit_rate(self, contract: Instrument) -> int:
        """See :class:`MarketAccess`."""
        found = await self._listed(contract)
        return exit_rate_of(found.terms, found.highest_own_taker_fee)

    async def set_marks(self, contract: Instrument, moves: Sequence[MarkMove]) -> None:
        """See :class:`MarketAccess`."""
        client, _ = await self._connect()

        def text(mark: int) -> str:
            return format_mark(contract, mark) if mark else ""

        for move in moves:
            await client.set_mark(contract.symbol, text(move.mark), replacing=text(move.replaced))

    async def set_funding_rate(self, contract: Instrument, rate: int) -> None:
        """See :class:`MarketAccess`."""
        client, _ = await self._connect()
        await client.set_funding_rate(contract.symbol, f"{Decimal(rate).scaleb(-FUNDING_DECIMALS):f}")

    async def free_balances(self, account: int) -> dict[str, Decimal]:
        """See :class:`MarketAccess`."""
        _, reader = await self._connect()
        return {each.asset: Decimal(each.free) for each in (await reader.for_account(account).balances()).balances}

    async def fund(self, deposits: Sequence[pb.Funding]) -> None:
        """See :class:`MarketAccess`."""
        client, _ = await self._connect()
        await client.fund(deposits)

    async def execute(self, batch: bytes) -> bytes:
        """See :class:`MarketAccess`."""
        client, _ = await self._connect()
        return (await client.apply(batch)).packed

    async def send(self, commands: Sequence[pb.Command]) -> list[str]:
        """See :class:`MarketAccess`."""
        client, _ = await self._connect()
        return [report.reason for report in await client.send(commands) if report.exec_type == ReportType.REJECTED]

    async def close(self) -> None:
        """See :class:`MarketAccess`."""
        self._connection = None
        with suppress(MatchEngineError):  # the nodes end the session by themselves
            await self._closing.aclose()


async def _users(reader: ExchangeReader) -> list[int]:
    """The exchange has no list of its accounts.  One that trades has funds, or belongs to a trader."""
    accounts = {balance.account async for balance in reader.all_balances()}
    for trader in (await reader.grants()).traders:
        for granted in trader.accounts:
            if granted.last - granted.first < _MAX_GRANTED:
                accounts.update(range(granted.first, granted.last + 1))
    return [account for account in accounts if account < FIRST_FLOW_ACCOUNT]


def _liquidation_price(rules: OrderRules, position: futures_pb2.FuturesPosition) -> int:
    """In ticks, rounded away from the mark; 0 if there is none."""
    price = Decimal(position.liquidation_price or 0)
    ticks = price / Decimal(rules.price_text(1))
    return math.floor(ticks) if price < Decimal(position.mark_price or 0) else math.ceil(ticks)


def _user_order(rules: OrderRules, order: pb.OrderResponse) -> UserOrder:
    return UserOrder(
        order.order_id,
        order.side,
        rules.ticks(order.price),
        rules.lots(order.leaves_qty),
        rules.ticks(order.stop_price),
        rules.ticks(order.activation_price),
        bool(order.trail),
        bool(order.peg),
    )


def _mark_in(listed: futures_pb2.Contract, contract: Instrument) -> int:
    return int(Decimal(listed.mark_price or 0).scaleb(mark_decimals(contract)))
