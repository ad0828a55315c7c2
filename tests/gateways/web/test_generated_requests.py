"""No request by REST or WebSocket gets status 500 or harms another client, whatever its fields are."""

import asyncio
import json
import re
import socket
import time
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from itertools import cycle
from pathlib import Path
from urllib.parse import quote

import aiohttp
import pytest
from test_order_parameters import ROUTES

from generated_cases import (
    CALM,
    DATES,
    DECIMALS,
    INNOCENT,
    NEW_IDS,
    RECENT_TIMES,
    SYMBOLS,
    TEXTS,
    USED,
    WHOLE_NUMBERS,
    Case,
    FromNow,
    IdOf,
    Valid,
    all_single_changes,
    drawn_cases,
    each_limit_once,
    watched_venue,
)
from matchengine.gateways import web
from matchengine.gateways.web.server.keys import KeyFile, issue_key
from matchengine.gateways.web.server.limits import WebLimits
from matchengine.gateways.web.server.order_terms import SELF_TRADES
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.server.strict import MarketFilters, StrictRules
from matchengine.gateways.web.serving import serving
from matchengine.gateways.web.spot.operations import OPERATIONS
from matchengine.gateways.web.spot.order_requests import ORDER_TYPES, PEGS, TIMES_IN_FORCE
from signed_requests import rest_request, signed_params

# --- valid requests ------------------------------------------------------------------------

BY_ROUTE = {f"{each.method} {each.path}": each for each in OPERATIONS}
COIN = {"symbol": "COIN"}
SALE = COIN | {"side": "SELL", "quantity": 2}
BID = COIN | {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 5, "price": 90}
OCO = SALE | {"aboveType": "LIMIT_MAKER", "abovePrice": 120, "belowType": "STOP_LOSS", "belowStopPrice": 80}
OPEN, LIST = f"{USED}open", f"{USED}list"
LEGS = {"listClientOrderId": LIST, "belowClientOrderId": f"{USED}stop", "aboveClientOrderId": f"{USED}profit"}
REJECTED_LEGS = {field: f"{name}-rejected" for field, name in LEGS.items()}
USED_IDS = (OPEN, f"{USED}ended", f"{USED}rejected", *LEGS.values(), *REJECTED_LEGS.values())
NAMED = COIN | {"origClientOrderId": OPEN}
EXTENDED = {"extended": "true"}
TOMORROW = FromNow(86_400_000)
TICKER = "symbol symbols symbolStatus"
RANGE = "symbol startTime endTime limit"
#: Fields of a request by WebSocket beside its ``params``, and headers of one by REST.
ENVELOPE = ("id", "method", "params")
HEADERS = ("X-MBX-APIKEY", "X-MBX-TIME-UNIT", "Accept")
REQUESTS = []


def add(kind, values, fields=""):
    """Without ``fields``, cases change those that Binance specifies.  A route's first request also has its window."""
    names = (fields or ROUTES.get(kind, ({}, ""))[1]).split()
    is_first = all(each.kind != kind for each in REQUESTS)
    if is_first and kind.startswith(("POST", "PUT", "DELETE")):
        names += ["timestamp", "recvWindow"]
    REQUESTS.append(Valid(kind, values, tuple(names or ["unheardOf"])))


add("POST order", BID)
add("POST order", BID | EXTENDED, "minQty extended explain signature apiKey returnRateLimits")
add("POST order", BID, " ".join((*ENVELOPE, *HEADERS)))
add("POST order", BID | {"symbol": "FREE", "price": 105}, "side quantity price icebergQty")
add("POST order", BID | EXTENDED | {"timeInForce": "GTD", "goodTillDate": TOMORROW}, "goodTillDate")
add("POST order", BID | EXTENDED | {"pegPriceType": "PRIMARY_PEG"}, "price pegOffsetAmount pegFloating")
add("POST order", COIN | {"side": "BUY", "type": "MARKET", "quoteOrderQty": 500}, "symbol side quoteOrderQty")
add("POST order", SALE | {"type": "STOP_LOSS", "stopPrice": 80}, "type quantity stopPrice trailingDelta")
add("POST order", SALE | EXTENDED | {"type": "TAKE_PROFIT", "trailingAmount": 5}, "stopPrice trailingAmount")
add("POST order/test", BID)
add("POST order/cancelReplace", BID | {"cancelReplaceMode": "ALLOW_FAILURE", "cancelOrigClientOrderId": OPEN})
add("POST order/cancelReplace", REQUESTS[-1].values, "cancelNewClientOrderId")
add("POST orderList/oco", OCO)
add("POST orderList/oco", OCO | EXTENDED, "belowTrailingAmount")
add(
    "POST orderList/oco",
    OCO | EXTENDED | {"aboveTimeInForce": "GTD", "aboveGoodTillDate": TOMORROW},
    "aboveGoodTillDate",
)
add("POST order/oco", SALE | {"price": 120, "stopPrice": 80})
add("PUT order/amend/keepPriority", NAMED | {"newQty": 4})
add("PUT /order", NAMED | {"price": 91}, "symbol orderId origClientOrderId price quantity stopPrice")
add("PUT /order", COIN | {"orderId": IdOf(f"{USED}stop"), "stopPrice": 81}, "quantity stopPrice")
add("DELETE order", NAMED, "symbol orderId origClientOrderId newClientOrderId cancelRestrictions")
add("DELETE orderList", COIN | {"listClientOrderId": LIST}, "symbol orderListId listClientOrderId newClientOrderId")
add("DELETE openOrders", COIN)
add("POST countdownCancelAll", {"countdownTime": 0}, "countdownTime")
add("GET order", NAMED, "symbol orderId origClientOrderId timestamp recvWindow")
add("GET order/amendments", COIN | {"orderId": IdOf(OPEN)})
add("GET orderList", {"origClientOrderId": LIST})
for route in ("openOrders", "allOrders", "myTrades", "account/commission", "myFilters"):
    add(f"GET {route}", COIN)
for route in ("account", "openOrderList", "allOrderList", "rateLimit/order", "ping", "time"):
    add(f"GET {route}", {})
for route in ("trades", "historicalTrades", "aggTrades"):
    add(f"GET {route}", COIN, f"{RANGE} fromId")
for route in ("klines", "uiKlines"):
    add(f"GET {route}", COIN | {"interval": "1m"}, f"{RANGE} interval timeZone")
add("GET exchangeInfo", {}, f"{TICKER} permissions showPermissionSets")
add("GET depth", COIN, "symbol symbolStatus limit")
add("GET avgPrice", COIN, "symbol")
add("GET ticker", COIN, f"{TICKER} type windowSize")
add("GET ticker/tradingDay", COIN, f"{TICKER} type timeZone")
add("GET ticker/24hr", {}, f"{TICKER} type")
for route in ("ticker/price", "ticker/bookTicker", "/sapi/v1/asset/tradeFee"):
    add(f"GET {route}", {}, TICKER)
for route in ("apiRestrictions", "status", "apiTradingStatus", "info"):
    add(f"GET /sapi/v1/account/{route}", {})
for route in ("system/status", "bnbBurn", "capital/config/getall"):
    add(f"GET /sapi/v1/{route}", {})
add("GET /sapi/v1/asset/assetDetail", {}, "asset")
for route in ("v3/asset/getUserAsset", "v1/asset/get-funding-asset"):
    add(f"POST /sapi/{route}", {}, "asset needBtcValuation")
# The methods of a WebSocket itself, in an order in which all succeed.
add("session.logon", {}, "apiKey signature timestamp recvWindow")
for method in ("session.status", "session.subscriptions", "userDataStream.subscribe"):
    add(method, {})
add("userDataStream.unsubscribe", {}, "subscriptionId")
add("userDataStream.subscribe.signature", {}, "apiKey signature timestamp recvWindow")
add("session.logout", {})

# --- limits --------------------------------------------------------------------------------

DATES_MS = [
    int(datetime.strptime(f"{each}Z", "%Y%m%d-%H:%M:%S%z").astimezone(UTC).timestamp()) * 1000 for each in DATES
]
FLAG = ("true", "false")
#: By the end of a field's name in lower case; the first that fits counts.
LIMITS = {
    "clientorderid": (*NEW_IDS, *USED_IDS),
    ("orderid", "orderlistid", "fromid"): (*WHOLE_NUMBERS, *map(IdOf, (OPEN, f"{USED}stop", f"{USED}profit"))),
    ("strategyid", "strategytype", "pegoffsettype", "pegoffsetvalue"): (0, 2**64),
    "countdowntime": (*WHOLE_NUMBERS, 86_400_000, 86_400_001),
    # From 10**14 on, a time is in microseconds.
    ("time", "timestamp", "date"): (*WHOLE_NUMBERS, *RECENT_TIMES, *DATES_MS, 10**14 - 1, 10**14, 2**63 // 1000 + 1),
    "recvwindow": (0, -1, 1, "0.001", "0.0001", 60_000, 60_001, 2**64),
    ("id", "limit", "delta"): (*WHOLE_NUMBERS, 1000, 9999, 10_000),
    ("price", "qty", "quantity", "amount"): DECIMALS,
    "symbol": SYMBOLS,
    "symbols": ("[]", '["COIN","FREE"]', '["COIN","COIN"]', '["\\ud800"]', '["\\u0000"]', "[1]", "[" * 2000),
    "symbolstatus": ("TRADING", "HALT", "BREAK"),
    "side": ("BUY", "SELL"),
    "timeinforce": tuple(TIMES_IN_FORCE),
    "pegpricetype": tuple(PEGS),
    "resptype": ("ACK", "RESULT", "FULL"),
    "type": (*ORDER_TYPES, "MINI"),
    "preventionmode": (*SELF_TRADES, "TRANSFER"),
    "mode": ("STOP_ON_FAILURE", "ALLOW_FAILURE", "DO_NOTHING", "CANCEL_ONLY"),
    "restrictions": ("ONLY_NEW", "ONLY_PARTIALLY_FILLED"),
    ("interval", "windowsize"): ("1s", "0m", "59m", "7d", "1w", "1M"),
    "timezone": (0, "-12:00", "14:00", "14:01", "-0", 2**64),
    "permissions": ("MARGIN", "[]", '["SPOT"]', "["),
    "asset": ("ETH", "NONE"),
    "unit": ("MILLISECOND", "MICROSECOND"),
    "accept": ("application/sbe",),
    ("method", "params"): (0, [], [[]], {"a": {}}),
    ("apikey", "signature", "unheardof"): (0,),
    ("extended", "explain", "floating", "rates", "ratelimits", "balances", "sets", "valuation"): FLAG,
}


def limits_of(field):
    fitting = [limits for endings, limits in LIMITS.items() if field.lower().endswith(endings)]
    assert fitting, f"{field} has no limits"
    return (*TEXTS, *fitting[0])


def is_command(request):
    return request.kind.startswith(("POST order", "POST count", "PUT", "DELETE")) and request.kind != "POST order/test"


def test_every_method_and_parameter_has_cases():
    """Parameters are in no table, so their names are looked for where the source reads them."""
    paths = [path for path in Path(web.__file__).parent.rglob("*.py") if path.parent.name not in ("desk", "futures")]
    source = "".join(path.read_text(encoding="utf-8") for path in paths)
    own_methods = set(re.findall(r'"((?:session|userDataStream)\.[a-z.]+)"', source))
    assert {each.kind for each in REQUESTS} == {*BY_ROUTE, *own_methods}
    read = set(re.findall(r'parameters\.\w+\("(\w+)"', source))
    assert {"symbol", "recvWindow"} < read
    assert read <= {field for each in REQUESTS for field in each.fields if limits_of(field)}


# --- clients -------------------------------------------------------------------------------


def as_bytes(value):
    return str(value).encode("utf-8", "surrogatepass")


class Client:
    """An account with a WebSocket and a connection for REST, which sends one request at a time."""

    def __init__(self, address, key, websocket):
        self._address = address
        self._key = key
        self._socket = websocket
        self._responses = asyncio.Queue()
        self._reader = self._writer = None
        self._order_ids = {}
        self._is_prepared = False

    def close(self):
        if self._writer is not None:
            self._writer.close()
        self._writer = None

    async def read_socket(self):
        """Runs between requests too: aiohttp answers pings only while it reads, and the gateway requires pongs."""
        try:
            async for message in self._socket:
                if "event" not in (response := message.json()):
                    self._responses.put_nowait(response)
        finally:
            self._responses.put_nowait(None)

    async def ask(self, kind, values, *, by_rest=False):
        """The status and the body.  A method or a field that only one of the two protocols has goes by that one."""
        values = {field: self._value_now(value) for field, value in values.items()}
        operation = BY_ROUTE.get(kind)
        if operation is None:
            return await self._by_socket(kind, values, is_signed=kind.endswith(("logon", "signature")))
        needs_socket = not values.keys().isdisjoint((*ENVELOPE, "apiKey", "returnRateLimits"))
        needs_rest = not (operation.name and values.keys().isdisjoint(HEADERS))
        if needs_rest or (by_rest and not needs_socket):
            return await self._by_rest(operation, values)
        return await self._by_socket(operation.name, values, is_signed=operation.is_signed)

    def _value_now(self, value):
        if isinstance(value, FromNow):
            return value.time_ns(time.time_ns()) // 10 ** (9 - value.decimals)
        return self._order_ids.get(value.name, 1) if isinstance(value, IdOf) else value

    async def _by_socket(self, method, values, *, is_signed):
        envelope = {field: values.pop(field) for field in ENVELOPE if field in values}
        if is_signed:
            values = signed_params(self._key, **{field: as_bytes(value) for field, value in values.items()}) | values
        await self._socket.send_json({"id": 1, "method": method, "params": values} | envelope)
        response = await self._responses.get()
        assert response is not None, f"the WebSocket has ended with the code {self._socket.close_code}"
        return response["status"], response.get("result") or response.get("error")

    async def _by_rest(self, operation, values):
        """Written by hand, because HTTP libraries refuse to send odd headers."""
        values = {field: as_bytes(value) for field, value in values.items()}
        odd_headers = {field: values.pop(field) for field in HEADERS if field in values}
        signature = values.pop("signature", None)
        request = rest_request(operation.method, operation.path, self._key if operation.is_signed else None, **values)
        target = request.target
        if signature is not None:
            target = f"{target.rpartition('=')[0]}={quote(signature)}"
        headers = {"Host": b"venue", "X-MBX-APIKEY": as_bytes(self._key.key)} | odd_headers
        lines = [f"{request.method} {target} HTTP/1.1".encode()]
        lines += [b"%b: %b" % (name.encode(), value) for name, value in headers.items()]
        if self._writer is None:
            self._reader, self._writer = await asyncio.open_connection(*self._address)
        self._writer.write(b"\r\n".join(lines) + b"\r\n\r\n")
        head = (await self._reader.readuntil(b"\r\n\r\n")).decode().lower()
        body = await self._reader.readexactly(int(re.search(r"content-length: (\d+)", head)[1]))
        if head.startswith("http/1.0") or "connection: close" in head:
            self.close()
        return int(head.split()[1]), json.loads(body) if "application/json" in head else body

    async def use_ids(self):
        """Leave an order that has ended, a rejected one, and a list whose second leg is rejected."""
        await self.ask("POST order", BID | {"newClientOrderId": f"{USED}ended", "timeInForce": "IOC"})
        await self.ask("POST order", BID | {"newClientOrderId": f"{USED}rejected", "quantity": 10**7})
        await self.ask("POST orderList/oco", OCO | REJECTED_LEGS | {"abovePrice": "120.001"})

    async def prepare(self, case):
        """Have an open order and an open list if the case needs them; other odd clients may fill or trigger them."""
        names_order = any(isinstance(value, IdOf) or value in USED_IDS for value in case.values.values())
        needs_order = names_order or case.valid.kind == "DELETE openOrders"
        if self._is_prepared or not needs_order:
            return
        await self.ask("DELETE openOrders", COIN)
        _, order = await self.ask("POST order", BID | {"newClientOrderId": OPEN})
        _, listed = await self.ask("POST orderList/oco", OCO | LEGS)
        for each in (order, *listed.get("orders", ())):
            self._order_ids[each.get("clientOrderId")] = each.get("orderId", 1)
        self._is_prepared = True

    async def send(self, case, *, by_rest):
        status, body = await self.ask(case.valid.kind, case.values, by_rest=by_rest)
        changes_order = case.valid.kind.startswith(("PUT", "DELETE", "POST order/cancel"))
        if changes_order and status in (200, 409):
            self._is_prepared = False
        return status, body


@asynccontextmanager
async def gateway_clients(venue, accounts, *, is_strict):
    """A client for each of the accounts, at a new gateway without quotas."""
    path = venue.embedded.directory / "generated-keys.json"
    keys = [issue_key(path, account) for account in accounts]
    filters = MarketFilters(max_num_orders=0, max_num_algo_orders=1000, max_num_order_lists=1000)
    strict = StrictRules(orders_per_10s=0, orders_per_day=0, filters=filters) if is_strict else None
    settings = Settings([venue.embedded.address], KeyFile(path), limits=WebLimits(max_client_weight=0), strict=strict)
    async with AsyncExitStack() as stack:
        listening = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        host, port = address = listening.getsockname()
        await stack.enter_async_context(serving(settings, listening))
        session = await stack.enter_async_context(aiohttp.ClientSession(f"http://{host}:{port}"))
        clients = []
        for key in keys:
            client = Client(address, key, await stack.enter_async_context(session.ws_connect("/ws-api/v3")))
            stack.callback(client.close)
            stack.callback(asyncio.create_task(client.read_socket()).cancel)
            clients.append(client)
        yield clients


# --- tests ---------------------------------------------------------------------------------


def innocent_orders(venue, client):
    """One by each protocol, because the two take different times to reach a batch."""

    async def place(by_rest):
        order = BID | {"symbol": CALM, "newClientOrderId": venue.next_innocent_id(), "recvWindow": 60_000}
        return await client.ask("POST order", order, by_rest=by_rest)

    return place(by_rest=False), place(by_rest=True)


async def send_round(venue, innocent, odd, cases):
    """All requests are written in one turn of the event loop, so the gateway has them together."""
    pairs = list(zip(odd, cases, strict=False))
    await asyncio.gather(*(client.prepare(case) for client, case in pairs))
    sending = [client.send(case, by_rest=number % 2 == 1) for number, (client, case) in enumerate(pairs)]
    *responses, by_socket, by_rest = await asyncio.gather(*sending, *innocent_orders(venue, innocent))
    for case, (status, body) in zip(cases, responses, strict=True):
        assert status < 500, f"{case}: {body}"
    for status, body in (by_socket, by_rest):
        assert status == 200, "\n".join([str(body), *map(str, cases)])
    venue.check_log(*cases)


async def send_beside_innocent_orders(caplog, cases, at_once=16):
    """Rounds of so many cases go to an ordinary gateway and to a strict one by turns."""
    async with (
        watched_venue(caplog, 2 * at_once) as venue,
        gateway_clients(venue, [INNOCENT, *venue.odd_accounts[:at_once]], is_strict=False) as ordinary,
        gateway_clients(venue, [INNOCENT, *venue.odd_accounts[at_once:]], is_strict=True) as strict,
    ):
        await asyncio.gather(*(client.use_ids() for client in ordinary[1:] + strict[1:]))
        venue.note_sessions()
        for start, (innocent, *odd) in zip(range(0, len(cases), at_once), cycle([ordinary, strict])):
            await send_round(venue, innocent, odd, cases[start : start + at_once])
        await venue.check_unharmed()
        executed, shared = await venue.count_executed()
    assert executed > len(cases) / 15
    assert shared > executed / 3


@pytest.mark.ci
@pytest.mark.parametrize("is_strict", [False, True])
async def test_the_requests_succeed_without_changes(caplog, is_strict):
    async with (
        watched_venue(caplog, 1) as venue,
        gateway_clients(venue, venue.odd_accounts, is_strict=is_strict) as (client,),
    ):
        for case in (Case(each, {}) for each in REQUESTS):
            await client.prepare(case)
            status, body = await client.send(case, by_rest=is_strict)
            assert status == 200, f"{case}: {body}"


async def test_some_drawn_requests(caplog):
    await send_beside_innocent_orders(caplog, drawn_cases(2, 48, REQUESTS, limits_of, is_command), at_once=4)


@pytest.mark.ci
async def test_every_field_at_every_limit(caplog):
    await send_beside_innocent_orders(caplog, each_limit_once(REQUESTS, limits_of, is_command))


@pytest.mark.nightly
async def test_every_field_of_every_request_at_every_limit(caplog):
    await send_beside_innocent_orders(caplog, all_single_changes(REQUESTS, limits_of))


@pytest.mark.nightly
async def test_many_drawn_requests(search, caplog):
    for seed in search(seconds=120, at_least=1):
        cases = drawn_cases(seed, 2_000, REQUESTS, limits_of, is_command)
        await send_beside_innocent_orders(caplog, cases)
