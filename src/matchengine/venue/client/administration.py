"""The client's commands that are not orders: instruments, limits, grants, money and calendars.

Rules of this file.  Each of these commands takes a sequence number of the session, in one queue with the orders.  It
travels on their gRPC stream.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import date
from typing import Any, Final, Literal, Unpack, cast

from google.protobuf.message_factory import GetMessageClass

from matchengine.errors import FundingError, NoLeaderError, NotSentError, RefusedError, UnknownOutcomeError
from matchengine.exchange.decimals import MAX_TEXT
from matchengine.exchange.grants import LAST_ACCOUNT, AccountRange
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.exchange.types import Reason
from matchengine.replication.client.commands.session_client import SessionClient
from matchengine.replication.ingress.request_ids import above_share, used_for_another
from matchengine.replication.transport.grpc_endpoints import MAX_REQUEST_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import trading_time_pb2
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client import fundings
from matchengine.venue.client.account_fees import fees_request
from matchengine.venue.client.arguments import (
    DecimalValue,
    FeeArguments,
    LimitArguments,
    LimitsChange,
    RuleArguments,
    decimal_text,
    rules_message,
    whole_number,
    with_decimal_texts,
)
from matchengine.venue.client.exchange_reads import ExchangeReads
from matchengine.venue.client.order_wire import Batch, MethodCall

#: In one request.
MAX_FUNDINGS: Final = 1000
#: Each of a trade's two orders can end once while a bust is in flight.
_BUST_ATTEMPTS: Final = 3
#: The pause between two reads of an unfinished redemption.
_REDEMPTION_POLL_S: Final = 0.05
#: A larger request would end the stream.  The rest of a message is for the method's name and the session's numbers.
_MAX_CALL_BYTES: Final = MAX_REQUEST_BYTES - 1024
_ORDER_ENTRY: Final = pb.DESCRIPTOR.services_by_name["OrderEntry"]
_TRADING_TIME: Final = trading_time_pb2.DESCRIPTOR.services_by_name["TradingTime"]
_FEE_MODES: Final = {"quote": pb.FEE_MODE_QUOTE, "received": pb.FEE_MODE_RECEIVED}
#: The rule behind each reason for which a setting can be refused, where its name does not tell.
_RULES_OF_SETTINGS: Final = {
    "NOT_FOR_CONTRACTS": (
        "a contract can only be halted, and have price limits, a maximum quantity, a collar and anonymity"
    ),
    "PAST_CLOSING_TIME": (
        "no phase can begin after closes_at, but any other rules were set; give a later closes_at with the phase"
    ),
}


class AdministrationClient(SessionClient[Batch, pb.SubmitResponse]):
    """The base class of :class:`matchengine.ExchangeClient`, which adds orders."""

    # --- instruments -----------------------------------------------------------------------

    async def add_instrument(
        self,
        symbol: str,
        tick_size: DecimalValue,
        lot_size: DecimalValue,
        *,
        base: str = "",
        quote: str = "",
        fee_account: int = 0,
        fee_mode: Literal["quote", "received"] = "quote",
        max_fee: int = 0,
        relist: bool = False,
        **rules: Unpack[RuleArguments],
    ) -> pb.AddInstrumentResponse:
        """Create an instrument and return the response, whose ``reason`` is set if the exchange refused.

        With ``base`` and ``quote``, the instrument has its assets from the start; :meth:`set_assets` describes them and
        the fee arguments.  ``rules`` are the keywords of :meth:`set_rules`, such as ``closes_at``, and hold from the
        first order on.  Raises RefusedError for an invalid value, and lists nothing then.

        A call with assets or rules is safe to repeat.  If the instrument is listed with these sizes and assets,
        ``repeated`` is set, and its rules stay as they are.  A delisted symbol is refused unless you pass ``relist``.
        """
        plain = _definition(symbol, tick_size, lot_size)
        assets = _assets(base, quote, fee_account, fee_mode, max_fee)
        message = rules_message(rules)
        has_assets = assets != pb.InstrumentAssets()
        has_rules = bool(message.ListFields())
        if not has_assets and not has_rules:
            return await self._define("AddInstrument", plain)
        if has_assets and not (base and quote):
            raise ValueError(f"base and quote: {base!r} and {quote!r} are not two assets; give both")
        request = pb.AddSpotInstrumentRequest(
            symbol=symbol,
            tick_size=plain.tick_size,
            lot_size=plain.lot_size,
            assets=assets if has_assets else None,
            relist=relist,
            rules=message if has_rules else None,
        )
        return await self._define("AddInstrumentWithRules" if has_rules else "AddSpotInstrument", request)

    async def change_instrument(
        self, symbol: str, tick_size: DecimalValue = "", lot_size: DecimalValue = ""
    ) -> pb.AddInstrumentResponse:
        """Change the tick size, lot size or both of an instrument without open orders.

        The instrument gets a new number, and keeps its positions, limits and rules.  Returns the response, whose
        ``reason`` is set if the exchange refused.
        """
        return await self._define("ChangeInstrument", _definition(symbol, tick_size, lot_size))

    async def delist_instrument(self, symbol: str, *, cancel_orders: bool = False) -> pb.AddInstrumentResponse:
        """Delist an instrument without open orders, and return the response, whose ``reason`` is set if refused.

        ``cancel_orders`` first halts the instrument and cancels its orders.  Such a call is safe to repeat after a
        crash at any step: if the instrument is delisted already, ``repeated`` is set instead of ``reason``.
        """
        response = await self._define("DelistInstrument", pb.DelistInstrumentRequest(symbol=symbol))
        if not cancel_orders:
            return response
        if response.reason == Reason.ORDERS_ARE_OPEN.name:
            # Another worker may have delisted it meanwhile.  The next response says so, or that orders are still open.
            with suppress(RefusedError):
                await self.set_rules(symbol, phase=pb.PHASE_HALTED, cancel_orders=True)
            response = await self.delist_instrument(symbol)
        if response.reason == Reason.INSTRUMENT_DELISTED.name:
            response.reason = ""
            response.repeated = True
        return response

    async def _define(
        self, method: str, request: pb.AddInstrumentRequest | pb.AddSpotInstrumentRequest | pb.DelistInstrumentRequest
    ) -> pb.AddInstrumentResponse:
        response: pb.AddInstrumentResponse = await self._unary_call(
            method, request, f"this may still happen to {request.symbol}"
        )
        return response

    async def set_rules(self, symbol: str, *, cancel_orders: bool = False, **rules: Unpack[RuleArguments]) -> None:
        """Set an instrument's rules.  ``""`` removes a price, a quantity or a notional, and 0 removes any other rule.

        A new phase begins after the other rules are set.  ``cancel_orders`` then cancels every account's open orders in
        the instrument.  Raises RefusedError for an invalid value, and for a new phase after the closing time.
        """
        request = pb.SetRulesRequest(symbol=symbol, rules=rules_message(rules), cancel_orders=cancel_orders)
        method = "SetRulesWithClose" if request.rules.HasField("closes_at") else "SetRules"
        await self._set(method, request, f"rules of {symbol}")

    async def set_limits(self, account: int, symbol: str = "", **limits: Unpack[LimitArguments]) -> None:
        """Set an account's limits in one instrument or in all.

        ``""`` removes a quantity or a notional, and 0 or False removes any other limit.  Raises RefusedError for an
        invalid value.
        """
        request = pb.SetLimitsRequest(
            account=account, symbol=symbol, limits=pb.AccountLimits(**with_decimal_texts(limits))
        )
        await self._set("SetLimits", request, f"limits of account {account}")

    async def _set(self, method: str, request: Any, what: str) -> None:
        response = await self._unary_call(method, request, f"the {what} may still be set")
        if response.reason in _RULES_OF_SETTINGS:
            raise RefusedError(f"{what}: {response.reason}: {_RULES_OF_SETTINGS[response.reason]}")
        if response.reason:
            raise RefusedError(f"{what}: {response.reason}")

    async def set_many_limits(self, changes: Iterable[LimitsChange]) -> None:
        """Apply changes such as ``{"account": 7, "symbol": "ACME", "max_position": "500"}`` in order.

        Each change works like :meth:`set_limits` and is safe to repeat.  One round trip carries up to MAX_COMMANDS
        limits.
        Raises RefusedError, which names the first invalid change and the number of changes made.
        """
        made = 0
        # All of them first, so that none is made if one has a wrong name or type.
        for request in [*_limit_requests(changes)]:
            try:
                response = await self._unary_call("SetManyLimits", request, "any of the limits may be set")
            except RefusedError as error:
                raise type(error)(f"{error}; {made} changes were made") from None
            except NotSentError:
                if not made:
                    raise
                raise UnknownOutcomeError(f"{made} changes were made, and the others were not sent in time") from None
            made += len(request.changes) - len(response.reasons)
            if response.reasons:
                first, reason = min(response.reasons.items())
                account = request.changes[first].account
                raise RefusedError(f"limits of account {account}: {reason}; {made} changes were made")

    async def set_fees(self, account: int, symbol: str, **rates: Unpack[FeeArguments]) -> None:
        """Give an account its own fee rates in an instrument or contract, which also apply to its resting orders.

        0 is a rate, None returns to the instrument's rate, and a rate that you leave out stays as it is.
        ``account_status`` shows the rates.  Safe to repeat; raises RefusedError for an invalid value.
        """
        request = fees_request(account, symbol, rates)
        await self._set("SetFees", request, f"fees of account {account}")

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
        """Change sessions between gateways and their clients, and return each session's state after its change."""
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
        assets = _assets(base, quote, fee_account, fee_mode, max_fee)
        request = pb.SetAssetsRequest(symbol=symbol, assets=assets)
        _require_done(await self._unary_call("SetAssets", request, f"the assets of {symbol} may still be set"))

    async def deposit(
        self,
        account: int,
        asset: str,
        amount: DecimalValue,
        *,
        source: str = "",
        number: int = 0,
        request_id: str | None = None,
        consume_invalid: bool = False,
    ) -> pb.FundingOutcome:
        """Credit an account and return the outcome; raises FundingError if the exchange refuses.

        Give a ``source`` and a ``number`` (counted from 1 for each source) to make the instruction idempotent: it
        executes once, however often any program sends it.  Without them, each call executes once, even across a
        failover, but must not be repeated after an UnknownOutcomeError, unless it has a ``request_id`` as in
        :meth:`fund`.  With ``consume_invalid``, an invalid account, asset or amount raises FundingError too, and
        consumes the number.
        """
        instruction = fundings.deposit(
            account, asset, amount, source=source, number=number, consume_invalid=consume_invalid
        )
        return await self._fund_one(instruction, request_id, consume_invalid=consume_invalid)

    async def transfer(
        self,
        account: int,
        to_account: int,
        asset: str,
        amount: DecimalValue,
        *,
        source: str = "",
        number: int = 0,
        request_id: str | None = None,
        consume_invalid: bool = False,
    ) -> pb.FundingOutcome:
        """Move free funds to another account.  Returns and raises like :meth:`deposit`."""
        instruction = fundings.transfer(
            account, to_account, asset, amount, source=source, number=number, consume_invalid=consume_invalid
        )
        return await self._fund_one(instruction, request_id, consume_invalid=consume_invalid)

    async def withdraw(
        self,
        account: int,
        asset: str,
        amount: DecimalValue,
        *,
        source: str = "",
        number: int = 0,
        request_id: str | None = None,
        consume_invalid: bool = False,
    ) -> pb.FundingOutcome:
        """Lock free funds until the withdrawal is posted or voided.  Returns and raises like :meth:`deposit`."""
        instruction = fundings.withdraw(
            account, asset, amount, source=source, number=number, consume_invalid=consume_invalid
        )
        return await self._fund_one(instruction, request_id, consume_invalid=consume_invalid)

    async def post_withdrawal(self, source: str, number: int) -> pb.FundingOutcome:
        """Complete a withdrawal: its funds leave the exchange.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.post_withdrawal(source, number))

    async def void_withdrawal(self, source: str, number: int) -> pb.FundingOutcome:
        """Cancel a withdrawal, which unlocks its funds.  Returns and raises like :meth:`deposit`."""
        return await self._fund_one(fundings.void_withdrawal(source, number))

    async def fund(
        self,
        instructions: Iterable[pb.Funding],
        *,
        all_or_nothing: bool = False,
        request_id: str | None = None,
        consume_invalid: bool = False,
    ) -> list[pb.FundingOutcome]:
        """Execute instructions built with ``matchengine.fundings``, in order and once each; return their outcomes.

        They are sent in batches of 1,000.  If the exchange refuses some, it still executes the others, and the call
        raises FundingError with all outcomes.  An invalid instruction raises RefusedError; neither its batch nor later
        batches are executed.

        With ``consume_invalid``, an instruction with invalid terms is refused like any other: it consumes its number,
        and its outcome says what was wrong.  Pass the same keyword to the builders, so that they raise no error either.

        With ``all_or_nothing``, up to 1,000 deposits, transfers and withdrawals form a group.  If the exchange refuses
        one of them, nothing moves, and the others have the reason NOT_ATTEMPTED.

        A call with the same ``request_id`` returns the first outcomes, also in another client.  It takes up
        to 1,000 instructions, and raises InvalidArgumentError if they differ from those of the first call.
        """
        waiting = list(map(_shortened, instructions) if consume_invalid else instructions)
        has_options = all_or_nothing or request_id is not None
        if waiting and has_options:
            request = pb.FundWithOptionsRequest(fundings=waiting, all_or_nothing=all_or_nothing, request_id=request_id)
            outcomes = await self._fund_with_options(request, consume_invalid=consume_invalid)
        else:
            outcomes = await self._fund_in_batches(waiting, consume_invalid=consume_invalid)
        if any(each.reason for each in outcomes):
            raise FundingError(outcomes)
        return outcomes

    async def _fund_with_options(
        self, request: pb.FundWithOptionsRequest, *, consume_invalid: bool
    ) -> list[pb.FundingOutcome]:
        if len(request.fundings) > MAX_FUNDINGS:
            raise ValueError(
                f"instructions: {len(request.fundings)} are more than the {MAX_FUNDINGS} "
                "of a call with all_or_nothing or request_id"
            )
        hint = _timeout_hint_for(request)
        if request.request_id:
            hint = "the money may still move; repeat the call with its request_id"
        method = "FundConsumingInvalid" if consume_invalid else "FundWithOptions"
        response = await self._unary_call(method, request, hint)
        if response.request_id_reused:
            raise used_for_another(request.request_id)
        if response.status == SESSION_STATUS_LATE:
            raise above_share()
        return list(response.outcomes)

    async def _fund_in_batches(
        self, waiting: Sequence[pb.Funding], *, consume_invalid: bool
    ) -> list[pb.FundingOutcome]:
        method = "FundConsumingInvalid" if consume_invalid else "Fund"
        request_type = pb.FundWithOptionsRequest if consume_invalid else pb.FundRequest
        outcomes: list[pb.FundingOutcome] = []
        for start in range(0, len(waiting), MAX_FUNDINGS):
            request = request_type(fundings=waiting[start : start + MAX_FUNDINGS])
            try:
                outcomes += (await self._unary_call(method, request, _timeout_hint_for(request))).outcomes
            except RefusedError as error:
                if not start:
                    raise
                before = "those before were executed"
                if any(each.reason for each in outcomes):
                    before += f", except for {FundingError(outcomes)}"
                raise type(error)(f"{error} (counted from {start}; {before})") from None
            except NotSentError:
                if not start:
                    raise
                raise UnknownOutcomeError(f"only the first {start} instructions were sent in time") from None
        return outcomes

    async def _fund_one(
        self, instruction: pb.Funding, request_id: str | None = None, *, consume_invalid: bool = False
    ) -> pb.FundingOutcome:
        if consume_invalid:
            return (await self.fund([instruction], request_id=request_id, consume_invalid=True))[0]
        # A user's subclass may override fund() without that keyword.
        return (await self.fund([instruction], request_id=request_id))[0]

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
        """Stop money from leaving an account until :meth:`unfreeze` is called.

        Its withdrawals, outgoing transfers and spot orders are rejected, and its open spot orders are cancelled.  In a
        contract it can only reduce.  Its open withdrawals can still be posted or voided.  Raises RefusedError if the
        exchange refuses.
        """
        await self._set_frozen(account, is_frozen=True)

    async def unfreeze(self, account: int) -> None:
        """End a freeze; a block stays.  With certificates, this requires an administrator."""
        await self._set_frozen(account, is_frozen=False)

    async def _set_frozen(self, account: int, *, is_frozen: bool) -> None:
        request = pb.SetFrozenRequest(account=whole_number("account", account), frozen=is_frozen)
        timeout_hint = f"account {account} may still be {'frozen' if is_frozen else 'unfrozen'}"
        _require_done(await self._unary_call("SetFrozen", request, timeout_hint))

    async def redeem(
        self,
        asset: str,
        price: DecimalValue,
        currency: str,
        payer: int,
        *,
        on_progress: Callable[[pb.RedemptionStatus], object] | None = None,
    ) -> pb.RedemptionStatus:
        """End an asset's markets, pay every holder, destroy the units and retire the asset; return the outcome.

        The account ``payer`` pays ``price`` in ``currency`` for each whole unit.  With a price of 0, the asset lapses.
        Raises RefusedError if the exchange refuses, and then nothing has changed.  Otherwise the redemption finishes
        even if this program or the leader dies.  The call waits for that, and meanwhile passes the status to
        ``on_progress``.  It is safe to repeat on the same terms, and then sets ``repeated``.
        """
        request = pb.RedeemRequest(
            asset=asset, price=decimal_text("price", price), currency=currency, payer=whole_number("payer", payer)
        )
        response = await self._unary_call("Redeem", request, f"{asset} may still be redeemed; repeat the call")
        _require_done(response)
        status: pb.RedemptionStatus = response.redemption
        while not status.finished:
            if on_progress is not None:
                on_progress(status)
            await asyncio.sleep(_REDEMPTION_POLL_S)
            status = await self._read_redemption(asset)
            status.repeated = response.redemption.repeated
        return status

    async def _read_redemption(self, asset: str) -> pb.RedemptionStatus:
        request = pb.RedemptionRequest(asset=asset)
        reads = ExchangeReads(self.nodes, self.timeout_s)
        try:
            status: pb.RedemptionStatus = await reads.read(
                lambda stub: stub.Redemption(request, timeout=self.timeout_s)
            )
        except (RefusedError, NoLeaderError) as error:
            # The caller would take either error to mean that nothing has changed.
            raise UnknownOutcomeError(
                f"the redemption of {asset} has begun and finishes by itself, but its end was not seen: {error}; "
                "repeat the call for its outcome"
            ) from error
        return status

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
        response = await self._unary_call(method, request, "the calendars may still change", _TRADING_TIME)
        if response.refusal:
            raise RefusedError(f"calendar {request.name!r}: {response.refusal}")

    async def repair_time(self) -> int:
        """Set the exchange's time back if it is ahead of the nodes' clocks; return the correction in nanoseconds."""
        request = trading_time_pb2.RepairTimeRequest()
        response = await self._unary_call("RepairTime", request, "time may still be set back", _TRADING_TIME)
        return int(response.set_back)

    async def _unary_call(self, method: str, request: Any, timeout_hint: str, service: Any = _ORDER_ENTRY) -> Any:
        """The response of a ``service``'s method; ``request`` is complete but for the session's numbers."""
        if (size := request.ByteSize()) > _MAX_CALL_BYTES:
            raise RefusedError(f"{method}: a request of {size} bytes is above the limit of {_MAX_CALL_BYTES}")
        response_type = GetMessageClass(service.methods_by_name[method].output_type)
        call = MethodCall(f"/{service.full_name}/{method}", request, response_type)
        deadline_s = asyncio.get_running_loop().time() + self.timeout_s
        is_sent = False

        def on_queued(is_queued: bool) -> None:
            nonlocal is_sent
            is_sent = is_queued

        try:
            async with asyncio.timeout_at(deadline_s):
                response = await self.session.call(cast("Batch", call), on_queued, deadline_s)
        except TimeoutError as timeout:
            raise self._no_answer(timeout, is_sent=is_sent, hint=timeout_hint) from None
        return call.response_in(response.call)


def _shortened(instruction: pb.Funding) -> pb.Funding:
    """A copy without the ends of overlong texts, which stay invalid, but could make the request too large to send."""
    copy = pb.Funding()
    copy.CopyFrom(instruction)
    copy.asset = instruction.asset[: MAX_TEXT + 1]
    copy.amount = instruction.amount[: MAX_TEXT + 1]
    return copy


def _timeout_hint_for(request: pb.FundRequest | pb.FundWithOptionsRequest) -> str:
    if all(each.source for each in request.fundings):
        return "the money may still move; send the same sources and numbers again to learn whether it has"
    return "the money may still move; without a source and a number, a retry may move it twice"


def _require_done(response: pb.AssetsChangeResponse | pb.BustResponse | pb.RedeemResponse) -> None:
    if response.reason:
        raise RefusedError(f"{response.reason}: {response.text}")


def _texts(field: str, values: Sequence[object]) -> list[str]:
    if isinstance(values, str):
        raise TypeError(f"{field}: {values!r:.60} is a single string; pass a list")
    return [*map(str, values)]


def _assets(base: str, quote: str, fee_account: int, fee_mode: str, max_fee: int) -> pb.InstrumentAssets:
    if fee_mode not in _FEE_MODES:
        raise ValueError(f"fee_mode: {fee_mode!r} is neither 'quote' nor 'received'")
    return pb.InstrumentAssets(
        base=base,
        quote=quote,
        fee_mode=_FEE_MODES[fee_mode],
        max_fee=whole_number("max_fee", max_fee),
        fee_account=whole_number("fee_account", fee_account),
    )


def _definition(symbol: str, tick_size: DecimalValue, lot_size: DecimalValue) -> pb.AddInstrumentRequest:
    return pb.AddInstrumentRequest(
        symbol=symbol, tick_size=decimal_text("tick_size", tick_size), lot_size=decimal_text("lot_size", lot_size)
    )


def _limit_requests(changes: Iterable[LimitsChange]) -> Iterator[pb.SetManyLimitsRequest]:
    """The changes in as few requests as hold them."""
    request, room = pb.SetManyLimitsRequest(), MAX_COMMANDS
    limited: set[str] = set()
    for position, change in enumerate(changes):
        limits: dict[str, Any] = dict(change)
        account, symbol = limits.pop("account", None), limits.pop("symbol", "")
        if account is None:
            raise ValueError(f"changes: change {position} has no account")
        # The leader adds a rule for each instrument with a position limit.
        own = {symbol} if "max_position" in limits else set()
        if len(limits) + len(limited | own) > room and request.changes:
            yield request
            request, room = pb.SetManyLimitsRequest(), MAX_COMMANDS
            limited.clear()
        limited |= own
        try:
            request.changes.add(account=account, symbol=symbol, limits=pb.AccountLimits(**with_decimal_texts(limits)))
        except (TypeError, ValueError) as error:
            raise type(error)(f"changes: {change!r:.200}: {error}") from None
        room -= len(limits)
    if request.changes:
        yield request
