"""The methods for operators; see docs/specifications/page-routes.md.

Rules of this file.  An action has a session of its own, whose name is the operator's, and the journal keeps that name
with the command; names and revocations change only the gateway's files.
Every action can be repeated: it sets a state, or its parameters name it.  A click sets its state only once,
because a resend could undo a later action.  Nothing is sent before all parameters are read.
"""

import hashlib
import secrets
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager
from decimal import Decimal
from typing import Any, Final, get_args

from matchengine.errors import ForbiddenError, FundingError, RefusedError, UnknownOutcomeError
from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.desk.names import editing_names, name_of, parse_name, read_names, trader_of
from matchengine.gateways.web.desk.page_methods import markets_of_page
from matchengine.gateways.web.market.market_table import Market
from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, TIMEOUT, ApiError, missing, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.keys import put_key, read_keys, remove_key, revoked_keys
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.gateways.web.server.operations import ApiOperation
from matchengine.gateways.web.server.order_session import TIMEOUT_S
from matchengine.gateways.web.server.signatures import ApiKey, sign
from matchengine.replication.auth.identity import is_client_name
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fundings
from matchengine.venue.client.actions import FOR_KEY, latest_actions
from matchengine.venue.client.arguments import PhaseName, RuleArguments, assets_of, phase_of
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS
from matchengine.venue.client.new_listings import can_list_with_rules, list_new_instrument
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.rejections import explain_listing
from matchengine.venue.typed_records import ReportRow, row_of

#: Of the deposits and withdrawals of all operators.
_SOURCE: Final = "operators"
_LAST_ACCOUNT: Final = 2**32 - 1
_WHOLE_FEE: Final = 1_000_000
_MAX_ROWS: Final = 500
_SHORTEST_ID: Final = 16
#: Enough to tell keys apart, in the journal.
_SHOWN_OF_KEY: Final = 8
_PARTIES: Final[dict[int, str]] = {pb.SIDE_BUY: "buyer", pb.SIDE_SELL: "seller"}
_PHASES: Final = {name: phase_of(name) for name in get_args(PhaseName)}


async def _admit(desk: Desk, call: Call) -> str:
    """Check what every action needs before it changes anything; returns the operator, as the journal names it."""
    assert call.key is not None
    call.parameters.require_all_read()
    # Only administrators may read this.  The refusal of a command would not tell that the certificate is at fault.
    await desk.server.reader_of(call).grants(call.key.operator)
    return call.key.owner


@asynccontextmanager
async def _session(desk: Desk, call: Call, purpose: str = "") -> AsyncIterator[ExchangeClient]:
    settings = desk.server.settings
    name = await _admit(desk, call) + purpose
    async with ExchangeClient(
        settings.addresses,
        tls=settings.tls,
        name=name,
        timeout_s=TIMEOUT_S,
        cluster=desk.server.reader.cluster,
        recv_window_s=None,
    ) as client:
        yield client


async def _is_resent(desk: Desk, call: Call) -> bool:
    """Whether a gateway has begun this click before.  Ask just before the change: no resend will complete it."""
    return call.is_click and not await desk.server.orders.claim(call)


def _done_before(text: str, *, is_in_effect: bool) -> dict[str, str]:
    """The response to a resent click.  If it is not in effect, it may be in flight, lost, or undone."""
    if not is_in_effect:
        raise ApiError(*TIMEOUT, detail="this click has come before, is not in effect now, and is not executed again")
    return {"text": f"done before: {text}"}


def _account(call: Call, name: str = "account", default: int | None = None) -> int:
    return call.parameters.number(name, default, high=_LAST_ACCOUNT)


# --- reads ---------------------------------------------------------------------------------


async def nodes(desk: Desk, _call: Call) -> dict[str, Any]:
    """Each node's address, memory and disk time."""
    return {"nodes": await desk.cluster.for_operators()}


async def accounts(desk: Desk, call: Call) -> dict[str, Any]:
    """A page of the accounts that have a balance, a key, or a grant for themselves; and what a deposit needs."""
    first = _account(call, "fromAccount", 0)
    limit = call.parameters.limit(100, _MAX_ROWS)
    reader = desk.server.reader_of(call)
    traders = (await reader.grants()).traders
    names = read_names(desk.server.settings.keys.path)
    keys = defaultdict[int, list[str]](list)
    for key in read_keys(desk.server.settings.keys.path):
        if not key.operator:
            keys[key.account].append(key.key)
    balances = defaultdict[int, list[dict[str, str]]](list)
    async with aclosing(reader.all_balances(first_account=first)) as owned:
        async for each in owned:
            balances[each.account].append({"asset": each.asset, "free": each.free, "locked": each.locked})
            if len(balances) > limit:
                break
    granted = (part.first for each in traders for part in each.accounts if part.first == part.last)
    known = sorted(account for account in {*balances, *keys, *granted} if account >= first)

    markets = await markets_of_page(desk, call)
    has_contracts = any(market.contract_row for market in markets)
    of_markets = await desk.market_data.table.answers(_purposes, markets, _purposes)
    purposes = {account: purpose for each in of_markets for account, purpose in each.items()}

    async def row(account: int) -> dict[str, Any]:
        status = await reader.for_account(account).account_status(omit_settled=True, omit_positions=True)
        return {
            "account": account,
            "name": name_of(account, traders, names),
            "isNameStored": account in names,
            "purpose": purposes.get(account),
            "blocked": status.limits.blocked,
            "keys": len(keys[account]),
            "apiKeys": keys[account],
            "balances": balances[account],
            **(await _futures_of(reader.for_account(account)) if has_contracts else {}),
        }

    return {
        "accounts": await desk.server.read_each(known[:limit], row),
        "nextAccount": known[limit] if len(known) > limit else None,
        "assets": [{"asset": each.symbol, "decimals": each.decimals} for each in await reader.assets()],
        "nextDeposit": (await reader.funding_status(_SOURCE, omit_totals=True)).next_numbers[_SOURCE],
    }


def _purposes(market: Market) -> dict[int, str]:
    """What the accounts that a market's terms name are for."""
    if market.contract_row:
        terms = market.contract().terms
        return {terms.fund_account: "insurance fund", terms.fee_account: "fees"}
    instrument = market.status().instrument
    return {instrument.assets.fee_account: "fees"} if instrument.HasField("assets") else {}


async def _futures_of(reader: ExchangeReader) -> dict[str, Any]:
    wallet = await reader.wallet()
    positions = [
        {
            "symbol": each.symbol,
            "quantity": each.quantity,
            "entryPrice": each.entry_price,
            "profit": each.unrealized_profit,
        }
        for each in wallet.positions
        if Decimal(each.quantity)
    ]
    return {"futures": {"asset": wallet.asset, "balance": wallet.wallet, "positions": positions}}


async def trades(desk: Desk, call: Call) -> list[dict[str, Any]]:
    """The latest trades of a market with their parties: of all accounts or of one, and ``before`` a trade."""
    symbol = call.parameters.text("symbol")
    await desk.market_data.symbols()
    if symbol not in desk.market_data.hidden:
        await desk.market_data.ever_listed(symbol)
    limit = call.parameters.limit(30, _MAX_ROWS)
    account = _account(call) if call.parameters.has("account") else None
    reader = desk.server.reader_of(call)
    traders = (await reader.grants()).traders
    names = read_names(desk.server.settings.keys.path)
    fills = await _latest_fills(reader, symbol, account, call.parameters.number("before", 0, low=1), limit)

    async def row(trade_id: int) -> dict[str, Any]:
        own = fills[trade_id]
        both = own if len(own) == len(_PARTIES) else [*map(row_of, (await reader.parties(trade_id)).reports)]
        found = {
            "id": trade_id,
            "time": milliseconds(own[0].exchange_time),
            "price": own[0].last_px,
            "qty": own[0].last_qty,
            "busted": own[0].busted,
        }
        for fill in both:
            party = _PARTIES[fill.side]
            found |= {party: fill.account, f"{party}Name": name_of(fill.account, traders, names)}
        return found

    return await desk.server.read_each([*fills][-limit:], row)


async def _latest_fills(
    reader: ExchangeReader, symbol: str, account: int | None, before: int, limit: int
) -> dict[int, list[ReportRow]]:
    """The fills of ``limit`` trades or more, if there are that many, by their ids; the oldest first."""
    until = None
    if before:
        if not (later := (await reader.parties(before)).reports):
            raise RefusedError(f"before: the journal has no trade {before}")
        until = later[0].exchange_time + 1
    query = reader.for_account(account or 0).past_reports
    rows = 2 * limit
    while True:
        page = await query(
            all_accounts=account is None, symbol=symbol, executions=True, until=until, newest=True, limit=rows
        )
        fills = defaultdict[int, list[ReportRow]](list)
        for fill in page_rows(page):
            if not before or fill.trade_id < before:
                fills[fill.trade_id].append(fill)
        if len(fills) >= limit or len(page.reports) < rows or rows == MAX_PAGE_ROWS:
            return fills
        # The journal ends a page at a time, which many trades can share.
        rows = min(2 * rows, MAX_PAGE_ROWS)


async def actions(desk: Desk, call: Call) -> dict[str, Any]:
    """The latest actions between two indexes of the log, as far as one search gets."""
    reader = desk.server.reader_of(call)
    end = await reader.current_index() + 1
    after = call.parameters.number("after", 0)
    until = min(call.parameters.number("before", end, low=1), end) - 1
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


async def add_asset(desk: Desk, call: Call) -> dict[str, str]:
    """Create an asset."""
    asset = call.parameters.text("asset")
    decimals = call.parameters.number("decimals", high=18)
    async with _session(desk, call) as client:
        await client.add_asset(asset, decimals)
    return {"text": f"{asset} has {decimals} decimals"}


async def list_instrument(desk: Desk, call: Call) -> dict[str, str]:
    """List an instrument with its assets and rules.  A repetition completes a listing that was interrupted."""
    parameters = call.parameters
    reader = desk.server.reader_of(call)
    symbol, base, quote, tick, lot = map(parameters.text, ("symbol", "base", "quote", "tick", "lot"))
    sizes = (parameters.decimal("tick"), parameters.decimal("lot"))
    fee_account = _account(call, "feeAccount", 0)
    maker = _maker_fee(call)
    taker = parameters.number("takerFee", 0, high=_WHOLE_FEE)
    closes_at = parameters.time_ns("closesAt") if parameters.has("closesAt") else 0
    wanted_rules: RuleArguments = {"positions": True, "maker_fee": maker, "taker_fee": taker}
    if closes_at:
        wanted_rules["closes_at"] = closes_at
    text = f"listed {symbol}, which trades {base} for {quote}"
    assets = {each.symbol for each in await reader.assets()}
    for name, asset in ("base", base), ("quote", quote):
        if asset not in assets:
            raise RefusedError(wrong(name, asset, "is not an asset; add it first"))
    wanted: dict[str, Any] = {"base": base, "quote": quote, "fee_account": fee_account, "max_fee": max(maker, taker)}
    if is_listed := symbol in await desk.market_data.symbols():
        status = await reader.instrument_status(symbol)
        old = status.instrument
        rules = status.rules
        old_maker = rules.maker_fee - rules.maker_rebate
        terms = old.assets.base, old.assets.quote, old.assets.fee_account, old_maker, rules.taker_fee
        has_other_close = closes_at not in (0, rules.closes_at)
        has_rules = rules.positions or old_maker or rules.taker_fee
        lacks_only_rules = not has_rules and wanted.items() <= assets_of(old).items()
        is_complete = old.HasField("assets") and not lacks_only_rules
        has_other_terms = is_complete and (has_other_close or terms != (base, quote, fee_account, maker, taker))
        if has_other_terms or (Decimal(old.tick_size), Decimal(old.lot_size)) != sizes:
            raise RefusedError(f"{symbol} is listed already, with other terms")
        if is_complete:
            return {"text": f"done before: {text}"}
    async with _session(desk, call) as client:
        has_one_step = not is_listed and (bool(closes_at) or await can_list_with_rules(client))
        first_terms = {**wanted, **wanted_rules} if has_one_step else wanted
        if not is_listed and (reason := (await list_new_instrument(client, symbol, tick, lot, first_terms)).reason):
            raise RefusedError(f"{reason}: {explain_listing(symbol, reason) or 'the exchange has refused it'}")
        try:
            if not has_one_step:
                await client.set_rules(symbol, **wanted_rules)
            if is_listed:
                await client.set_assets(symbol, **wanted)
        except RefusedError:
            if is_listed:
                earlier: Any = {name: getattr(rules, name) for name in wanted_rules} | {"maker_fee": old_maker}
                await client.set_rules(symbol, **earlier)
            raise
    await desk.market_data.symbols()  # so that the next request finds it
    return {"text": text}


def _maker_fee(call: Call) -> int:
    """In millionths; below 0 for a rebate."""
    text = call.parameters.peek("makerFee")
    size = call.parameters.replaced("makerFee", text.removeprefix("-")) if text else call.parameters
    rate = size.number("makerFee", 0, high=_WHOLE_FEE)
    return -rate if text.startswith("-") else rate


async def redeem(desk: Desk, call: Call) -> dict[str, str]:
    """End an asset's markets, pay its holders and retire it."""
    asset, price, currency = map(call.parameters.text, ("asset", "price", "currency"))
    payer = _account(call, "payer")
    async with _session(desk, call) as client:
        outcome = await client.redeem(asset, price, currency, payer)
    await desk.market_data.symbols()  # so that the next request misses its markets
    holders = f"{outcome.holders} holder{'' if outcome.holders == 1 else 's'}"
    text = f"redeemed {asset}: account {payer} has paid {outcome.paid} {currency} to {holders}"
    return {"text": f"done before, so nothing moves: {text}" if outcome.repeated else text}


async def set_phase(desk: Desk, call: Call) -> dict[str, str]:
    """Halt a market, or let it go on in a phase."""
    symbol = call.parameters.text("symbol")
    phase = call.parameters.choice("phase", _PHASES, missing("phase"))
    text = f"{symbol} is in the phase {call.parameters.text('phase')}"
    async with _session(desk, call) as client:
        if await _is_resent(desk, call):
            status = await desk.server.reader_of(call).instrument_status(symbol)
            return _done_before(text, is_in_effect=status.rules.phase == phase)
        await client.set_rules(symbol, phase=phase)
    return {"text": text}


async def block(desk: Desk, call: Call) -> dict[str, str]:
    """Block an account, which cancels its orders, or unblock it."""
    account = _account(call)
    is_blocked = call.parameters.choice("blocked", {"true": True, "false": False}, missing("blocked"))
    text = f"{'blocked' if is_blocked else 'unblocked'} account {account}"
    async with _session(desk, call) as client:
        if await _is_resent(desk, call):
            reader = desk.server.reader_of(call).for_account(account)
            status = await reader.account_status(omit_settled=True, omit_positions=True)
            return _done_before(text, is_in_effect=status.limits.blocked == is_blocked)
        await client.set_limits(account, blocked=is_blocked)
    return {"text": text}


async def deposit(desk: Desk, call: Call) -> dict[str, str]:
    """Credit an account, once for each ``number``."""
    account, asset, amount, number = _funds(call)
    instruction = fundings.deposit(account, asset, amount, source=_SOURCE, number=number)
    return await _fund(desk, call, [instruction], f"deposited {amount} {asset} in account {account}")


async def withdraw(desk: Desk, call: Call) -> dict[str, str]:
    """Take free funds out of an account, once for each ``number``."""
    account, asset, amount, number = _funds(call)
    # In one log entry, so that no failure leaves the funds locked.
    instructions = [
        fundings.withdraw(account, asset, amount, source=_SOURCE, number=number),
        fundings.post_withdrawal(_SOURCE, number),
    ]
    return await _fund(desk, call, instructions, f"took {amount} {asset} back from account {account}")


def _funds(call: Call) -> tuple[int, str, str, int]:
    parameters = call.parameters
    return _account(call), parameters.text("asset"), parameters.text("amount"), parameters.number("number", low=1)


async def _fund(desk: Desk, call: Call, instructions: Sequence[pb.Funding], text: str) -> dict[str, str]:
    """Execute instructions, of which the first decides the outcome."""
    async with _session(desk, call) as client:
        try:
            outcome, *_ = await client.fund(instructions)
        except FundingError as error:
            outcome, *_ = error.outcomes
    if outcome.reason:
        raise RefusedError(f"{outcome.reason}: {outcome.text}")
    return {"text": f"done before, so nothing moves: {text}" if outcome.repeated else text}


async def bust(desk: Desk, call: Call) -> dict[str, str]:
    """Book the opposite of a trade."""
    trade_id = call.parameters.number("tradeId", low=1)
    cover = _account(call, "coveringAccount") if call.parameters.has("coveringAccount") else None
    text = f"busted trade {trade_id}"
    async with _session(desk, call) as client:
        if await _is_resent(desk, call):
            fills = (await desk.server.reader_of(call).parties(trade_id)).reports
            return _done_before(text, is_in_effect=any(fill.busted for fill in fills))
        await client.bust(trade_id, covering_account=cover)
    return {"text": text}


async def make_key(desk: Desk, call: Call) -> dict[str, Any]:
    """Grant an account to a trader, and make a key for the two.  The same ``requestId`` gets the same key again."""
    assert call.key is not None
    account = _account(call)
    request_id = call.parameters.text("requestId")
    given = _name(call) if call.parameters.optional("name") else ""
    if len(request_id) < _SHORTEST_ID:
        raise missing("requestId", wrong("requestId", request_id, f"is not {_SHORTEST_ID} or more random characters"))
    # With the operator's own key in it, no request can name a key that another has made, and read its secret.
    name, file = (
        hashlib.sha256(f"{call.key.key} {account} {request_id}".encode()).hexdigest(),
        desk.server.settings.keys,
    )
    if not (is_repeated := file.find(name) is not None):
        if call.is_click and name in revoked_keys(file.path):
            raise RefusedError(f"requestId: its key {name[:_SHOWN_OF_KEY]} was made, and has been revoked since")
        trader = await _name_for_key(desk, call, account, given)
        # First, so that there is no key of which the journal does not tell.
        async with _session(desk, call, FOR_KEY + name[:_SHOWN_OF_KEY]) as client:
            await client.grant(trader, [(account, account)])
    # A repetition may have overtaken this request.
    if (key := file.find(name)) is None:
        # Two gateways that get the request at once have to make the same secret.  An Ed25519 key has none to use.
        secret = sign(call.key.secret or secrets.token_hex(32), f"secret of {name} {request_id}")
        key = ApiKey(name, secret, account, trader)
        with _writing():
            put_key(file.path, key)
    shown = read_names(file.path).get(account, key.trader)
    text = f"made a key for account {account} of {shown}"
    if is_repeated:
        text = f"done before: {text}"
    return {"text": text, "apiKey": key.key, "secret": key.secret, "account": account, "name": shown}


async def _name_for_key(desk: Desk, call: Call, account: int, given: str) -> str:
    """Give an account the name that comes with its new key, unless it has another one; returns the key's trader."""
    traders = (await desk.server.reader_of(call).grants()).traders
    names = read_names(desk.server.settings.keys.path)
    trader = trader_of(account, traders)
    shown = name_of(account, traders, names)
    if not given and not shown:
        raise missing("name", f"account {account} has no name yet; give it one")
    if given and given.casefold() != shown.casefold():
        if account in names:
            remedy = "check the number, or rename the account first if both are one person"
            raise RefusedError(f"name: account {account} belongs to {shown}, not to {given}; {remedy}")
        call.parameters.require_all_read()
        _store_name(desk, account, given, traders, may_replace=False)
        if is_client_name(given):
            return given
    return trader or (shown if is_client_name(shown) else f"account{account}")


async def revoke_key(desk: Desk, call: Call) -> dict[str, str]:
    """Revoke a trader's key, and close its connections to this gateway.  The account's open orders stay."""
    name = call.parameters.text("apiKey")
    file = desk.server.settings.keys
    await _admit(desk, call)
    text = f"revoked the key {name[:_SHOWN_OF_KEY]}"
    if (key := file.find(name)) is None and name in revoked_keys(file.path):
        return {"text": f"done before: {text}"}
    if key is None or key.operator:
        raise RefusedError(f"apiKey: no trader has the API key that begins with {name[:_SHOWN_OF_KEY]!r}")
    with _writing():
        remove_key(file.path, name)
    for on_revoked in [*desk.server.on_revoked]:
        on_revoked()
    return {"text": f"{text} of account {key.account}"}


async def rename(desk: Desk, call: Call) -> dict[str, str]:
    """Set the name that is shown for an account.  Its trader and its keys stay."""
    account = _account(call)
    name = _name(call)
    text = f"account {account} has the name {name}"
    await _admit(desk, call)
    traders = (await desk.server.reader_of(call).grants()).traders
    if await _is_resent(desk, call):
        return _done_before(text, is_in_effect=read_names(desk.server.settings.keys.path).get(account) == name)
    _store_name(desk, account, name, traders, may_replace=True)
    return {"text": text}


def _name(call: Call) -> str:
    text = call.parameters.text("name")
    try:
        return parse_name(text)
    except ValueError as error:
        raise missing("name", wrong("name", text, str(error))) from None


def _store_name(desk: Desk, account: int, name: str, traders: Sequence[pb.TraderGrants], *, may_replace: bool) -> None:
    """Raises RefusedError if another account is shown with the name."""
    namesakes = (each for each in traders if each.trader.casefold() == name.casefold())
    granted = {part.first for each in namesakes for part in each.accounts if part.first == part.last}
    with _writing(), editing_names(desk.server.settings.keys.path) as names:
        # An account without a stored name is shown with its trader's.
        if holders := granted - {account, *names.by_account}:
            raise RefusedError(f"account {min(holders)} has the name {name} already")
        names.put(account, name, may_replace=may_replace)


@contextmanager
def _writing() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise RefusedError(f"the gateway cannot write its file of keys: {error.strerror}") from error


def _operation(method: str, path: str, handle: Callable[[Desk, Call], Awaitable[Any]]) -> ApiOperation[Desk]:
    async def explained(desk: Desk, call: Call) -> Any:
        try:
            return await handle(desk, call)
        except ForbiddenError as error:
            detail = f"this gateway's certificate is not an administrator's, so it serves no operators ({error})"
            raise ApiError(*NOT_PERMITTED[:2], 403, detail=detail) from error
        except UnknownOutcomeError as error:
            raise ApiError(*TIMEOUT, detail="the cluster has not answered in time; repeat the request") from error

    return ApiOperation(method, f"/operator/{path}", "", explained, is_signed=True, weight=5, is_for_operators=True)


OPERATOR_OPERATIONS: Final[Sequence[ApiOperation[Desk]]] = (
    _operation("GET", "accounts", accounts),
    _operation("GET", "nodes", nodes),
    _operation("GET", "trades", trades),
    _operation("GET", "actions", actions),
    _operation("POST", "asset", add_asset),
    _operation("POST", "instrument", list_instrument),
    _operation("POST", "redeem", redeem),
    _operation("POST", "phase", set_phase),
    _operation("POST", "block", block),
    _operation("POST", "deposit", deposit),
    _operation("POST", "withdraw", withdraw),
    _operation("POST", "bust", bust),
    _operation("POST", "key", make_key),
    _operation("POST", "revoke", revoke_key),
    _operation("POST", "name", rename),
)
