"""A prediction market's HTTP API.  Every request is safe to repeat, at any worker (docs/guides/marketplace.md)."""

import asyncio
import os
from contextlib import asynccontextmanager
from decimal import Decimal
from hashlib import sha256
from secrets import compare_digest
from typing import Annotated, Literal

from fastapi import Depends, FastAPI, Header, HTTPException, Path, Query
from fastapi.responses import JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from ledger import client, complete_payment, copy_fills, db, reader, record_payment, send_payments, transaction, value
from pydantic import AwareDatetime

from matchengine import BUY, SELL, BusyError, DeadlineError, MatchEngineError, RefusedError
from matchengine.service import InvalidArgumentError

OPERATOR_TOKEN = os.environ["MARKETPLACE_OPERATOR_TOKEN"]
#: A question's dollars are in an account above this one.  Users' accounts count from 1.
ESCROWS = 1_000_000_000
SHARES = ("YES", "NO")
STATUSES = {"0": "open", "1": "open", "2": "filled", "4": "cancelled"}

Token = Annotated[str, Header(min_length=1)]
Id = Annotated[str, Path(pattern=r"^[A-Za-z0-9_-]{1,36}$")]
Market = Annotated[str, Path(pattern=r"^[A-Z0-9]{1,12}$")]
Dollars = Annotated[Decimal, Query(ge=Decimal("0.01"), le=1_000_000, decimal_places=2)]
Shares = Annotated[int, Query(gt=0, le=1_000_000)]


async def user(token: Token):
    if account := value("SELECT account FROM users WHERE token_hash = ?", sha256(token.encode()).hexdigest()):
        return account
    raise HTTPException(401, "no user has this token")


async def operator(token: Token):
    if not compare_digest(token.encode(), OPERATOR_TOKEN.encode()):
        raise HTTPException(403, "this needs the operator's token")


@asynccontextmanager
async def lifespan(_app):
    async with client, reader:
        await client.add_asset("USD", 2)
        await send_payments()
        copying = asyncio.create_task(copy_fills())
        yield
        copying.cancel()
        await asyncio.wait([copying])


app = FastAPI(lifespan=lifespan)
User = Annotated[int, Depends(user)]


@app.exception_handler(MatchEngineError)
async def explain(_request, error):
    is_refused = isinstance(error, RefusedError | InvalidArgumentError)
    is_final = is_refused and not isinstance(error, BusyError | DeadlineError)
    return JSONResponse({"detail": str(error)}, 400 if is_final else 503)


@app.put("/me")
async def sign_up(token: Token):
    db.execute("INSERT OR IGNORE INTO users (token_hash) VALUES (?)", [sha256(token.encode()).hexdigest()])
    return {"account": await user(token)}


@app.get("/balances")
async def balances(account: User):
    found = await reader.for_account(account).balances()
    return {each.asset: {"free": each.free, "locked": each.locked} for each in found.balances}


@app.put("/deposits/{deposit_id}", dependencies=[Depends(operator)], status_code=204)
async def deposit(deposit_id: Id, account: Annotated[int, Query(gt=0, lt=ESCROWS)], amount: Dollars):
    if not value("SELECT 1 FROM users WHERE account = ?", account):
        raise HTTPException(404, f"no user has account {account}")
    with transaction():
        record_payment(f"deposit/{deposit_id}", ("deposit", account, "USD", f"{amount:.2f}"))
    await complete_payment(f"deposit/{deposit_id}")


@app.put("/markets/{market}", dependencies=[Depends(operator)], status_code=204)
async def open_market(market: Market, closes_at: AwareDatetime | None = None):
    rules = {"low_price": "0.01", "high_price": "0.99", "closes_at": closes_at or 0}
    for symbol in (f"{market}-YES", f"{market}-NO"):
        await client.add_asset(symbol, 0)
        listed = await client.add_instrument(symbol, "0.01", "1", base=symbol, quote="USD", **rules)
        if listed.reason:
            raise HTTPException(409, listed.reason)
    db.execute("INSERT OR IGNORE INTO markets (name) VALUES (?)", [market])


@app.put("/markets/{market}/winner/{winner}", dependencies=[Depends(operator)], status_code=204)
async def settle(market: Market, winner: Literal["YES", "NO", "VOID"]):
    db.execute("UPDATE markets SET winner = ? WHERE name = ? AND winner IS NULL", (winner, market))
    if not (number := value("SELECT number FROM markets WHERE name = ? AND winner = ?", market, winner)):
        raise HTTPException(409, f"market {market} does not exist, or has another winner")
    await send_payments()  # pairs that were bought at the last moment count too
    for share in SHARES:
        price = {share: "1", "VOID": "0.50"}.get(winner, "0")
        await client.redeem(f"{market}-{share}", price, "USD", ESCROWS + number)


@app.put("/markets/{market}/{action}/{action_id}", status_code=204)
async def pairs(account: User, market: Market, action: Literal["pairs", "merges"], action_id: Id, quantity: Shares):
    payment_id = f"{action}/{account}/{market}/{action_id}"
    with transaction():
        is_open = value("SELECT winner IS NULL FROM markets WHERE name = ?", market)
        if not (is_open or value("SELECT 1 FROM payments WHERE id = ?", payment_id)):
            raise HTTPException(409, f"market {market} is not open")
        escrow = ESCROWS + value("SELECT number FROM markets WHERE name = ?", market)
        if action == "pairs":
            shares = [("deposit", account, f"{market}-{share}", quantity) for share in SHARES]
            record_payment(payment_id, ("transfer", account, escrow, "USD", quantity), *shares)
        else:
            shares = [("transfer", account, escrow, f"{market}-{share}", quantity) for share in SHARES]
            record_payment(payment_id, ("transfer", escrow, account, "USD", quantity), *shares)
    await complete_payment(payment_id)


@app.put("/orders/{order_id}")
async def place_order(
    account: User, order_id: Id, symbol: str, side: Literal["buy", "sell"], quantity: Shares, price: Dollars
):
    # The lookup recognizes a late repeat, and the request id a repeat that arrives while the order is in flight.
    known = await reader.for_account(account).order(cl_ord_id=order_id)
    if not known.ord_status:
        terms = (symbol, BUY if side == "buy" else SELL, str(quantity), f"{price:.2f}")
        await client.new_order(*terms, account=account, cl_ord_id=order_id, request_id=order_id)
    return await get_order(account, order_id)


@app.get("/orders/{order_id}")
async def get_order(account: User, order_id: Id):
    order = await reader.for_account(account).order(cl_ord_id=order_id)
    if not order.ord_status:
        raise HTTPException(404, f"you have no order {order_id}")
    if order.ord_status not in STATUSES:
        raise HTTPException(409, order.reason)
    return {"symbol": order.symbol, "price": order.price, "status": STATUSES[order.ord_status], "filled": order.cum_qty}


@app.delete("/orders/{order_id}")
async def cancel_order(account: User, order_id: Id):
    await client.cancel(order_id, account=account)
    return await get_order(account, order_id)


@app.get("/fills", response_class=EventSourceResponse)
async def push_fills(account: User, last_event_id: Annotated[int, Header(ge=0, lt=2**63)] = 0):
    query = "SELECT * FROM fills WHERE account = ? AND sequence > ? ORDER BY sequence"
    while True:
        for fill in db.execute(query, (account, last_event_id)).fetchall():
            last_event_id = fill["sequence"]
            yield ServerSentEvent(data=dict(fill), id=str(last_event_id))
        await asyncio.sleep(0.1)
