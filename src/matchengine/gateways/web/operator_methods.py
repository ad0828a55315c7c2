"""The methods for operators; see docs/page.md.

Rules of this file.  An action has a session of its own, whose name is the operator's, and the journal keeps that name
with the command.  Every action can be repeated: it sets a state, or its parameters name it.  Nothing is sent before all
parameters are read.
"""

from __future__ import annotations

import hashlib
import secrets
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager
from decimal import Decimal
from typing import Any, Final, get_args

from matchengine.errors import ForbiddenError, FundingError, RefusedError, UnknownOutcomeError
from matchengine.gateways.web.api_errors import NOT_PERMITTED, TIMEOUT, ApiError, missing, wrong
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.keys import put_key, read_keys
from matchengine.gateways.web.numbers import milliseconds
from matchengine.gateways.web.operations import ApiOperation
from matchengine.gateways.web.order_session import TIMEOUT_S
from matchengine.gateways.web.profit import name_of
from matchengine.gateways.web.signatures import ApiKey
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.actions import FOR_KEY, latest_actions
from matchengine.venue.client.arguments import PhaseName, phase_of
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.rejections import explain_listing

#: Of the deposits of all operators.
_SOURCE: Final = "operators"
_LAST_ACCOUNT: Final = 2**32 - 1
_WHOLE_FEE: Final = 1_000_000
_MOST_ROWS: Final = 500
_SHORTEST_ID: Final = 16
#: Enough to tell keys apart, in the journal.
_SHOWN_OF_KEY: Final = 8
_PHASES: Final = {name: phase_of(name) for name in get_args(PhaseName)}


@asynccontextmanager
async def _session(gateway: WebGateway, call: Call, purpose: str = "") -> AsyncIterator[ExchangeClient]:
    assert call.key is not None
    call.parameters.require_all_read()
    # Only administrators may read this.  The refusal of a command would not tell that the certificate is at fault.
    await gateway.reader_of(call).grants(call.key.operator)
    settings, name = gateway.settings, call.key.owner + purpose
    async with ExchangeClient(
        settings.addresses, tls=settings.tls, name=name, timeout_s=TIMEOUT_S, cluster=gateway.reader.cluster
    ) as client:
        yield client


def _account(call: Call, name: str = "account", default: int | None = None) -> int:
    return call.parameters.number(name, default, high=_LAST_ACCOUNT)


# --- reads ---------------------------------------------------------------------------------


async def accounts(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A page of the accounts that have a balance, a key, or a grant for themselves; and what a deposit needs."""
    first, limit = _account(call, "fromAccount", 0), call.parameters.limit(100, _MOST_ROWS)
    reader = gateway.reader_of(call)
    traders = (await reader.grants()).traders
    keys = Counter(key.account for key in read_keys(gateway.settings.keys.path) if not key.operator)
    balances = defaultdict[int, list[dict[str, str]]](list)
    async with aclosing(reader.all_balances(first_account=first)) as owned:
        async for each in owned:
            balances[each.account].append({"asset": each.asset, "free": each.free, "locked": each.locked})
            if len(balances) > limit:
                break
    granted = (part.first for each in traders for part in each.accounts if part.first == part.last)
    known = sorted(account for account in {*balances, *keys, *granted} if account >= first)

    async def row(account: int) -> dict[str, Any]:
        return {
            "account": account,
            "name": name_of(account, traders),
            "blocked": (await reader.for_account(account).account_status()).limits.blocked,
            "keys": keys[account],
            "balances": balances[account],
        }

    return {
        "accounts": await gateway.read_each(known[:limit], row),
        "nextAccount": known[limit] if len(known) > limit else None,
        "assets": [{"asset": each.symbol, "decimals": each.decimals} for each in await reader.assets()],
        "nextDeposit": (await reader.funding_status(_SOURCE)).next_numbers[_SOURCE],
    }


async def trades(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The latest trades of a market, with their parties."""
    symbol, limit = await gateway.listed(call.parameters.text("symbol")), call.parameters.limit(30, _MOST_ROWS)
    page = await gateway.reader_of(call).past_reports(
        all_accounts=True, symbol=symbol, executions=True, newest=True, limit=2 * limit
    )
    sellers = {fill.trade_id: fill.account for fill in page.reports if fill.side == pb.SIDE_SELL}
    return [
        {
            "id": fill.trade_id,
            "time": milliseconds(fill.exchange_time),
            "price": fill.last_px,
            "qty": fill.last_qty,
            "buyer": fill.account,
            "seller": sellers[fill.trade_id],
            "busted": fill.busted,
        }
        for fill in page.reports
        if fill.side == pb.SIDE_BUY
    ]


async def actions(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """The latest actions between two indexes of the log, as far as one search gets."""
    reader = gateway.reader_of(call)
    end = (await reader.instruments()).index + 1
    after, until = call.parameters.number("after", 0), min(call.parameters.number("before", end, low=1), end) - 1
    found = await latest_actions(reader, after, until)
    return {
        "actions": [
            {"index": each.index, "time": milliseconds(each.time), "who": each.who, "what": each.what}
            for each in found.actions
        ],
        "after": found.after,
        "until": until,
        "since": milliseconds(found.since) or None,
        "more": found.more,
    }


# --- actions -------------------------------------------------------------------------------


async def add_asset(gateway: WebGateway, call: Call) -> dict[str, str]:
    """Create an asset."""
    asset, decimals = call.parameters.text("asset"), call.parameters.number("decimals", high=18)
    async with _session(gateway, call) as client:
        await client.add_asset(asset, decimals)
    return {"text": f"{asset} has {decimals} decimals"}


async def list_instrument(gateway: WebGateway, call: Call) -> dict[str, str]:
    """List an instrument with assets, fees and positions.  A repetition completes a listing that was interrupted."""
    parameters, reader = call.parameters, gateway.reader_of(call)
    symbol, base, quote, tick, lot = map(parameters.text, ("symbol", "base", "quote", "tick", "lot"))
    sizes, fee_account = (parameters.decimal("tick"), parameters.decimal("lot")), _account(call, "feeAccount", 0)
    maker, taker = (parameters.number(name, 0, high=_WHOLE_FEE) for name in ("makerFee", "takerFee"))
    text = f"listed {symbol}, which trades {base} for {quote}"
    assets = {each.symbol for each in await reader.assets()}
    for name, asset in ("base", base), ("quote", quote):
        if asset not in assets:
            raise RefusedError(wrong(name, asset, "is not an asset; add it first"))
    if is_listed := symbol in await gateway.symbols():
        status = await reader.instrument_status(symbol)
        old, rules = status.instrument, status.rules
        terms = old.assets.base, old.assets.quote, old.assets.fee_account, rules.maker_fee, rules.taker_fee
        has_other_terms = old.HasField("assets") and terms != (base, quote, fee_account, maker, taker)
        if has_other_terms or (Decimal(old.tick_size), Decimal(old.lot_size)) != sizes:
            raise RefusedError(f"{symbol} is listed already, with other terms")
        if old.HasField("assets"):
            return {"text": f"done before: {text}"}
    async with _session(gateway, call) as client:
        if not is_listed and (reason := (await client.add_instrument(symbol, tick, lot)).reason):
            raise RefusedError(f"{reason}: {explain_listing(symbol, reason) or 'the exchange has refused it'}")
        try:
            await client.set_rules(symbol, positions=True, maker_fee=maker, taker_fee=taker)
            await client.set_assets(symbol, base, quote, fee_account=fee_account, max_fee=max(maker, taker))
        except RefusedError:
            if is_listed:
                await client.set_rules(
                    symbol, positions=rules.positions, maker_fee=rules.maker_fee, taker_fee=rules.taker_fee
                )
            else:
                await client.delist_instrument(symbol)  # it would trade without funds
            raise
    await gateway.symbols()  # so that the next request finds it
    return {"text": text}


async def set_phase(gateway: WebGateway, call: Call) -> dict[str, str]:
    """Halt a market, or let it go on in a phase."""
    symbol, phase = call.parameters.text("symbol"), call.parameters.choice("phase", _PHASES, missing("phase"))
    async with _session(gateway, call) as client:
        await client.set_rules(symbol, phase=phase)
    return {"text": f"{symbol} is in the phase {call.parameters.text('phase')}"}


async def block(gateway: WebGateway, call: Call) -> dict[str, str]:
    """Block an account, which cancels its orders, or unblock it."""
    account = _account(call)
    is_blocked = call.parameters.choice("blocked", {"true": True, "false": False}, missing("blocked"))
    async with _session(gateway, call) as client:
        await client.set_limits(account, blocked=is_blocked)
    return {"text": f"{'blocked' if is_blocked else 'unblocked'} account {account}"}


async def deposit(gateway: WebGateway, call: Call) -> dict[str, str]:
    """Credit an account, once for each ``number``."""
    account, asset, amount = _account(call), call.parameters.text("asset"), call.parameters.text("amount")
    number = call.parameters.number("number", low=1)
    async with _session(gateway, call) as client:
        outcome = await client.deposit(account, asset, amount, source=_SOURCE, number=number)
    text = f"deposited {amount} {asset} in account {account}"
    return {"text": f"done before, so nothing moves: {text}" if outcome.repeated else text}


async def bust(gateway: WebGateway, call: Call) -> dict[str, str]:
    """Book the opposite of a trade."""
    trade_id = call.parameters.number("tradeId", low=1)
    cover = _account(call, "coveringAccount") if call.parameters.has("coveringAccount") else None
    async with _session(gateway, call) as client:
        await client.bust(trade_id, covering_account=cover)
    return {"text": f"busted trade {trade_id}"}


async def make_key(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Grant an account to a trader, and make a key for the two.  The same ``requestId`` gets the same key again."""
    assert call.key is not None
    account, request_id, trader = _account(call), call.parameters.text("requestId"), call.parameters.optional("name")
    if len(request_id) < _SHORTEST_ID:
        raise missing("requestId", wrong("requestId", request_id, f"is not {_SHORTEST_ID} or more random characters"))
    # With the operator's own key in it, no request can name a key that another has made, and read its secret.
    name, file = hashlib.sha256(f"{call.key.key} {account} {request_id}".encode()).hexdigest(), gateway.settings.keys
    if not (is_repeated := file.find(name) is not None):
        trader = trader or name_of(account, (await gateway.reader_of(call).grants()).traders)
        if not trader:
            raise missing("name", f"account {account} has no name yet; give it one")
        # First, so that there is no key of which the journal does not tell.
        async with _session(gateway, call, FOR_KEY + name[:_SHOWN_OF_KEY]) as client:
            await client.grant(trader, [(account, account)])
    # A repetition may have overtaken this request.
    if (key := file.find(name)) is None:
        key = ApiKey(name, secrets.token_hex(32), account, trader)
        try:
            put_key(file.path, key)
        except OSError as error:
            raise RefusedError(f"the gateway cannot write its file of keys: {error.strerror}") from error
    text = f"{'done before: ' * is_repeated}made a key for account {account} of {key.trader}"
    return {"text": text, "apiKey": key.key, "secret": key.secret, "account": account, "name": key.trader}


def _operation(method: str, path: str, handle: Callable[[WebGateway, Call], Awaitable[Any]]) -> ApiOperation:
    async def explained(gateway: WebGateway, call: Call) -> Any:
        try:
            return await handle(gateway, call)
        except ForbiddenError as error:
            detail = f"this gateway's certificate is not an administrator's, so it serves no operators ({error})"
            raise ApiError(*NOT_PERMITTED[:2], 403, detail=detail) from error
        except FundingError as error:
            raise RefusedError(str(error)) from error
        except UnknownOutcomeError as error:
            raise ApiError(*TIMEOUT, detail="the cluster has not answered in time; repeat the request") from error

    return ApiOperation(method, f"/operator/{path}", "", explained, is_signed=True, weight=5, is_for_operators=True)


OPERATOR_OPERATIONS: Final = (
    _operation("GET", "accounts", accounts),
    _operation("GET", "trades", trades),
    _operation("GET", "actions", actions),
    _operation("POST", "asset", add_asset),
    _operation("POST", "instrument", list_instrument),
    _operation("POST", "phase", set_phase),
    _operation("POST", "block", block),
    _operation("POST", "deposit", deposit),
    _operation("POST", "bust", bust),
    _operation("POST", "key", make_key),
)
