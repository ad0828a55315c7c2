"""Bots on the REST routes of one web gateway.  Each has an account, a connection, and one request in flight."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import cycle
from typing import NamedTuple
from urllib.parse import parse_qsl

from benchmarks.cluster import NEEDS_GO, Plan, Rows, compared, has_go_programs
from benchmarks.flow import SYMBOL
from benchmarks.gateways import Gateway, running_gateway
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release
from benchmarks.web_clients import Requests, Stream, signed
from matchengine import fundings
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine
from matchengine.errors import RefusedError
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

    def __init__(self, account: int, requests: Requests, open_order: int) -> None:
        self._key, self._secret = _key_of(account)["key"], _key_of(account)["secret"]
        self._requests = requests
        self._open_order = open_order
        self._quote = 0
        #: How many of its orders the exchange has accepted.
        self.accepted = 0

    def _signed(self, method: str, path: str, query: str) -> Awaitable[bytes]:
        return self._requests.send(method, f"{path}?{signed(self._secret, query)}", self._key)

    async def _order(self, path: str, number: int, distance: int, more: str = "") -> int:
        side, price = ("BUY", _PRICE - distance) if number % 2 else ("SELL", _PRICE + distance)
        terms = f"side={side}&type=LIMIT&timeInForce=GTC&quantity=1&price={price}&newClientOrderId=o{number}"
        body = await self._signed("POST", path, f"symbol={SYMBOL}&{terms}{more}")
        self.accepted += 1
        return int(_ORDER_ID.findall(body)[-1])

    async def trade(self, number: int) -> None:
        await self._order("order", number, 0)

    async def quote(self, number: int) -> None:
        self._quote = await self._order("order", number, 1 + number // 2 % _LEVELS)

    async def replace(self, number: int) -> None:
        old = f"&cancelReplaceMode=STOP_ON_FAILURE&cancelOrderId={self._open_order}"
        self._open_order = await self._order("order/cancelReplace", number, 1 + number // 2 % _LEVELS, old)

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

    async def fills(self, _number: int) -> None:
        await self._signed("GET", "myTrades", f"symbol={SYMBOL}")

    async def follow(self, gateway: Gateway) -> tuple[Stream, Stream]:
        """The stream of its account, which counts accepted orders, and one with the book and the trades."""
        own = await gateway.connect(partial(Stream, "/ws-api/v3", b'"x":"NEW"'))
        market = await gateway.connect(partial(Stream, "/stream", b'"depthUpdate"'))
        for stream in (own, market):
            await stream.expect(b"HTTP/1.1 101")
        parameters = dict(parse_qsl(signed(self._secret, f"apiKey={self._key}")))
        await own.request("userDataStream.subscribe.signature", parameters, b'"subscriptionId"')
        await market.request("SUBSCRIBE", [f"{SYMBOL}@depth@100ms", f"{SYMBOL}@trade"], b'"result":null')
        self.accepted = 0
        return own, market


def _key_of(account: int) -> dict[str, int | str]:
    return {"key": f"key-{account}", "secret": f"secret-{account}", "account": account}


class Load(NamedTuple):
    """The requests that each bot makes in turn, and whether it follows its streams meanwhile."""

    steps: Sequence[Callable[[Bot, int], Awaitable[None]]]
    has_streams: bool = False


MIXED = Load((Bot.book, Bot.quote, Bot.replace, Bot.status, Bot.cancel, Bot.trade, Bot.open_orders, Bot.account), True)
TRADES = Load((Bot.trade,))
#: The reads come first, so that they find the same orders and fills in a fast version and in a slow one.
REQUESTS = {
    "an order's status": Load((Bot.status,)),
    "open orders": Load((Bot.open_orders,)),
    "the book": Load((Bot.book,)),
    "the account": Load((Bot.account,)),
    "its fills": Load((Bot.fills,)),
    "an order that trades": TRADES,
    "place, then cancel": Load((Bot.quote, Bot.cancel)),
    "place, then cancel, with streams": Load((Bot.quote, Bot.cancel), has_streams=True),
    "`cancelReplace`": Load((Bot.replace,)),
}


class Market(NamedTuple):
    """A gateway and its bots."""

    gateway: Gateway
    bots: list[Bot]

    async def measure(self, plan: Plan, load: Load) -> Figures:
        """The figures of a load.  Streams that lose events, or fall far behind, are an error."""
        followers = self.bots if load.has_streams else []
        streams = [await bot.follow(self.gateway) for bot in followers]
        figures = await self.gateway.measure(plan, [_in_turn(bot, load) for bot in self.bots], "requests")
        async with asyncio.timeout(_DRAIN_S):
            for bot, (own, market) in zip(followers, streams, strict=True):
                while own.count < bot.accepted or (bot.accepted and not market.count):  # noqa: ASYNC110 - after the load
                    await asyncio.sleep(0.01)
                own.close()
                market.close()
        return figures


def _in_turn(bot: Bot, load: Load) -> Callable[[int], Awaitable[None]]:
    steps = cycle(load.steps)
    return lambda number: next(steps)(bot, number)


@asynccontextmanager
async def opened_market(
    count: int, release: Release = THIS, backend: ClusterEngine = ClusterEngine.MATCHENGINE
) -> AsyncIterator[Market]:
    """A new gateway with so many bots, whose accounts have funds, open orders and fills."""
    accounts = range(1, count + 1)
    with work_directory(None) as directory:
        keys = directory / "keys.json"
        keys.touch(0o600)
        keys.write_text(json.dumps([*map(_key_of, accounts)]))
        async with running_gateway("web", f"--keys={keys}", *_NO_LIMITS, release=release, backend=backend) as gateway:
            try:
                await _fund(gateway.client, accounts)
            except RefusedError:  # a release from before balances runs without them
                if release is THIS:
                    raise
            orders = await asyncio.gather(*(_open_account(gateway.client, account) for account in accounts))
            bots = [Bot(each, await gateway.connect(Requests), orders[each - 1]) for each in accounts]
            yield Market(gateway, bots)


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
    """Each kind of request by itself, from 30 bots."""
    async with AsyncExitStack() as stack:
        markets: dict[Release, Market] = {}

        async def measure(load: Load, release: Release) -> Figures:
            if release not in markets:
                markets[release] = await stack.enter_async_context(opened_market(30, release))
            return await markets[release].measure(plan, load)

        for row, load in REQUESTS.items():
            yield row, await compared(plan, partial(measure, load))


async def crowds(plan: Plan) -> Rows:
    """Bots that quote, replace, trade and poll with their streams, and bots that only trade."""

    async def measure(count: int, load: Load, release: Release = THIS, **options) -> Figures:
        async with opened_market(count, release, **options) as market:
            return await market.measure(plan, load)

    for count in plan.bots:
        name = "1 bot" if count == 1 else f"{count} bots"
        yield name, await compared(plan, partial(measure, count, MIXED))
        yield f"{name}, only orders", await compared(plan, partial(measure, count, TRADES))
    result = await measure(30, MIXED, backend=ClusterEngine.HASHICORP) if has_go_programs() else NEEDS_GO
    yield "30 bots, HashiCorp backend", result
