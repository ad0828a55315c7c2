"""Reads the engine of a node in this process, and writes into its log.

Rules of this file.  The node is the only voter, so what it has applied is all that any client has been told.  An entry
gets its time from the node's clock at the call that proposes it, and keeps its place before all later proposals.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from decimal import Decimal
from itertools import takewhile
from typing import Final

from matchengine.errors import ClusterError, FundingError, MatchEngineError, RefusedError
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, CommandRecord, exec_types, pack_batch, unpack_answer
from matchengine.exchange.decimals import format_units
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import BOOK_UPDATE, KIND_RULES
from matchengine.exchange.money_codec import pack_funding, unpack_outcomes
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.types import ExecType, FuturesCommand
from matchengine.replication.backends.native.native_backend import NativeBackend
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.request_errors import InvalidArgumentError, NotFoundError
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.server.sessions import draw_session_id, sessions_of
from matchengine.replication.sessions import SESSION_OK, SessionCommand, decode_answer
from matchengine.up.flows.market_access import ContractRisks, MarketView, MarkMove, UserOrder, exit_rate_of
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.venue_file.model import FIRST_FLOW_ACCOUNT
from matchengine.util.answers import whole
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.actions import FLOW_SESSION
from matchengine.venue.server.funding import parse_fundings, wire_outcome
from matchengine.venue.server.futures_views import page_of_positions
from matchengine.venue.server.instrument_status import status_of, wire_instrument
from matchengine.venue.server.market_data import MAX_LEVELS, find_instrument, wire_order
from matchengine.venue.server.node_exchange import engine_of
from matchengine.venue.server.translation import refusal
from matchengine.venue.typed_commands import pack_commands
from matchengine.venue.typed_records import reason_name

#: Before a private view.  The node's own timer needs three entries in a row, and other upkeep may follow it.  Without a
#: limit, a client that never pauses could hold the venue's clock.
_MAX_WAITS: Final = 8


class ReadFloor:
    """The ``read_floor`` of a node, which its :class:`NodeAccess` raises."""

    def __init__(self) -> None:
        self.index = 0

    def __call__(self) -> int:
        """The index before which no read sees the state."""
        return self.index


class OnlyVoter(RaftNode):
    """A node without other members, which needs no round of Raft to know that a read is current."""

    async def read_index(self) -> int:
        """See :meth:`Group.read_index`."""
        return self.applied if self.is_leader and is_idle(self) else await self.group.read_index()


def is_idle(node: RaftNode) -> bool:
    """Whether a node is known to have applied all that anybody has proposed."""
    if not isinstance(node.group.backend, NativeBackend):
        return False  # its log is in another process
    is_applied = node.applied == _last_index(node)
    return is_applied and node.machine_is_readable and not node.group.commands.has_waiting


def _last_index(node: RaftNode) -> int:
    backend = node.group.backend
    assert isinstance(backend, NativeBackend)
    return backend.replica.core.log.last_index


class NodeAccess:
    """A :class:`market_access.MarketAccess` to ``node``, for callers that the venue's clock lets act one at a time.

    ``is_watched(symbol)`` tells whether a subscriber has to be sent each turn of that instrument's flow.
    """

    def __init__(
        self, node: RaftNode, read_floor: ReadFloor, is_watched: Callable[[str], bool] = lambda _symbol: False
    ) -> None:
        self._node = node
        self._read_floor = read_floor
        self._engine = engine_of(node)
        self._sessions = sessions_of(node)
        self._requests = SessionRequests(node, self._sessions)
        self._is_watched = is_watched
        self._session_id = 0
        self._sequence = 0
        self._last_proposal: asyncio.Future[Outcome] | None = None
        #: Those that were found to have open orders at some time.
        self._accounts: set[int] = set()
        #: How many entries concern no user, because quiet runs have proposed them.
        self._quiet_entries = 0
        #: The last private view of each instrument, with the number of all other entries at its time.
        self._private_views: dict[int, tuple[int, MarketView]] = {}

    # --- the contract ----------------------------------------------------------------------

    async def status(self, symbol: str) -> pb.InstrumentStatusResponse:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self._status(symbol)

    async def view(self, symbol: str) -> MarketView:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self._view(symbol)

    async def risks(self, status: pb.InstrumentStatusResponse) -> ContractRisks:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self._risks(status.instrument.instrument, OrderRules(status))

    async def mark(self, contract: Instrument) -> int:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self._engine.futures.markets[contract.number].contract.mark

    async def pinned_mark(self, contract: Instrument) -> int:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self.pinned_mark_now(contract)

    async def exit_rate(self, contract: Instrument) -> int:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        listed = self._engine.futures.markets[contract.number].contract
        return exit_rate_of(listed.terms, listed.highest_own_taker_fee())

    async def set_marks(self, contract: Instrument, moves: Sequence[MarkMove]) -> None:
        """See :class:`market_access.MarketAccess`."""
        if reason := refusal(await self.execute(pack_marks(contract, moves))):
            raise RefusedError(f"{contract.symbol} has rejected a mark of the venue: {reason}")

    async def set_funding_rate(self, contract: Instrument, rate: int) -> None:
        """See :class:`market_access.MarketAccess`."""
        command = CommandRecord(FuturesCommand.SET_FUNDING_RATE, instrument=contract.number, price=rate)
        if reason := refusal(await self.execute(pack_batch(command.pack(), KIND_RULES))):
            raise RefusedError(f"{contract.symbol} has rejected a funding rate of the venue: {reason}")

    async def free_balances(self, account: int) -> dict[str, Decimal]:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        return self.free_balances_now(account)

    async def fund(self, deposits: Sequence[pb.Funding]) -> None:
        """See :class:`market_access.MarketAccess`."""
        if not deposits:
            return
        await self._readable()
        with _as_refusal():
            requests = parse_fundings(self._engine, deposits)
        outcomes = unpack_outcomes(await self.execute(pack_funding(requests)))
        if any(outcome.reason for outcome in outcomes):
            raise FundingError([wire_outcome(self._engine, *each) for each in zip(requests, outcomes, strict=True)])

    async def execute(self, batch: bytes) -> bytes:
        """See :class:`market_access.MarketAccess`."""
        if self._session_id:
            answer = decode_answer((await self.propose(batch)).result)
            # Otherwise the session has expired while the clock stood, and nothing was executed.
            if answer.status is SESSION_OK:
                return whole(answer.payload)
        await self._open_session()
        return answer_in(await self.propose(batch))

    async def _open_session(self) -> None:
        opened = await self._requests.open(FLOW_SESSION, draw_session_id)
        if opened.status is not SESSION_OK:
            raise ClusterError(f"the node has no session for the venue's own orders: {opened.status.name}")
        self._session_id = opened.value
        self._sequence = 0

    async def send(self, commands: Sequence[pb.Command]) -> list[str]:
        """See :class:`market_access.MarketAccess`."""
        await self._readable()
        batch = pack_commands(commands, self._engine.find_instrument)
        return rejections(await self.execute(batch))

    async def close(self) -> None:
        """See :class:`market_access.MarketAccess`."""
        session_id = self._session_id
        self._session_id = 0
        if session_id:
            with suppress(MatchEngineError):  # the node ends the session by itself
                await self._requests.close(session_id)

    # --- for the controls ------------------------------------------------------------------

    async def instruments(self) -> list[pb.Instrument]:
        """The listed instruments."""
        await self._readable()
        return [wire_instrument(self._engine, each) for each in self._engine.listed_instruments()]

    async def open_order(self, order_id: int) -> pb.OrderResponse | None:
        """The open order with the exchange's id."""
        await self._readable()
        order = self._engine.order_by_id(order_id)
        return None if order is None else wire_order(self._engine, order, self._node.applied, None)

    async def lots_ahead(self, order_id: int) -> int:
        """What the book shows at the price of an order before it; 0 for an order that the book does not show."""
        await self._readable()
        order = self._engine.order_by_id(order_id)
        if order is None:
            return 0
        updates = BOOK_UPDATE.iter_unpack(b"".join(self._engine.queue(order.instrument, order.side)))
        queue = {each: lots for *_, each, price, lots, _trade_id in updates if price == order.price}
        if order_id not in queue:
            return 0
        return sum(queue[each] for each in takewhile(lambda each: each != order_id, queue))

    # --- for quiet runs --------------------------------------------------------------------

    async def prepare_private_view(self) -> None:
        """Wait for the node's upkeep, such as its timer or a snapshot, and replace a session that has expired."""
        node = self._node
        if not isinstance(node.group.backend, NativeBackend):
            return
        for _ in range(_MAX_WAITS):
            if not is_idle(node):
                node.group.commands.send_waiting()
                await node.wait_applied(_last_index(node))
            elif self._session_id and self._sessions.standing(self._session_id) is not SESSION_OK:
                await self._open_session()
            else:
                return

    def private_view(self, instrument: int) -> MarketView | None:
        """A view of the instrument with this number, which only the caller can change until it awaits something.

        It has no book, and its status may be older than the latest quiet runs.

        None if an entry of somebody else is on its way, a session has to be opened, the instrument is delisted,
        somebody watches it, or the flow of another contract can move a liquidation price in it.  Always None on the
        HashiCorp backend.
        """
        if not isinstance(self._node.group.backend, NativeBackend):
            return None
        is_writing = self._last_proposal is not None and not self._last_proposal.done()
        if not (is_writing or is_idle(self._node)) or self._sessions.standing(self._session_id) is not SESSION_OK:
            return None
        listed = self._engine.instrument(instrument)
        if listed is None or self._engine.is_delisted(instrument) or self._is_watched(listed.symbol):
            return None
        other_entries = self.other_entries()
        seen_entries, view = self._private_views.get(instrument, (0, None))
        if view is None or seen_entries != other_entries:
            if self._shares_margin(instrument):
                return None
            view = self._view(listed.symbol)._replace(bids=(), asks=())
            self._private_views[instrument] = other_entries, view
        return view._replace(last_price=self._engine.last_price(instrument))

    def _shares_margin(self, instrument: int) -> bool:
        """Whether a user's position in this instrument has one cross margin with a position in another contract."""
        market = self._engine.futures.markets.get(instrument)
        if market is None:
            return False
        wallets = {position.wallet for position in market.open_positions.values() if not position.wallet.is_exempt}
        groups = (group for wallet in wallets for group in wallet.margin_groups())
        contracts = ({position.contract.number for position in group.positions} for group in groups)
        return any(instrument in numbers and len(numbers) > 1 for numbers in contracts)

    def other_entries(self) -> int:
        """The number of entries that no quiet run has proposed.  Only those can change more than a price."""
        return _last_index(self._node) - self._quiet_entries

    def pinned_mark_now(self, contract: Instrument) -> int:
        """As :meth:`pinned_mark`, right after a view."""
        return self._engine.futures.markets[contract.number].contract.pinned_mark

    def free_balances_now(self, account: int) -> dict[str, Decimal]:
        """As :meth:`free_balances`, right after a view."""
        assets = self._engine.assets
        held = ((assets[number - 1], balance) for number, balance in self._engine.balances(account).items())
        return {asset.symbol: Decimal(format_units(balance.free, asset.decimals)) for asset, balance in held}

    def propose(self, batch: bytes) -> asyncio.Future[Outcome]:
        """Append a packed batch to the log, in the open session.  :func:`answer_in` reads the outcome."""
        self._sequence += 1
        # No command is ever repeated, so the session need not keep the earlier answers.
        command = SessionCommand(self._session_id, self._sequence, self._sequence - 1, batch)
        self._last_proposal = self._node.propose_envelope(command.envelope())
        return self._last_proposal

    def propose_quietly(self, batch: bytes) -> asyncio.Future[Outcome]:
        """The same for a batch that changes nothing but the venue's own orders, the last price and the mark."""
        self._quiet_entries += 1
        return self.propose(batch)

    def hold_reads(self) -> None:
        """Make every read of the node wait until the entries proposed so far are applied."""
        self._read_floor.index = _last_index(self._node)

    # --- the engine ------------------------------------------------------------------------

    async def _readable(self) -> None:
        await self._node.wait_applied(0)

    def _status(self, symbol: str) -> pb.InstrumentStatusResponse:
        with _as_refusal():
            return status_of(self._engine, find_instrument(self._engine, symbol))

    def _view(self, symbol: str) -> MarketView:
        engine = self._engine
        status = self._status(symbol)
        number = status.instrument.instrument
        bids, asks = ([level[:2] for level in side] for side in engine.depth(number, MAX_LEVELS))
        orders = [_user_order(order) for user in self._users() for order in engine.open_orders(user, symbol=symbol)]
        rules = OrderRules(status)
        return MarketView(status, rules, engine.last_price(number), bids, asks, orders, self._risks(number, rules))

    def _risks(self, instrument: int, rules: OrderRules) -> ContractRisks:
        market = self._engine.futures.markets.get(instrument)
        if market is None:
            return ContractRisks()
        pages = [page_of_positions(self._engine, market, 0)]
        while pages[-1].HasField("next_account"):
            pages.append(page_of_positions(self._engine, market, pages[-1].next_account))
        return ContractRisks.from_pages(rules, pages)

    def _users(self) -> list[int]:
        """At least the users who have open orders.

        The engine has no list of its accounts.  If the known ones do not have all open orders, the newest orders lead
        to the others.
        """
        engine = self._engine
        open_orders, order_id, _ = engine.totals()
        missing = open_orders - sum(map(engine.order_count, self._accounts))
        while missing and order_id:
            order = engine.order_by_id(order_id)
            if order is not None and order.account not in self._accounts:
                self._accounts.add(order.account)
                missing -= engine.order_count(order.account)
            order_id -= 1
        return [account for account in self._accounts if account < FIRST_FLOW_ACCOUNT]


def pack_marks(contract: Instrument, moves: Sequence[MarkMove]) -> bytes:
    """The batch that makes each of these moves in turn."""
    commands = (
        CommandRecord(FuturesCommand.SET_MARK, instrument=contract.number, price=move.mark, quantity=move.replaced)
        for move in moves
    )
    return pack_batch(b"".join(command.pack() for command in commands), KIND_RULES)


def answer_in(outcome: Outcome) -> bytes:
    """The packed answer to a proposal; raises ClusterError if its session has ended."""
    answer = decode_answer(outcome.result)
    if answer.status is not SESSION_OK:
        raise ClusterError(f"the node has not executed the venue's own orders: {answer.status.name}")
    return whole(answer.payload)


def rejections(answer: bytes) -> list[str]:
    """The reasons of the orders that a packed answer rejects."""
    if ExecType.REJECTED not in exec_types(answer[ANSWER_HEADER_BYTES:]):
        return []
    return [reason_name(each.reason) for each in unpack_answer(answer) if each.exec_type == ExecType.REJECTED]


def _user_order(order: OpenOrder) -> UserOrder:
    return UserOrder(
        order.order_id,
        order.side,
        order.price,
        order.leaves_qty,
        order.stop_price,
        order.activation_price,
        bool(order.trail),
        bool(order.peg),
    )


@contextmanager
def _as_refusal() -> Iterator[None]:
    """Raise what a client would raise for the errors of a node's service."""
    try:
        yield
    except (InvalidArgumentError, NotFoundError) as error:
        raise RefusedError(str(error)) from None
