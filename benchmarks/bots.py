"""Bots on the REST routes of one web gateway.  Each has an account, a connection, and one request in flight."""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import cycle
from typing import ClassVar
from urllib.parse import parse_qsl

from benchmarks.cluster import NEEDS_GO, Plan, Rows, compared_rows, cpu_s, has_go_programs, running_cluster
from benchmarks.flow import SYMBOL
from benchmarks.gateways import Gateway, running_gateway
from benchmarks.loops import Caller, closed_loop
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release
from benchmarks.web_clients import Requests, Stream, signed
from matchengine import fundings
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

#: All trades are at this price.  Quotes rest on this many levels above and below it.
_PRICE, _LEVELS = 1000, 20
#: What each account has at the start.
_OPEN_ORDERS, _FILLS = 10, 20
#: Hundreds of bots come from one address, and none of them is to be slowed down.
_MANY_CLIENTS = ("--max-requests=8192", "--max-client-connections=1000")
#: What `up` gives its gateway, but for the limits of the order rate.
_STRICT = "[venue]\nstrict = { orders_per_10s = 0, orders_per_day = 0 }\n"
_CASH = "USD"
_ASSETS = ("COIN", _CASH)
#: What an account gets of each asset.
_FUNDS = "1000000000"
#: No bot has this account.
_FEE_ACCOUNT = 1000
_NODES_CPU = "nodes' CPU per order, \N{MICRO SIGN}s"
#: How long the streams may take for their last events.
_DRAIN_S = 20
_ORDER_ID = re.compile(rb'"orderId":(\d+)')


class Bot:
    """Each method that takes a unique ``number`` makes one request."""

    _API = "/api/v3"

    def __init__(self, gateway: Gateway, account: int, requests: Requests, open_order: int) -> None:
        self._gateway = gateway
        self.gateway_pid = gateway.process.pid
        self._key, self._secret = _key_of(account)["key"], _key_of(account)["secret"]
        self._requests = requests
        self._open_order = open_order
        self._quote = 0
        #: Buys and sells alternate, so that a bot also trades when it is alone.
        self._sides = cycle((account % 2, 1 - account % 2))
        #: How many of its orders the exchange has accepted.
        self.accepted = 0

    def _signed(self, method: str, path: str, query: str) -> Awaitable[bytes]:
        target = path if path.startswith("/") else f"{self._API}/{path}"
        return self._requests.send(method, f"{target}?{signed(self._secret, query)}", self._key)

    async def get(self, path: str) -> None:
        await self._requests.send("GET", f"{self._API}/{path}", self._key)

    async def get_signed(self, path: str, query: str = "") -> None:
        await self._signed("GET", path, query)

    async def _order(self, path: str, number: int, is_buy: int, distance: int, more: str = "") -> int:
        terms = f"{_terms(is_buy, distance)}&type=LIMIT&timeInForce=GTC&newClientOrderId=o{number}"
        body = await self._signed("POST", path, f"{terms}{more}")
        self.accepted += 1
        return int(_ORDER_ID.findall(body)[-1])

    async def trade(self, number: int, more: str = "") -> None:
        await self._order("order", number, next(self._sides), 0, more)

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
        await self._requests.send("GET", f"{self._API}/depth?symbol={SYMBOL}&limit={_LEVELS}", self._key)

    async def account(self, _number: int) -> None:
        await self._signed("GET", "account", "")

    async def exchange_info(self, _number: int) -> None:
        await self._requests.send("GET", f"{self._API}/exchangeInfo", self._key)

    async def page(self, number: int) -> None:
        """The four requests that a trader's page repeats."""
        await self._requests.send("GET", "/markets", self._key)
        await self._signed("GET", "/positions", "")
        await self._signed("GET", "account", "omitZeroBalances=true")
        await self.open_orders(number)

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


class FuturesBot(Bot):
    """The same requests and streams in a contract."""

    _API = "/fapi/v1"
    #: From the price of the trades to the open order.  It changes each time, or the amendment would be refused.
    _distance = _LEVELS

    async def replace(self, _number: int) -> None:
        """Futures amend an order instead, which keeps its side.  The open order of an account is an offer."""
        self._distance = _LEVELS + 1 + self._distance % _LEVELS
        await self._signed("PUT", "order", f"{_terms(False, self._distance)}&orderId={self._open_order}")

    async def account(self, _number: int) -> None:
        await self._signed("GET", "/fapi/v3/account", "")

    async def follow(self) -> tuple[Stream, Stream]:
        key = json.loads(await self._requests.send("POST", f"{self._API}/listenKey", self._key))["listenKey"]
        own = await self._gateway.connect(partial(Stream, f"/private/ws?listenKey={key}", b'"x":"NEW"'))
        market = await self._gateway.connect(partial(Stream, "/public/stream", b'"depthUpdate"'))
        for stream in (own, market):
            await stream.expect(b"HTTP/1.1 101")
        names = [f"{SYMBOL.lower()}@depth@100ms", f"{SYMBOL.lower()}@trade"]
        await market.request("SUBSCRIBE", names, b'"result":null')
        self.accepted = 0
        return own, market


def _terms(is_buy: int, distance: int) -> str:
    side, price = ("BUY", _PRICE - distance) if is_buy else ("SELL", _PRICE + distance)
    return f"symbol={SYMBOL}&side={side}&quantity=1&price={price}"


def _key_of(account: int) -> dict[str, int | str]:
    return {"key": f"key-{account}", "secret": f"secret-{account}", "account": account}


def _in_turn(*steps: Caller) -> Caller:
    endless = cycle(steps)

    def call(number: int) -> Awaitable[None]:
        return next(endless)(number)

    return call


def _everything(bot: Bot) -> Caller:
    return _in_turn(bot.book, bot.quote, bot.replace, bot.status, bot.cancel, bot.trade, bot.open_orders, bot.account)


def _reads(bot: Bot) -> Caller:
    return _in_turn(bot.book, bot.status, bot.open_orders, bot.account)


async def _with_streams(plan: Plan, bots: list[Bot], loads: dict[str, list[Caller]]) -> dict[str, Figures]:
    """The figures of each load, while the bots follow their streams.  Streams that lose events or lag are an error."""
    streams = [await bot.follow() for bot in bots]
    rows = {}
    for row, callers in loads.items():
        rows[row] = await closed_loop(plan, callers, "requests")
        async with asyncio.timeout(_DRAIN_S):
            for bot, (own, market) in zip(bots, streams, strict=True):
                while own.count < bot.accepted or (bot.accepted and not market.count):  # noqa: ASYNC110 - after the load
                    await asyncio.sleep(0.01)
    return rows


async def _trading(plan: Plan, cluster: LocalCluster, bots: list[Bot]) -> Figures:
    """The figures of bots that only trade.  The CPU time is that of all nodes together."""
    began_s = cpu_s(node.pid for node in cluster.nodes)
    earlier_orders = sum(bot.accepted for bot in bots)
    figures = await closed_loop(plan, [bot.trade for bot in bots], "requests")
    spent_s = cpu_s(node.pid for node in cluster.nodes) - began_s
    orders = sum(bot.accepted for bot in bots) - earlier_orders
    return figures | {_NODES_CPU: 1e6 * spent_s / orders}


@dataclass(frozen=True)
class BotVenue:
    """The nodes of a release, with a market that settles funds."""

    cluster: LocalCluster
    client: ExchangeClient
    release: Release
    _INSTRUMENT: ClassVar[str] = SYMBOL
    _BOT: ClassVar[type[Bot]] = Bot

    async def open_market(self) -> None:
        for asset in _ASSETS:
            await self.client.add_asset(asset, 8)
        await self.client.set_assets(SYMBOL, *_ASSETS, fee_account=_FEE_ACCOUNT, max_fee=1000)
        await self.client.set_rules(SYMBOL, maker_fee=1000, taker_fee=1000)

    async def fund(self, accounts: Sequence[int]) -> None:
        await self.client.fund(fundings.deposit(each, asset, _FUNDS) for each in accounts for asset in _ASSETS)

    @asynccontextmanager
    async def bots(self, count: int, *, first_account: int = 1, is_strict: bool = False) -> AsyncIterator[list[Bot]]:
        """This many bots at a new gateway, whose accounts have funds, open orders and fills."""
        accounts = range(first_account, first_account + count)
        with work_directory(None) as directory:
            keys = directory / "keys.json"
            keys.touch(0o600)
            keys.write_text(json.dumps([*map(_key_of, accounts)]))
            options = [f"--keys={keys}", "--max-client-weight=0"]
            if is_strict:
                venue_file = directory / "venue.toml"
                venue_file.write_text(_STRICT)
                options.append(f"--strict={venue_file}")
            else:
                options += _MANY_CLIENTS
            with running_gateway(self.cluster, self.release, "web", *options) as gateway:
                await self.fund(accounts)
                orders = await asyncio.gather(
                    *(_open_account(self.client, self._INSTRUMENT, each) for each in accounts)
                )
                yield [
                    self._BOT(gateway, account, await gateway.connect(Requests), order)
                    for account, order in zip(accounts, orders, strict=True)
                ]


class FuturesVenue(BotVenue):
    """Also has a contract with the default terms, in which the bots trade with cross margin."""

    _INSTRUMENT = f"{SYMBOL}-PERP"
    _BOT = FuturesBot

    async def open_market(self) -> None:
        await super().open_market()
        accounts = {"fund_account": _FEE_ACCOUNT + 1, "fee_account": _FEE_ACCOUNT}
        await self.client.list_contract(self._INSTRUMENT, "1", "1", asset=_CASH, **accounts)
        await self.client.set_mark(self._INSTRUMENT, _PRICE)

    async def fund(self, accounts: Sequence[int]) -> None:
        await super().fund(accounts)
        transfer = pb.FuturesTransfer(amount=_FUNDS)
        await self.client.send([pb.Command(account=each, futures_transfer=transfer) for each in accounts])


@asynccontextmanager
async def running_venue(
    backend: ClusterEngine = ClusterEngine.MATCHENGINE, release: Release = THIS, kind: type[BotVenue] = BotVenue
) -> AsyncIterator[BotVenue]:
    """Three new nodes; everything is gone afterwards."""
    async with running_cluster(backend, release=release) as (cluster, client):
        venue = kind(cluster, client, release)
        await venue.open_market()
        yield venue


async def _open_account(client: ExchangeClient, symbol: str, account: int) -> int:
    """Let an account trade with itself and quote; returns the id of one of its open orders."""
    distances = [0] * _FILLS + [1 + (account + each) % _LEVELS for each in range(_OPEN_ORDERS)]
    commands = []
    for number, distance in enumerate(distances, 1):
        side, price = (BUY, _PRICE - distance) if number % 2 else (SELL, _PRICE + distance)
        terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1"}
        order = pb.NewOrder(cl_ord_id=number, symbol=symbol, side=side, price=str(price), **terms)
        commands.append(pb.Command(account=account, new_order=order))
    return (await client.send(commands))[-1].order_id


async def strict_loads(plan: Plan, venue: BotVenue) -> dict[str, Figures]:
    """The figures of bots that follow their streams at a strict gateway."""
    async with venue.bots(30, is_strict=True) as bots:
        loads = {
            "30 bots": [*map(_everything, bots)],
            "30 bots, orders that trade": [bot.trade for bot in bots],
            "30 bots, place then cancel": [_in_turn(bot.quote, bot.cancel) for bot in bots],
        }
        return await _with_streams(plan, bots, loads)


async def _loads(plan: Plan, release: Release) -> dict[str, Figures]:
    async with running_venue(release=release) as venue:
        rows = await strict_loads(plan, venue)
        async with venue.bots(300, first_account=31) as bots:
            rows["not strict: 30 bots, reads"] = await closed_loop(plan, [*map(_reads, bots[:30])], "requests")
            rows["not strict: 1 bot, orders that trade"] = await closed_loop(plan, [bots[0].trade], "requests")
            for count in (30, 300):
                rows[f"not strict: {count} bots, orders that trade"] = await _trading(plan, venue.cluster, bots[:count])
    return rows


async def requests(plan: Plan) -> Rows:
    """Bots with their streams at a strict gateway, and bots without streams at one that is not strict."""
    for row in (await compared_rows(plan, partial(_loads, plan))).items():
        yield row
    name = "30 bots, HashiCorp backend"
    result = NEEDS_GO
    if has_go_programs():
        async with running_venue(ClusterEngine.HASHICORP) as venue, venue.bots(30, is_strict=True) as bots:
            result = (await _with_streams(plan, bots, {name: [*map(_everything, bots)]}))[name]
    yield name, result
