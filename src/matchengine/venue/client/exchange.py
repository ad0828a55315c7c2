"""The client of the exchange: orders with decimal strings, or packed batches for the hot path."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager
from datetime import date
from functools import partial
from typing import Any, Final, Literal, Unpack, cast

import grpc

from matchengine import compat
from matchengine.errors import (
    DeadlineError,
    FundingError,
    MatchEngineError,
    NoLeaderError,
    RefusedError,
    UnknownOutcomeError,
)
from matchengine.exchange.grants import LAST_ACCOUNT, AccountRange
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.exchange.levels import KEPT_CHOICES
from matchengine.exchange.types import Reason
from matchengine.replication.client.channel_pool import ClusterIdentity, TlsPath
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.session import TIMEOUT_S, WINDOW, SessionClient
from matchengine.replication.contracts.levels import DEADLINES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import trading_time_pb2
from matchengine.v1.cluster_pb2 import StatusRequest, StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.exchange_pb2_grpc import MarketDataStub, OrderEntryStub
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.v1.trading_time_pb2_grpc import TradingTimeStub
from matchengine.venue.client import fundings
from matchengine.venue.client.arguments import (
    LimitArguments,
    LimitsChange,
    OrderTerms,
    RuleArguments,
    decimal_text,
    set_client_id,
    whole_number,
)
from matchengine.venue.client.batch_checks import check_batch, check_commands, check_recv_window
from matchengine.venue.client.complete_reports import add_log_position, complete, is_short
from matchengine.venue.client.exchange_reads import ExchangeReads
from matchengine.venue.client.gathering import MAX_GATHERED, Caller, GatheredBatch, Gathering, too_late
from matchengine.venue.client.journal_queries import JournalQueries
from matchengine.venue.client.order_entry_stream import OrderEntryStream
from matchengine.venue.client.order_wire import Batch as Batch  # noqa: PLC0414
from matchengine.venue.client.order_wire import GatewayBatch, OrderWire, RequestBatch, TimedBatch, timed
from matchengine.venue.client.order_wire import KeyedBatch as KeyedBatch  # noqa: PLC0414
from matchengine.venue.client.reader import ExchangeReader as ExchangeReader  # noqa: PLC0414 - programs import it here
from matchengine.venue.client.sides import NamedSide
from matchengine.venue.order_attributes import ATTRIBUTES

logger = logging.getLogger(__name__)


#: The ``max_unread_bytes`` of gateways.  It has room for the largest message of packed trades, or 2,700 trades.
GATEWAY_UNREAD_BYTES: Final = 128 * 1024


#: In one request.
MAX_FUNDINGS: Final = 1000
#: Each of a trade's two orders can end once while a bust is in flight.
_BUST_ATTEMPTS: Final = 3

BUY: Final = cast("pb.Side", NamedSide.BUY)
SELL: Final = cast("pb.Side", NamedSide.SELL)

#: Good till cancel, immediate or cancel, fill or kill, until the trading day ends.
GTC: Final = pb.TIME_IN_FORCE_GTC
IOC: Final = pb.TIME_IN_FORCE_IOC
FOK: Final = pb.TIME_IN_FORCE_FOK
DAY: Final = pb.TIME_IN_FORCE_DAY

_CHOICES_ARE_NOT_KEPT: Final = (
    "the cluster is at machine level %(level)d, where an amendment turns off post-only and self-trade prevention "
    "unless it repeats them; give post_only= and self_trade= to replace(), or run `matchengine cluster upgrade`"
)
_FEE_MODES: Final = {"quote": pb.FEE_MODE_QUOTE, "received": pb.FEE_MODE_RECEIVED}


class ExchangeClient(SessionClient[Batch, pb.SubmitResponse]):
    """A client that sends orders and administrative commands to an exchange, in one session.

    Use it with ``async with``.  Most methods take prices and quantities as decimal strings.  Concurrent calls share log
    entries, so one client for many coroutines is much faster than a client for each.  :meth:`submit`, :meth:`apply` and
    :meth:`slices` instead send one batch unchanged, which must fit in a log entry.

    A rejected order is a report, not an exception.  A call that waits ``timeout_s`` without a response raises
    UnknownOutcomeError, and its command may still take effect once.  Orders are placed for ``account``, and ``cluster``
    is a :class:`matchengine.ClusterIdentity`; see :class:`matchengine.Client` for the other common arguments.

    With ``recv_window_s``, an order, amendment or cancel is executed within that many seconds of its call, or never:
    then the call raises DeadlineError, and :meth:`submit` and :meth:`slices` return the status ``LATE``.  So after an
    UnknownOutcomeError, wait until two seconds after the window has ended, and a read will show the final outcome.
    Calls that share a batch share its earliest deadline.  A window needs library level 6, and excludes ``order_entry``.

    With ``order_entry``, the client uses binary order entry (``docs/specifications/protocol.md``), which every node
    must offer.  It is faster for single orders but accepts only packed batches: orders with decimal strings raise
    TypeError.

    With ``brief``, orders with decimal strings return only rejections and the final report of a mass cancellation.
    This saves the client and the leader much work if you subscribe to the account's reports anyway.

    With ``full``, they return full reports like :meth:`ExchangeReader.reports`, including the order's quantity,
    attributes and average price, and the account's balances.  The client completes the short reports of older nodes,
    except in :meth:`submit` and :meth:`slices`.
    """

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        account: int = 1,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        window: int = WINDOW,
        tls: TlsPath = "",
        order_entry: bool = False,
        brief: bool = False,
        full: bool = False,
        cluster: ClusterIdentity | None = None,
        recv_window_s: float | None = None,
    ) -> None:
        if recv_window_s is not None:
            check_recv_window(recv_window_s, order_entry=order_entry)
        wire = OrderWire(brief=brief, full=full)
        new_stream = OrderEntryStream if order_entry else None
        super().__init__(
            wire,
            addresses,
            name=name,
            timeout_s=timeout_s,
            window=window,
            tls=tls,
            new_stream=new_stream,
            cluster=cluster,
        )
        self.account = account
        self._recv_window_s = recv_window_s
        self._leader_clock = wire.leader_clock
        self._is_packed_only = order_entry
        self._has_checked_level = False
        self._gathering = Gathering(self._send_gathered)
        self._is_full = full

    async def open(self) -> None:
        """Find the leader and open the session; raises NoLeaderError, SessionRefusedError or WrongClusterError.

        Raises RefusedError for a ``recv_window_s`` that the cluster cannot enforce.
        """
        await super().open()
        if self._recv_window_s is None:
            return
        if not await self._read_leader_clock(self.timeout_s):
            raise NoLeaderError(f"recv_window_s: the leader at {self.session.leader} has not told its time")
        if not self._leader_clock.is_known:
            raise RefusedError(
                f"recv_window_s: this needs feature level {DEADLINES}.0; upgrade the nodes, and run "
                "`matchengine cluster upgrade`"
            )

    async def _read_leader_clock(self, timeout_s: float) -> bool:
        """Learn the leader's clock if the cluster enforces deadlines; returns whether the leader has answered."""
        sent_ns = time.monotonic_ns()
        status = await self._leader_status(timeout_s)
        if status is not None and status.active_levels.library >= DEADLINES:
            self._leader_clock.observe(sent_ns, status.time, time.monotonic_ns())
        return status is not None

    def _window_end_ns(self) -> int:
        """The deadline of a call that begins now; 0 for none."""
        return 0 if self._recv_window_s is None else time.monotonic_ns() + round(self._recv_window_s * 1e9)

    async def submit(self, command: Batch) -> asyncio.Future[pb.SubmitResponse]:
        """Wait for room in the window, queue one batch, and return a future for its response."""
        return await super().submit(timed(command, self._window_end_ns()))

    async def slices(self, command: Batch) -> AsyncIterator[pb.SubmitResponse]:
        """Send one batch and yield its response in slices; raises UnknownOutcomeError like :meth:`apply`."""
        responses = cast("AsyncGenerator[pb.SubmitResponse]", super().slices(timed(command, self._window_end_ns())))
        async with aclosing(responses):
            async for response in responses:
                yield response

    async def apply(self, command: Batch) -> pb.SubmitResponse:
        """Send one batch and return its response; raises UnknownOutcomeError after ``timeout_s`` of silence."""
        response = await super().apply(timed(command, self._window_end_ns()))
        if response.status == SESSION_STATUS_LATE:
            raise too_late()
        if self._is_full and not isinstance(command, bytes | GatewayBatch | RequestBatch | TimedBatch):
            add_log_position(response)
            commands = command.commands if isinstance(command, KeyedBatch) else command
            await self._complete(response.reports, commands)
        return response

    async def _send_gathered(self, batch: GatheredBatch) -> None:
        take = partial(batch.take, is_full=self._is_full)
        await (await self.session.submit(timed(batch.commands, batch.earliest_deadline_ns), take, keeps=False))

    async def _complete(
        self, reports: Sequence[pb.Report], commands: Sequence[pb.Command], deadline_s: float = 0
    ) -> None:
        """With ``full``, complete the reports that are not; by default within ``timeout_s``."""
        if self._is_full and any(map(is_short, reports)):
            reads = ExchangeReads(self.nodes, self.timeout_s)
            deadline_s = deadline_s or asyncio.get_running_loop().time() + self.timeout_s
            await complete(reports, commands, JournalQueries(reads.beginning_at(self.session.leader)), deadline_s)

    def check(self, command: Batch) -> None:
        """Raise RefusedError if the batch is empty or too large, and TypeError if it is not a batch."""
        self._require_packed(command)
        check_batch(command)

    def _require_packed(self, command: Batch) -> None:
        """Raise TypeError for commands with decimal strings if the client uses binary order entry."""
        if self._is_packed_only and not isinstance(command, bytes):
            raise TypeError(
                f"batch: {type(command).__name__} is not bytes; with order_entry=True the client takes packed batches "
                "only (docs/specifications/layout.md); omit order_entry to send decimal strings"
            )

    # --- orders ----------------------------------------------------------------------------

    async def send(self, commands: Sequence[pb.Command]) -> list[pb.Report]:
        """Send any number of commands in order, and return their reports, whose ``command`` indexes ``commands``.

        Concurrent calls execute in the order in which they were made, but a call with more than MAX_GATHERED commands
        (half as many with conditions) is split, and other calls may run between its parts.  Raises RefusedError for an
        oversized command, and UnknownOutcomeError if no report arrives for ``timeout_s``.
        """
        return await self._send(commands, self._window_end_ns())

    async def _send(self, commands: Sequence[pb.Command], window_end_ns: int) -> list[pb.Report]:
        self._require_packed(commands)
        check_commands(commands)
        reports: list[pb.Report] = []
        most = MAX_GATHERED // 2  # conditions take another record
        if len(commands) > most and not any(command.HasField("conditions") for command in commands):
            most = MAX_GATHERED
        try:
            for start in range(0, len(commands), most):
                self.session.require_open()
                caller = Caller(commands[start : start + most], start, self.timeout_s, window_end_ns)
                reports += cast("list[pb.Report]", await self._gathering.add(caller))  # only keyed callers get rows
        except TimeoutError:
            raise self._no_answer() from None
        except DeadlineError as error:
            if start:
                text = f"the first {start} commands were executed; the others missed their window, and never will be"
                raise UnknownOutcomeError(text) from error
            raise
        await self._complete(reports, commands)
        return reports

    async def new_order(
        self,
        symbol: str,
        side: pb.Side,
        quantity: str,
        price: str,
        *,
        cl_ord_id: int | str,
        time_in_force: pb.TimeInForce = GTC,
        conditions: pb.Conditions | None = None,
        **terms: Unpack[OrderTerms],
    ) -> list[pb.Report]:
        """Place a limit order, or a stop-limit order if ``stop_price`` is given, and return its reports.

        In all methods, ``cl_ord_id`` is a positive integer or a string of up to 36 characters.  With a ``peg``,
        ``price`` may be ``""``.  ``conditions`` are checked atomically with the order, and can cancel another order
        first (``docs/reference/orders.md``).  Raises TypeError or ValueError for a malformed argument.
        """
        # Filled in place, because a NewOrder made before its command is copied: a tenth of the client's time per order.
        command = pb.Command(account=self.account, conditions=conditions)
        order = command.new_order
        set_client_id(order, "", cl_ord_id)
        order.symbol = symbol
        order.side = side
        order.ord_type = pb.ORD_TYPE_LIMIT
        order.time_in_force = time_in_force
        order.price = decimal_text("price", price)
        order.quantity = decimal_text("quantity", quantity)
        if terms:
            _set_terms(order, compat.order_terms(terms))
        return await self.send([command])

    async def market_order(
        self,
        symbol: str,
        side: pb.Side,
        quantity: str = "",
        *,
        cl_ord_id: int | str,
        time_in_force: pb.TimeInForce | None = None,
        conditions: pb.Conditions | None = None,
        **terms: Unpack[OrderTerms],
    ) -> list[pb.Report]:
        """Place a market order, or a stop order if ``stop_price`` is given, and return its reports.

        Give either ``quantity`` or ``amount``.  Any unfilled remainder is cancelled.  ``time_in_force`` defaults to GTC
        for a stop order and to IOC otherwise.  Unless it is IOC or FOK, the order can take part in an auction.
        """
        if time_in_force is None:
            time_in_force = GTC if terms.get("stop_price") or terms.get("trail") or terms.get("expire_time") else IOC
        order = pb.NewOrder(
            symbol=symbol,
            side=side,
            ord_type=pb.ORD_TYPE_MARKET,
            time_in_force=time_in_force,
            quantity=decimal_text("quantity", quantity),
        )
        set_client_id(order, "", cl_ord_id)
        _set_terms(order, terms)
        return await self.send([pb.Command(account=self.account, new_order=order, conditions=conditions)])

    async def cancel_all(self, symbol: str = "", side: pb.Side = pb.SIDE_UNSPECIFIED) -> list[pb.Report]:
        """Cancel all of the account's orders, optionally only in one instrument or on one side.

        Returns the reports.  The last report, of type "r", contains the number of cancelled orders.
        """
        request = pb.CancelAll(symbol=symbol, side=side)
        return await self.send([pb.Command(account=self.account, cancel_all=request)])

    async def cancel_all_after(self, seconds: float) -> None:
        """Cancel all of the account's orders after ``seconds``, unless another call resets the timer; 0 stops it.

        Raises RefusedError if the exchange rejects the timer, for example because its feature level is too low.
        """
        request = pb.CancelAll(after=round(seconds * 1e9))
        (report,) = await self.send([pb.Command(account=self.account, cancel_all=request)])
        if report.reason:
            raise RefusedError(f"cancel all after {seconds:g} s: {report.reason}")

    @asynccontextmanager
    async def cancel_on_disconnect(self, seconds: float) -> AsyncGenerator[None]:
        """Within the block, have the exchange cancel the account's orders if this client is silent for ``seconds``.

        The client renews :meth:`cancel_all_after` in the background; it logs a failed renewal and keeps trying.  If the
        block ends without an exception, the timer is stopped and the orders stay open.
        """

        async def go_on() -> None:
            while True:
                await asyncio.sleep(seconds / 3)
                try:
                    await self.cancel_all_after(seconds)
                except MatchEngineError as error:
                    where = {"account": self.account, "error": error}
                    logger.warning("the orders of account %(account)s may be cancelled soon: %(error)s", where)

        await self.cancel_all_after(seconds)
        renewing = asyncio.create_task(go_on())
        try:
            yield
        finally:
            renewing.cancel()
            await asyncio.wait([renewing])
        await self.cancel_all_after(0)

    async def cancel(self, cl_ord_id: int | str = 0, *, conditions: pb.Conditions | None = None) -> list[pb.Report]:
        """Cancel an open order, named by ``cl_ord_id`` or by ``order_id`` in ``conditions``; return the reports."""
        request = pb.CancelOrder()
        set_client_id(request, "orig_", cl_ord_id)
        return await self.send([pb.Command(account=self.account, cancel=request, conditions=conditions)])

    async def reduce(self, symbol: str, cl_ord_id: int | str, quantity: str) -> list[pb.Report]:
        """Reduce an open order by ``quantity``, keeping its place in the queue, and return the reports."""
        change = pb.ReduceOrder(quantity=decimal_text("quantity", quantity))
        set_client_id(change, "orig_", cl_ord_id)
        return await self.send([pb.Command(account=self.account, symbol=symbol, reduce=change)])

    async def replace(
        self,
        symbol: str,
        cl_ord_id: int | str = 0,
        quantity: str = "",
        price: str = "",
        *,
        new_cl_ord_id: int | str = 0,
        quantity_is_leaves: bool = False,
        lose_place: bool = False,
        post_only: bool | None = None,
        self_trade: pb.SelfTrade | None = None,
        stop_price: str = "",
        conditions: pb.Conditions | None = None,
    ) -> list[pb.Report]:
        """Change the price, quantity or stop price of an open order, and return the reports.

        Omitted values stay unchanged.  ``quantity`` is the new total including fills, or with ``quantity_is_leaves``
        the new open quantity.  ``lose_place`` moves the order to the back of the queue.  ``post_only=False`` and
        ``self_trade=SELF_TRADE_ALLOWED`` turn those protections off.  Below machine level 8, omitting them also turns
        them off, and the client logs a warning.
        """
        change = pb.ReplaceOrder(
            stop_price=decimal_text("stop_price", stop_price),
            price=decimal_text("price", price),
            quantity=decimal_text("quantity", quantity),
            quantity_is_leaves=quantity_is_leaves,
            lose_place=lose_place,
            post_only=post_only,
            self_trade=self_trade,
            keep_post_only=post_only is None,
            keep_self_trade=self_trade is None,
            set_choices=True,
        )
        set_client_id(change, "orig_", cl_ord_id)
        set_client_id(change, "", new_cl_ord_id)
        reports = await self.send(
            [pb.Command(account=self.account, symbol=symbol, replace=change, conditions=conditions)]
        )
        # Only afterwards: to wait for the level first would let later calls overtake this one.
        if (change.keep_post_only or change.keep_self_trade) and not self._has_checked_level:
            self._has_checked_level = True
            if (level := await self._machine_level()) and level < KEPT_CHOICES:
                logger.warning(_CHOICES_ARE_NOT_KEPT, {"level": level})
        return reports

    async def _machine_level(self) -> int | None:
        """That of the cluster, or None if the leader does not answer."""
        status = await self._leader_status(ATTEMPT_S)
        return None if status is None else status.active_levels.machine

    async def _leader_status(self, timeout_s: float) -> StatusResponse | None:
        """None if the leader does not answer."""
        stub = ClusterStub(self.channels.get(self.session.leader))
        try:
            status: StatusResponse = await stub.Status(StatusRequest(), timeout=timeout_s)
        except grpc.aio.AioRpcError:
            return None
        return status

    # --- instruments -----------------------------------------------------------------------

    async def add_instrument(self, symbol: str, tick_size: str, lot_size: str) -> pb.AddInstrumentResponse:
        """Create an instrument and return the response, whose ``reason`` is set if the exchange refused."""
        return await self._define("AddInstrument", _definition(symbol, tick_size, lot_size))

    async def change_instrument(self, symbol: str, tick_size: str = "", lot_size: str = "") -> pb.AddInstrumentResponse:
        """Change the tick size, lot size or both of an instrument without open orders.

        The instrument gets a new number, and keeps its positions, limits and rules.  Returns the response, whose
        ``reason`` is set if the exchange refused.
        """
        return await self._define("ChangeInstrument", _definition(symbol, tick_size, lot_size))

    async def delist_instrument(self, symbol: str) -> pb.AddInstrumentResponse:
        """Delist an instrument without open orders, and return the response, whose ``reason`` is set if refused."""
        return await self._define("DelistInstrument", pb.DelistInstrumentRequest(symbol=symbol))

    async def _define(
        self, method: str, request: pb.AddInstrumentRequest | pb.DelistInstrumentRequest
    ) -> pb.AddInstrumentResponse:
        response: pb.AddInstrumentResponse = await self._unary_call(
            method, request, f"this may still happen to {request.symbol}"
        )
        return response

    async def set_rules(self, symbol: str, *, cancel_orders: bool = False, **rules: Unpack[RuleArguments]) -> None:
        """Set an instrument's rules; an empty string or 0 removes a rule.

        A new phase begins after the other rules are set.  ``cancel_orders`` then cancels every account's open orders in
        the instrument.  Raises RefusedError for an invalid value.
        """
        fields: dict[str, Any] = dict(rules)
        if (rules.get("maker_fee") or 0) < 0:
            fields["maker_rebate"] = -fields.pop("maker_fee")
        request = pb.SetRulesRequest(symbol=symbol, rules=pb.InstrumentRules(**fields), cancel_orders=cancel_orders)
        await self._set("SetRules", request, f"rules of {symbol}")

    async def set_limits(self, account: int, symbol: str = "", **limits: Unpack[LimitArguments]) -> None:
        """Set an account's limits in one instrument or in all; an empty string, 0 or False removes a limit.

        Raises RefusedError for an invalid value.
        """
        request = pb.SetLimitsRequest(account=account, symbol=symbol, limits=pb.AccountLimits(**limits))
        await self._set("SetLimits", request, f"limits of account {account}")

    async def _set(self, method: str, request: Any, what: str) -> None:
        response = await self._unary_call(method, request, f"the {what} may still be set")
        if response.reason:
            raise RefusedError(f"{what}: {response.reason}")

    async def set_many_limits(self, changes: Iterable[LimitsChange]) -> None:
        """Apply changes such as ``{"account": 7, "symbol": "ACME", "max_position": "500"}`` in order.

        Each change works like :meth:`set_limits` and is safe to repeat.  One round trip carries MAX_COMMANDS limits.
        Raises RefusedError, which names the first invalid change and the number of changes made.
        """
        made = 0
        # All of them first, so that none is made if one has a wrong name or type.
        for request in [*_limit_requests(changes)]:
            try:
                response = await self._unary_call("SetManyLimits", request, "any of the limits may be set")
            except RefusedError as error:
                raise type(error)(f"{error}; {made} changes were made") from None
            made += len(request.changes) - len(response.reasons)
            if response.reasons:
                first, reason = min(response.reasons.items())
                account = request.changes[first].account
                raise RefusedError(f"limits of account {account}: {reason}; {made} changes were made")

    async def grant(self, trader: str, accounts: Iterable[AccountRange]) -> None:
        """Grant a trader more accounts, given as (first, last) ranges; raises RefusedError for an invalid value."""
        await self._set_grants(trader, accounts, revoke=False)

    async def revoke(self, trader: str, accounts: Iterable[AccountRange] = ((0, LAST_ACCOUNT),)) -> None:
        """Revoke a trader's accounts, by default all of them; every node refuses the trader's later orders for them."""
        await self._set_grants(trader, accounts, revoke=True)

    async def _set_grants(self, trader: str, accounts: Iterable[AccountRange], *, revoke: bool) -> None:
        ranges = [pb.AccountRange(first=first, last=last) for first, last in accounts]
        request = pb.SetGrantsRequest(trader=trader, accounts=ranges, revoke=revoke)
        await self._set("SetGrants", request, f"accounts of trader {trader}")

    async def change_gateway_sessions(self, changes: Sequence[pb.GatewaySessionChange]) -> list[pb.GatewaySession]:
        """Change sessions between gateways and their clients, and return each session's state after its change.

        Raises RefusedError if the cluster's feature level is too low.
        """
        request = pb.ChangeGatewaySessionsRequest(changes=changes)
        response = await self._unary_call("ChangeGatewaySessions", request, "sessions of gateways may still change")
        return list(response.sessions)

    # --- money -----------------------------------------------------------------------------

    async def add_asset(self, symbol: str, decimals: int) -> None:
        """Create an asset with 0 to 18 decimals.  Safe to repeat; raises RefusedError for an invalid value."""
        request = pb.AddAssetRequest(symbol=symbol, decimals=whole_number("decimals", decimals))
        _require_done(await self._unary_call("AddAsset", request, f"the asset {symbol} may still be added"))

    async def set_assets(
        self,
        symbol: str,
        base: str,
        quote: str,
        *,
        fee_account: int = 0,
        fee_mode: Literal["quote", "received"] = "quote",
        max_fee: int = 0,
    ) -> None:
        """Set an instrument's ``base`` and ``quote`` assets, so that its orders need funds and its trades move them.

        Fees go to ``fee_account``.  ``fee_mode`` selects whether they are paid in the quote asset, at rates of up to
        ``max_fee`` millionths, or in the asset received.  Raises RefusedError for an invalid value, or if the
        instrument has open orders.
        """
        if fee_mode not in _FEE_MODES:
            raise ValueError(f"fee_mode: {fee_mode!r} is neither 'quote' nor 'received'")
        assets = pb.InstrumentAssets(
            base=base,
            quote=quote,
            fee_mode=_FEE_MODES[fee_mode],
            max_fee=whole_number("max_fee", max_fee),
            fee_account=whole_number("fee_account", fee_account),
        )
        request = pb.SetAssetsRequest(symbol=symbol, assets=assets)
        _require_done(await self._unary_call("SetAssets", request, f"the assets of {symbol} may still be set"))

    async def deposit(
        self, account: int, asset: str, amount: str, *, source: str = "", number: int = 0
    ) -> pb.FundingOutcome:
        """Credit an account and return the outcome; raises FundingError if the exchange refuses.

        Give a ``source`` and a ``number`` (counted from 1 for each source) to make the instruction idempotent: it
        executes once, however often any program sends it.  Without them, each call executes once, even across a
        failover, but must not be repeated after an UnknownOutcomeError.
        """
        return await self._fund_one(fundings.deposit(account, asset, amount, source=source, number=number))

    async def transfer(
        self, account: int, to_account: int, asset: str, amount: str, *, source: str = "", number: int = 0
    ) -> pb.FundingOutcome:
        """Move free funds to another account.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.transfer(account, to_account, asset, amount, source=source, number=number))

    async def withdraw(
        self, account: int, asset: str, amount: str, *, source: str = "", number: int = 0
    ) -> pb.FundingOutcome:
        """Lock free funds until the withdrawal is posted or voided.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.withdraw(account, asset, amount, source=source, number=number))

    async def post_withdrawal(self, source: str, number: int) -> pb.FundingOutcome:
        """Complete a withdrawal: its funds leave the exchange.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.post_withdrawal(source, number))

    async def void_withdrawal(self, source: str, number: int) -> pb.FundingOutcome:
        """Cancel a withdrawal, which unlocks its funds.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.void_withdrawal(source, number))

    async def fund(self, instructions: Iterable[pb.Funding]) -> list[pb.FundingOutcome]:
        """Execute instructions built with ``matchengine.fundings``, in order and once each; return their outcomes.

        They are sent in batches of 1,000.  If the exchange refuses some, it still executes the others, and the call
        raises FundingError with all outcomes.  A malformed instruction raises RefusedError; neither its batch nor later
        batches are executed.
        """
        waiting = list(instructions)
        outcomes: list[pb.FundingOutcome] = []
        for start in range(0, len(waiting), MAX_FUNDINGS):
            request = pb.FundRequest(fundings=waiting[start : start + MAX_FUNDINGS])
            try:
                outcomes += (await self._unary_call("Fund", request, _timeout_hint_for(request))).outcomes
            except RefusedError as error:
                if not start:
                    raise
                before = "those before were executed"
                if any(each.reason for each in outcomes):
                    before += f", except for {FundingError(outcomes)}"
                raise type(error)(f"{error} (counted from {start}; {before})") from None
        if any(each.reason for each in outcomes):
            raise FundingError(outcomes)
        return outcomes

    async def _fund_one(self, instruction: pb.Funding) -> pb.FundingOutcome:
        return (await self.fund([instruction]))[0]

    async def bust(self, trade_id: int, *, covering_account: int | None = None) -> None:
        """Reverse a trade, including its fees, without changing the last price.

        Orders that lock funds which a party must return are cancelled, newest first.  ``covering_account`` takes over
        the lots that the party still cannot return.  Raises RefusedError if that account is needed but is missing or
        lacks the funds, or if the trade is already busted.
        """
        request = pb.BustRequest(trade_id=whole_number("trade_id", trade_id, bits=64))
        if covering_account is not None:
            request.covering_account = whole_number("covering_account", covering_account)
        for _ in range(_BUST_ATTEMPTS):
            response = await self._unary_call("Bust", request, f"trade {trade_id} may still be busted")
            if response.reason != Reason.ORDER_HAS_ENDED.name:
                break
        _require_done(response)

    async def freeze(self, account: int) -> None:
        """Block an account's withdrawals and outgoing transfers until :meth:`unfreeze` is called.

        The account can still trade unless :meth:`set_limits` blocks it, and its open withdrawals can still be posted or
        voided.  Raises RefusedError if the exchange refuses.
        """
        await self._set_frozen(account, is_frozen=True)

    async def unfreeze(self, account: int) -> None:
        """Allow an account's withdrawals and transfers again.  With certificates, this requires an administrator."""
        await self._set_frozen(account, is_frozen=False)

    async def _set_frozen(self, account: int, *, is_frozen: bool) -> None:
        request = pb.SetFrozenRequest(account=whole_number("account", account), frozen=is_frozen)
        timeout_hint = f"account {account} may still be {'frozen' if is_frozen else 'unfrozen'}"
        _require_done(await self._unary_call("SetFrozen", request, timeout_hint))

    # --- time ------------------------------------------------------------------------------

    async def set_calendar(
        self,
        name: str,
        *,
        phases: Sequence[str],
        time_zone: str = "UTC",
        weekdays: Sequence[str] = (),
        holidays: Sequence[date | str] = (),
        half_days: Sequence[date | str] = (),
        half_day_phases: Sequence[str] = (),
    ) -> None:
        """Add a calendar or replace its definition (``docs/reference/calendars.md``).

        An identical definition has no effect.

        ``phases`` is a list like ``["09:30 continuous", "16:00 closed"]``.  Raises RefusedError for an invalid value.
        """
        definition = trading_time_pb2.CalendarDefinition(
            time_zone=time_zone,
            phases=_texts("phases", phases),
            weekdays=_texts("weekdays", weekdays),
            holidays=_texts("holidays", holidays),
            half_days=_texts("half_days", half_days),
            half_day_phases=_texts("half_day_phases", half_day_phases),
        )
        await self._change_calendar(
            "SetCalendar", trading_time_pb2.SetCalendarRequest(name=name, definition=definition)
        )

    async def assign_calendar(self, name: str, symbols: Sequence[str]) -> None:
        """Assign a calendar to instruments, or none if ``name`` is empty; raises RefusedError for an unknown name."""
        request = trading_time_pb2.AssignCalendarRequest(name=name, symbols=_texts("symbols", symbols))
        await self._change_calendar("AssignCalendar", request)

    async def remove_calendar(self, name: str) -> None:
        """Remove a calendar if it exists; raises RefusedError if it is still assigned to an instrument."""
        await self._change_calendar("RemoveCalendar", trading_time_pb2.RemoveCalendarRequest(name=name))

    async def _change_calendar(self, method: str, request: Any) -> None:
        response = await self._unary_call(method, request, "the calendars may still change", TradingTimeStub)
        if response.refusal:
            raise RefusedError(f"calendar {request.name!r}: {response.refusal}")

    async def repair_time(self) -> int:
        """Set the exchange's time back if it is ahead of the nodes' clocks; return the correction in nanoseconds."""
        request = trading_time_pb2.RepairTimeRequest()
        response = await self._unary_call("RepairTime", request, "time may still be set back", TradingTimeStub)
        return int(response.set_back)

    async def _unary_call(self, method: str, request: Any, timeout_hint: str, stub: Any = OrderEntryStub) -> Any:
        """The response to a command that is not part of the stream.

        ``request`` is complete but for its numbers: an error while it is made must not cost the session one.
        """

        async def call(channel: grpc.aio.Channel, session_id: int, sequence: int, acknowledged: int) -> Any:
            request.session_id, request.sequence, request.acknowledged = session_id, sequence, acknowledged
            try:
                if isinstance(request, pb.SetRulesRequest) and request.rules.maker_rebate:
                    # A leader that knows no assets would ignore the rebate, and set the other rules.
                    await MarketDataStub(channel).Assets(pb.AssetsRequest())
                return await getattr(stub(channel), method)(request)
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                    raise
                # Still an error of gRPC, by which the session judges whether it can use the sequence again.
                text = f"{method}: the leader is too old for this call, or is not an exchange; upgrade the nodes"
                raise grpc.aio.AioRpcError(error.code(), grpc.aio.Metadata(), grpc.aio.Metadata(), text) from error

        try:
            async with asyncio.timeout(self.timeout_s):
                return await self.session.alone(call)
        except TimeoutError:
            raise UnknownOutcomeError(f"no answer within {self.timeout_s:g} s; {timeout_hint}") from None


def _timeout_hint_for(request: pb.FundRequest) -> str:
    if all(each.source for each in request.fundings):
        return "the money may still move; send the same sources and numbers again to learn whether it has"
    return "the money may still move; without a source and a number, a retry may move it twice"


def _require_done(response: pb.AssetsChangeResponse | pb.BustResponse) -> None:
    if response.reason:
        raise RefusedError(f"{response.reason}: {response.text}")


def _texts(field: str, values: Sequence[object]) -> list[str]:
    if isinstance(values, str):
        raise TypeError(f"{field}: {values!r:.60} is a single string; pass a list")
    return [*map(str, values)]


def _definition(symbol: str, tick_size: str, lot_size: str) -> pb.AddInstrumentRequest:
    return pb.AddInstrumentRequest(
        symbol=symbol, tick_size=decimal_text("tick_size", tick_size), lot_size=decimal_text("lot_size", lot_size)
    )


def _limit_requests(changes: Iterable[LimitsChange]) -> Iterator[pb.SetManyLimitsRequest]:
    """The changes in as few requests as hold them."""
    request, room = pb.SetManyLimitsRequest(), MAX_COMMANDS
    for position, change in enumerate(changes):
        limits: dict[str, Any] = dict(change)
        account, symbol = limits.pop("account", None), limits.pop("symbol", "")
        if account is None:
            raise ValueError(f"changes: change {position} has no account")
        if len(limits) > room and request.changes:
            yield request
            request, room = pb.SetManyLimitsRequest(), MAX_COMMANDS
        try:
            request.changes.add(account=account, symbol=symbol, limits=pb.AccountLimits(**limits))
        except (TypeError, ValueError) as error:
            raise type(error)(f"changes: {change!r:.200}: {error}") from None
        room -= len(limits)
    if request.changes:
        yield request


def _set_terms(order: pb.NewOrder, terms: OrderTerms) -> None:
    for field, value in terms.items():
        if field == "partner" and isinstance(value, str):
            order.partner_text_id = value
        else:
            is_decimal = field in ATTRIBUTES and ATTRIBUTES[field].is_decimal
            setattr(order, field, decimal_text(field, value) if is_decimal else value)
    if order.expire_time:
        # GTC is the default, so it stands for "not given".
        if order.time_in_force not in (GTC, pb.TIME_IN_FORCE_GTD):
            given = pb.TimeInForce.Name(order.time_in_force).removeprefix("TIME_IN_FORCE_")
            raise ValueError(
                f"expire_time: an order that ends at {order.expire_time} has the time in force GTD, and cannot be "
                f"{given} as well; give only one of them"
            )
        order.time_in_force = pb.TIME_IN_FORCE_GTD
    if order.stop_price or order.trail:
        order.ord_type = pb.ORD_TYPE_STOP if order.ord_type == pb.ORD_TYPE_MARKET else pb.ORD_TYPE_STOP_LIMIT
