"""Bots on the REST routes of one web gateway.  Each has an account, a connection, and one request in flight."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from functools import partial
from itertools import cycle
from urllib.parse import parse_qsl

from benchmarks.cluster import NEEDS_GO, Plan, Rows, has_go_programs
from benchmarks.flow import SYMBOL
from benchmarks.gateways import Gateway, running_gateway
from benchmarks.loops import Caller, closed_loop
from benchmarks.pages import Figures
from benchmarks.web_clients import Requests, Stream, signed
from matchengine import fundings
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

#: All trades are at this price.  Quotes rest on so many levels above and below it.
_PRICE, _LEVELS = 1000, 20
#: What each account has at the start.
_OPEN_ORDERS, _FILLS = 10, 20
#: All bots come from one address, and none of them is to be slowed down.
_NO_LIMITS = ("--max-client-weight=0", "--max-requests=8192", "--max-client-connections=1000")
#: How long the streams may take for their last events.
_DRAIN_S = 20
_ORDER_ID = re.compile(rb'"orderId":(\d+)')


class Bot:
    """Each method that takes a unique ``number`` makes one request."""

    def __init__(self, gateway: Gateway, account: int, requests: Requests, open_order: int) -> None:
        self._gateway = gateway
        self._key, self._secret = _key_of(account)["key"], _key_of(account)["secret"]
        self._requests = requests
        self._open_order = open_order
        self._quote = 0
        #: Buys and sells alternate, so that a bot also trades when it is alone.
        self._sides = cycle((account % 2, 1 - account % 2))
        #: How many of its orders the exchange has accepted.
        self.accepted = 0

    def _signed(self, method: str, path: str, query: str) -> Awaitable[bytes]:
        return self._requests.send(method, f"{path}?{signed(self._secret, query)}", self._key)

    async def _order(self, path: str, number: int, is_buy: int, distance: int, more: str = "") -> int:
        side, price = ("BUY", _PRICE - distance) if is_buy else ("SELL", _PRICE + distance)
        terms = f"side={side}&type=LIMIT&timeInForce=GTC&quantity=1&price={price}&newClientOrderId=o{number}"
        body = await self._signed("POST", path, f"symbol={SYMBOL}&{terms}{more}")
        self.accepted += 1
        return int(_ORDER_ID.findall(body)[-1])

    async def trade(self, number: int) -> None:
        await self._order("order", number, next(self._sides), 0)

    async def quote(self, number: int) -> None:
        self._quote = await self._order("order", number, number % 2, 1 + number // 2 % _LEVELS)

    async def replace(self, number: int) -> None:
        old = f"&cancelReplaceMode=STOP_ON_FAILURE&cancelOrderId={self._open_order}"
        self._open_order = await self._order("order/cancelReplace", number, number % 2, 1 + number // 2 % _LEVELS, old)

    async def cancel(self, _number: int) -> None:
        await self._signed("DELETE", "order", f"symbol={SYMBOL}&orderId={self._quote}")

    async def status(self, _number: int) -> None:
        await self._signed("GET", "order", f"symbol={SYMBOL}&orderId={self._open_order}")

    async def open_orders(self, _number: int) -> None:
        await self._signed("GET", "openOrders", f"symbol={SYMBOL}")

    async def book(self, _number: int) -> None:
        await self._requests.send("GET", f"depth?symbol={SYMBOL}&limit={_LEVELS}", self._key)

    async def account(self, _number: int) -> None:
        await self._signed("GET", "account", "")

    async def follow(self) -> tuple[Stream, Stream]:
        """The stream of its account, which counts accepted orders, and one with the book and the trades."""
        own = await self._gateway.connect(partial(Stream, "/ws-api/v3", b'"x":"NEW"'))
        market = await self._gateway.connect(partial(Stream, "/stream", b'"depthUpdate"'))
        for stream in (own, market):
            await stream.expect(b"HTTP/1.1 101")
        parameters = dict(parse_qsl(signed(self._secret, f"apiKey={self._key}")))
        await own.request("userDataStream.subscribe.signature", parameters, b'"subscriptionId"')
        await market.request("SUBSCRIBE", [f"{SYMBOL}@depth@100ms", f"{SYMBOL}@trade"], b'"result":null')
        self.accepted = 0
        return own, market


def _key_of(account: int) -> dict[str, int | str]:
    return {"key": f"key-{account}", "secret": f"secret-{account}", "account": account}


def _in_turn(bot: Bot) -> Caller:
    steps = cycle((bot.book, bot.quote, bot.replace, bot.status, bot.cancel, bot.trade, bot.open_orders, bot.account))

    def call(number: int) -> Awaitable[None]:
        return next(steps)(number)

    return call


async def _mixed(plan: Plan, bots: list[Bot]) -> Figures:
    """The figures of bots that make all requests in turn.  Streams that lose events or fall far behind are an error."""
    streams = [await bot.follow() for bot in bots]
    figures = await closed_loop(plan, [*map(_in_turn, bots)], "requests")
    async with asyncio.timeout(_DRAIN_S):
        for bot, (own, market) in zip(bots, streams, strict=True):
            while own.count < bot.accepted or (bot.accepted and not market.count):  # noqa: ASYNC110 - after the load
                await asyncio.sleep(0.01)
            own.close()
            market.close()
    return figures


@asynccontextmanager
async def funded_bots(count: int, backend: ClusterEngine = ClusterEngine.MATCHENGINE) -> AsyncIterator[list[Bot]]:
    """So many bots at a new gateway, whose accounts have funds, open orders and fills."""
    accounts = range(1, count + 1)
    with work_directory(None) as directory:
        keys = directory / "keys.json"
        keys.touch(0o600)
        keys.write_text(json.dumps([*map(_key_of, accounts)]))
        async with running_gateway("web", f"--keys={keys}", *_NO_LIMITS, backend=backend) as gateway:
            await _fund(gateway.client, accounts)
            orders = await asyncio.gather(*(_open_account(gateway.client, account) for account in accounts))
            yield [Bot(gateway, each, await gateway.connect(Requests), orders[each - 1]) for each in accounts]


async def _fund(client: ExchangeClient, accounts: range) -> None:
    assets = ("COIN", "USD")
    for asset in assets:
        await client.add_asset(asset, 8)
    await client.set_assets(SYMBOL, *assets, fee_account=accounts.stop, max_fee=1000)
    await client.set_rules(SYMBOL, maker_fee=1000, taker_fee=1000)
    await client.fund(fundings.deposit(account, asset, "1000000000") for account in accounts for asset in assets)


async def _open_account(client: ExchangeClient, account: int) -> int:
    """Let an account trade with itself and quote; returns the id of one of its open orders."""
    distances = [0] * _FILLS + [1 + (account + each) % _LEVELS for each in range(_OPEN_ORDERS)]
    commands = []
    for number, distance in enumerate(distances, 1):
        side, price = (BUY, _PRICE - distance) if number % 2 else (SELL, _PRICE + distance)
        terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1"}
        order = pb.NewOrder(cl_ord_id=number, symbol=SYMBOL, side=side, price=str(price), **terms)
        commands.append(pb.Command(account=account, new_order=order))
    return (await client.send(commands))[-1].order_id


async def requests(plan: Plan) -> Rows:
    """Bots that quote, replace, trade and poll with their streams, and bots that only trade."""
    async with funded_bots(30) as bots:
        yield "1 bot", await _mixed(plan, bots[:1])
        yield "30 bots", await _mixed(plan, bots)
        yield "30 bots, only orders", await closed_loop(plan, [bot.trade for bot in bots], "requests")
    result = NEEDS_GO
    if has_go_programs():
        async with funded_bots(30, ClusterEngine.HASHICORP) as bots:
            result = await _mixed(plan, bots)
    yield "30 bots, HashiCorp backend", result
