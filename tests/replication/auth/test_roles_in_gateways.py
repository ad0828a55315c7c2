"""Every route of both gateways: with a grant, and after its revocation.  A new route needs a row here."""

import asyncio
import json
import shutil
import ssl
import time
from contextlib import asynccontextmanager, suppress
from unittest.mock import Mock
from urllib.parse import urljoin

import pytest
from library_nodes import TIMEOUT_S
from running_gateway import WebCaller
from secret_market import TOMS, secret_market, secrets_in
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from fix_client import FixClient
from matchengine import BUY
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.messages import MARKET_DATA, ORDERS, QUERIES
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.web.application import make_application
from matchengine.gateways.web.desk.operator_methods import OPERATOR_OPERATIONS
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.server.keys import KeyFile, issue_key
from matchengine.gateways.web.server.limits import DEFAULT_LIMITS
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import listen, serving
from matchengine.gateways.web.spot.operations import OPERATIONS
from matchengine.replication.auth.directory import AUTHORITIES, CERTIFICATE, KEY
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server import many_reports, subscribers
from signed_requests import signed_params
from tiers import ci


async def rest_order(market):
    """Give tom's account an open order with the id ``open``, which others would change."""
    order = {"text_id": "open", "symbol": "ACME", "side": BUY, "price": "50", "quantity": "9"}
    order |= {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC}
    await market.ada.send([pb.Command(account=TOMS, new_order=order)])


async def last_report(market):
    async with market.reader("ada") as reader:
        return await reader.last_report()


# --- the web gateway -----------------------------------------------------------------------

ACME = {"symbol": "ACME"}
TAKING = ACME | {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "100"}
OPEN = ACME | {"origClientOrderId": "open"}
PAIR = {"belowType": "LIMIT_MAKER", "belowPrice": "40", "aboveType": "STOP_LOSS", "aboveStopPrice": "200"}
#: The parameters of each method for an account, by its name in requests by WebSocket.
SIGNED = {
    "order.place": TAKING,
    "orderList.place.oco": ACME | {"side": "BUY", "quantity": "1"} | PAIR | {"listClientOrderId": "list"},
    "orderList.place": ACME | {"side": "BUY", "quantity": "1", "price": "40", "stopPrice": "200"},
    "orderList.status": {"origClientOrderId": "list"},
    "openOrderLists.status": {},
    "allOrderLists": {},
    "orderList.cancel": ACME | {"listClientOrderId": "list"},
    "/order": OPEN | {"quantity": "6"},
    "order.amendments": ACME | {"orderId": "4"},
    "account.commission": ACME,
    "myFilters": ACME,
    "order.test": TAKING,
    "order.status": OPEN,
    "order.amend.keepPriority": OPEN | {"newQty": "5"},
    "order.cancel": OPEN,
    "order.cancelReplace": TAKING | {"cancelReplaceMode": "ALLOW_FAILURE", "cancelOrigClientOrderId": "open"},
    "openOrders.status": {},
    "openOrders.cancelAll": ACME,
    "countdownCancelAll": {"countdownTime": "0"},
    "allOrders": ACME,
    "myTrades": ACME,
    "account.status": {},
    "account.rateLimits.orders": {},
    **{f"/sapi/v1/account/{path}": {} for path in ("apiRestrictions", "status", "apiTradingStatus", "info")},
    **{f"/sapi/v1/asset/{path}": {} for path in ("tradeFee", "assetDetail", "get-funding-asset")},
    **{f"/sapi/{path}": {} for path in ("v1/bnbBurn", "v1/capital/config/getall", "v3/asset/getUserAsset")},
}
#: The same of those for everybody.
PUBLIC = {
    **{name: {} for name in ("ping", "time", "exchangeInfo", "/sapi/v1/system/status")},
    **dict.fromkeys(("depth", "trades.recent", "trades.historical", "trades.aggregate", "avgPrice"), ACME),
    **dict.fromkeys(("ticker", "ticker.tradingDay", "ticker.24hr", "ticker.price", "ticker.book"), ACME),
    **dict.fromkeys(("klines", "uiKlines"), ACME | {"interval": "1m"}),
}
#: These take no key, so they know no account.
WITHOUT_KEYS = {
    *("/", "/page/{name:path}", "/cluster", "/dapi/v1/exchangeInfo"),
    *("/sapi/v1/spot/delist-schedule", "/{path:path}"),
    *("/ws", "/ws/{names:path}", "/stream", "/stream/ws", "/stream/ws/{names:path}", "/page/stream"),
    "/page/fstream/stream",
    *(f"/{each}/{rest}" for each in ("public", "market", "fstream") for rest in ("ws", "ws/{names:path}", "stream")),
    *(f"/sapi/v1/{path}" for path in ("margin/allAssets", "margin/allPairs", "margin/isolated/allPairs")),
}
#: They take a listen key, which only the owner of a granted account gets.
WITH_LISTEN_KEYS = ("/private/ws", "/private/ws/{names:path}", "/private/stream", "/page/private/stream")
#: Every route of futures that takes a key gets all of these, and ignores those that it does not know.
OF_FUTURES = TAKING | {"symbol": "X", "price": "50", "origClientOrderId": "a", "clientAlgoId": "a", "countdownTime": 0}
OF_FUTURES |= {"leverage": 5, "marginType": "ISOLATED", "dualSidePosition": "true", "multiAssetsMargin": "false"}
OF_FUTURES |= {"asset": "PERPS", "amount": "1", "algoType": "CONDITIONAL", "triggerPrice": "90", "orderIdList": "[1]"}
OF_FUTURES |= {"batchOrders": json.dumps([OF_FUTURES])}
TYPES_OF_FUTURES = {
    "/fapi/v1/algoOrder": "STOP",
    "/fapi/v1/positionMargin": 1,
    "/fapi/v1/positionMargin/history": 1,
    "/sapi/v1/futures/transfer": 1,
    "/sapi/v1/asset/transfer": "MAIN_UMFUTURE",
}
FOR_THE_PAGE = ("/markets", "/ranking", "/ranking.csv", "/whoami", "/positions", "/wallet")
OF_ORDERS_ON_THE_PAGE = ("/orders", "/reports", "/restrictions")
BY_NAME = {operation.name or operation.path: operation for operation in OPERATIONS}
NOT_PERMITTED = -2015


class WebClient:
    def __init__(self, gateway, address, socket):
        self.gateway, self.address, self.socket, self._http = gateway, address, socket, WebCaller(None, address)

    def key(self, trader=""):
        return issue_key(self.gateway.server.settings.keys.path, TOMS, trader)

    async def by_rest(self, name, key, values):
        operation = BY_NAME[name]
        return await self.by_path(operation.method, operation.path, key, **values)

    async def by_path(self, method, path, key, **values):
        return await asyncio.to_thread(self._http.signed, method, path, key, **values)

    async def by_socket(self, name, key, values):
        if name.startswith("/"):
            return await self.by_rest(name, key, values)
        if key is not None:
            values = signed_params(key, **values)
        await self.socket.send(json.dumps({"id": 1, "method": name, "params": values}))
        answer = json.loads(await self.socket.recv())
        return answer.get("result", answer.get("error"))


def code_of(answer):
    """Binance's code of an error, or 0; of ``cancelReplace``, that for the new order."""
    if not isinstance(answer, dict):
        return 0
    return code_of(answer["data"]["newOrderResponse"]) if {"code", "data"} <= {*answer} else answer.get("code", 0)


@asynccontextmanager
async def web_client(market, directory, certificate="ada", ranking=()):
    (address,) = free_addresses(1)
    limits = DEFAULT_LIMITS._replace(max_client_weight=0)
    settings = Settings([market.address], KeyFile(directory / "keys"), market.certificates / certificate, limits=limits)
    async with (
        serving(settings._replace(ranking=ranking), listen(address)) as gateway,
        connect(f"ws://{address}/ws-api/v3", proxy=None) as socket,
    ):
        yield WebClient(gateway, address, socket)


def test_every_route_of_the_web_gateway_has_a_row():
    assert {name: operation.is_signed for name, operation in BY_NAME.items()} == {
        name: name in SIGNED for name in SIGNED | PUBLIC
    }
    paths = {route.path for route in make_application(Mock()).routes}
    of_binance = {"/ws-api/v3", "/page/ws-api/v3", *(urljoin("/api/v3/", operation.path) for operation in OPERATIONS)}
    # The controls exist only in a test venue, which has no certificates; here their route only says so.
    of_operators = {"/operator/test/{name:path}", *(each.path for each in OPERATOR_OPERATIONS)}
    of_futures = {"/ws-fapi/v1", *WITH_LISTEN_KEYS, *(each.path for each in FUTURES_OPERATIONS)}
    assert paths == {*WITHOUT_KEYS, *of_binance, *of_futures, *FOR_THE_PAGE, *OF_ORDERS_ON_THE_PAGE, *of_operators}


@pytest.mark.ci
async def test_a_key_reaches_futures_only_while_its_trader_has_the_account(certificates, tmp_path):
    async def codes_of_all(web, key):
        codes = {}
        for each in FUTURES_OPERATIONS:
            # Binance asks for a key there, but the trades are public.
            if (each.is_signed or each.needs_key) and not each.path.endswith("historicalTrades"):
                values = OF_FUTURES | {"type": TYPES_OF_FUTURES.get(each.path, "LIMIT")}
                answer = await web.by_path(each.method, each.path, key, **values)
                assert secrets_in(answer) == set()
                codes[each.method, each.path] = code_of(answer[0] if "batch" in each.path else answer)
        return codes

    async with secret_market(certificates, tmp_path) as market, web_client(market, tmp_path) as web:
        await market.ada.add_asset("PERPS", 8)
        await market.ada.list_contract("X-PERP", "1", "1", asset="PERPS", fund_account=999)
        toms = web.key("tom")
        assert NOT_PERMITTED not in (await codes_of_all(web, toms)).values()
        listen_key = (await web.by_path("POST", "/fapi/v1/listenKey", toms))["listenKey"]
        await market.ada.revoke("tom")
        before = await last_report(market)
        revoked = await codes_of_all(web, toms)
        assert revoked == dict.fromkeys(revoked, NOT_PERMITTED)
        assert await last_report(market) == before
        async with connect(f"ws://{web.address}/private/ws?listenKey={listen_key}", proxy=None) as socket:
            assert "granted" in json.dumps(json.loads(await socket.recv())["error"])


@pytest.mark.parametrize("way", [WebClient.by_rest, WebClient.by_socket])
@pytest.mark.ci
async def test_a_key_works_while_its_trader_has_the_account_and_tells_of_no_other(certificates, tmp_path, way):
    async def ask_all(market, web, key):
        answers = {}
        for name, values in SIGNED.items():
            await rest_order(market)
            answers[name] = await way(web, name, key, values)
        return answers

    async with secret_market(certificates, tmp_path) as market, web_client(market, tmp_path) as web:
        toms, nobodys = web.key("tom"), web.key()
        granted = await ask_all(market, web, toms)
        granted |= {name: await way(web, name, None, values) for name, values in PUBLIC.items()}
        assert {name: (code_of(each), secrets_in(each)) for name, each in granted.items()} == {
            name: (0, set()) for name in granted
        }
        assert granted["order.place"]["executedQty"] == "1.00000000"
        assert code_of(await way(web, "order.status", toms, ACME | {"orderId": 1})) == -2013

        await market.ada.revoke("tom")
        await rest_order(market)
        before = await last_report(market)
        revoked = await ask_all(market, web, toms)
        assert {name: code_of(each) for name, each in revoked.items()} == dict.fromkeys(SIGNED, NOT_PERMITTED)
        assert await last_report(market) == before
        assert code_of(await way(web, "order.place", nobodys, TAKING | {"quantity": "2"})) == 0

        await market.ada.grant("tom", [(TOMS, TOMS)])
        assert code_of(await way(web, "order.place", toms, TAKING | {"quantity": "3"})) == 0


@pytest.mark.parametrize(("certificate", "trader"), [("ada", "tom"), ("tom", "")], ids=["of the key", "of the gateway"])
async def test_a_quiet_user_data_stream_ends_with_the_grant(certificates, tmp_path, monkeypatch, certificate, trader):
    monkeypatch.setattr(subscribers, "QUIET_S", 0.01)
    async with secret_market(certificates, tmp_path) as market, web_client(market, tmp_path, certificate) as web:
        key = web.key(trader)
        assert await web.by_socket("userDataStream.subscribe.signature", key, {}) == {"subscriptionId": 0}
        await market.ada.revoke("tom")
        assert json.loads(await web.socket.recv())["event"]["e"] == "eventStreamTerminated"
        with pytest.raises(ConnectionClosed, match="feed of account 8 is not granted"):
            await web.socket.recv()
        for name in ("order.place", "myTrades"):
            assert code_of(await web.by_rest(name, key, SIGNED[name])) == NOT_PERMITTED


@pytest.mark.ci
async def test_a_user_data_stream_outlasts_the_gateways_grant_for_another_account(certificates, tmp_path):
    other = TOMS + 100
    async with secret_market(certificates, tmp_path) as market:
        await market.ada.grant("tom", [(other, other)])
        async with web_client(market, tmp_path, "tom") as web, connect(f"ws://{web.address}/ws-api/v3") as socket:
            second = WebClient(web.gateway, web.address, socket)
            for client, key in ((web, web.key()), (second, issue_key(tmp_path / "keys", other))):
                assert await client.by_socket("userDataStream.subscribe.signature", key, {}) == {"subscriptionId": 0}
            await market.ada.revoke("tom", [(other, other)])
            await rest_order(market)
            assert json.loads(await socket.recv())["event"]["e"] == "eventStreamTerminated"
            assert json.loads(await web.socket.recv())["event"]["c"] == "open"


async def test_operators_need_a_gateway_with_the_certificate_of_an_administrator(certificates, tmp_path):
    halt = {"symbol": "ACME", "phase": "halted"}
    async with secret_market(certificates, tmp_path) as market:
        teacher = issue_key(tmp_path / "keys", operator="teacher")
        async with web_client(market, tmp_path, "tom", ranking=[TOMS]) as web:
            for method, path, values in ("POST", "phase", halt), ("GET", "accounts", {}), ("GET", "actions", {}):
                refused = await web.by_path(method, f"/operator/{path}", teacher, **values)
                assert refused["detail"].startswith("this gateway's certificate is not an administrator's")
            ranking = await web.by_path("GET", "/ranking", None)
            assert ranking["leftOut"] == ["names: they need an administrator's certificate"]
        async with web_client(market, tmp_path) as web:
            await web.by_path("POST", "/operator/phase", teacher, **halt)
            told = (await web.by_path("GET", "/operator/actions", teacher))["actions"]
            assert (told[-1]["who"], told[-1]["what"]) == ("admin ada/operator teacher", "halt ACME")

            assert "has no ranking" in (await web.by_path("GET", "/ranking", None))["detail"]
            assert await web.by_path("GET", "/positions", web.key("tom")) == []
            assert code_of(await web.by_path("GET", "/positions", web.key("eve"))) == NOT_PERMITTED
            for path in OF_ORDERS_ON_THE_PAGE:
                values = {"symbol": "ACME"} if path == "/orders" else {}
                assert "code" not in await web.by_path("GET", path, web.key("tom"), **values)
                assert code_of(await web.by_path("GET", path, web.key("eve"), **values)) == NOT_PERMITTED


# --- the FIX gateway -----------------------------------------------------------------------

NOW = (60, format_time(time.time_ns()))
ORDER = ((55, "ACME"), (54, 1), NOW)
#: The fields of each message for an account.
FOR_ACCOUNT = {
    "D": ((11, "taker"), *ORDER, (38, 1), (40, 2), (44, 100), (59, 1)),
    "H": ((11, "open"), (55, "ACME"), (54, 1)),
    "AF": ((584, "all"), (585, 7)),
    "AD": ((568, "all"), (569, 0)),
    "AN": ((710, "all"), (724, 0), (1, TOMS), (581, 1), (715, "20260101"), NOW),
    "F": ((41, "open"), (11, "gone"), *ORDER),
    "G": ((41, "open"), (11, "less"), *ORDER, (38, 5), (40, 2), (44, 50), (59, 1)),
    "q": ((11, "all"), (530, 7), NOW),
}
#: The same of those that ask what everybody may know.
FOR_ALL = {
    "x": ((320, "all"), (559, 4)),
    "R": ((131, "price"), (146, 1), (55, "ACME"), (38, 900_000)),
    "V": ((262, "book"), (263, 0), (264, 0), (267, 2), (269, 0), (269, 1), (146, 1), (55, "ACME")),
    "e": ((324, "phase"), (55, "ACME"), (263, 0)),
    "c": ((320, "each"), (321, 3)),
    "g": ((335, "session"), (336, "ACME"), (263, 0)),
}
NOT_GRANTED = "account: 8 is not granted to trader tom (`matchengine access grant`)"


@pytest.fixture
def listener(authority_module, certificates, tmp_path):
    """The certificate that the gateway shows to its clients."""
    authority = authority_module.Authority(shutil.copytree(certificates / "ours", tmp_path / "ours"))
    return authority.issue(Identity(AccessRole.VIEWER, "gateway"), ("127.0.0.1",), 30)


@asynccontextmanager
async def fix_client(market, listener, name="tom"):
    """A client for tom's account that has logged on; without a ``listener``, it has no certificate."""
    (address,), context = free_addresses(1), None
    if listener:
        context = ssl.create_default_context(cafile=listener / AUTHORITIES)
        context.load_cert_chain(market.certificates / name / CERTIFICATE, market.certificates / name / KEY)
    sessions, tls = {name: SessionSettings(TOMS)}, str(market.certificates / "ada")
    config = GatewayConfig(address, "MATCHENGINE", sessions, market.address, tls, str(listener))
    running, client = asyncio.create_task(FixGateway(config).run()), FixClient(address, name, tls=context)
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while not client.sent:
                with suppress(ConnectionRefusedError):
                    await asyncio.to_thread(client.log_on)
            yield client
    finally:
        client.disconnect()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


def answers_to(client, kind, fields):
    """All that comes up to the Logout, or up to the answer to a later question."""
    client.send(kind, *fields)
    client.send("x", (320, "end"), (559, 4))
    found = []
    while (message := client.next()).get(320) != "end":
        found += [message] if message.type not in set("0124") else []
        if message.type == "5":
            break
    return found


def test_every_message_of_the_fix_gateway_has_a_row():
    assert {*FOR_ACCOUNT, *FOR_ALL} == {*ORDERS, *QUERIES, *MARKET_DATA}


@pytest.mark.ci
async def test_no_message_tells_a_fix_client_of_another_account(certificates, tmp_path, listener):
    async with secret_market(certificates, tmp_path) as market, fix_client(market, listener) as tom:
        told = []
        for kind, fields in (FOR_ALL | FOR_ACCOUNT).items():
            await rest_order(market)
            told += await asyncio.to_thread(answers_to, tom, kind, fields)
    assert {message.type for message in told} == {"8", "r", "y", "d", "S", "W", "f", "h", "AQ", "AE", "AO", "AP"}
    assert "F" in {message.get(150) for message in told}
    assert not secrets_in(value for message in told for _, value in message.fields)


@pytest.mark.parametrize("kind", ["D", *ci(kind for kind in FOR_ACCOUNT if kind != "D")])
async def test_after_a_revocation_no_fix_message_changes_or_tells_anything(certificates, tmp_path, listener, kind):
    async with secret_market(certificates, tmp_path) as market:
        await rest_order(market)
        async with fix_client(market, listener) as tom:
            await market.ada.revoke("tom")
            told = await asyncio.to_thread(answers_to, tom, kind, FOR_ACCOUNT[kind])
        assert await last_report(market) == 1
    assert told and all(message.get(58).startswith(("ACCOUNT_NOT_GRANTED", NOT_GRANTED)) for message in told), told


async def test_a_quiet_fix_client_is_logged_out_until_it_has_its_account_again(
    certificates, tmp_path, listener, monkeypatch
):
    monkeypatch.setattr(many_reports, "QUIET_S", 0.01)

    def logout(client):
        while (message := client.next()).type != "5":
            pass
        return message.get(58)

    async with secret_market(certificates, tmp_path) as market, fix_client(market, listener) as tom:
        await market.ada.revoke("tom")
        assert await asyncio.to_thread(logout, tom) == NOT_GRANTED
        with pytest.raises(AssertionError, match="is not granted to trader tom"):
            await asyncio.to_thread(tom.log_on, (141, "Y"))
        await market.ada.grant("tom", [(TOMS, TOMS)])
        await asyncio.to_thread(tom.log_on, (141, "Y"))
        tom.order("again", 1, "1", "50")
        assert [each.get(150) for each in await asyncio.to_thread(tom.expect, 1)] == ["0"]


@pytest.mark.parametrize(("name", "has_certificate"), [("ada", True), ("tom", False)])
async def test_a_fix_client_that_shows_no_trader_needs_no_grant(
    certificates, tmp_path, listener, name, has_certificate
):
    async with secret_market(certificates, tmp_path) as market:
        await market.ada.revoke("tom")
        async with fix_client(market, listener if has_certificate else "", name) as client:
            client.order("a", 1, "1", "50")
            assert [each.get(150) for each in await asyncio.to_thread(client.expect, 1)] == ["0"]


async def test_only_an_operator_learns_where_the_nodes_are(certificates, tmp_path):
    async with secret_market(certificates, tmp_path) as market, web_client(market, tmp_path) as web:
        teacher = issue_key(tmp_path / "keys", operator="teacher")
        [node] = (await web.by_path("GET", "/operator/nodes", teacher))["nodes"]
        assert node.keys() == {"id", "address", "residentBytes", "syncMicroseconds"}
        assert "nodes" not in await web.by_path("GET", "/operator/nodes", None)
        async with connect(f"ws://{web.address}/cluster") as visitor:
            told = await visitor.recv()
        assert json.loads(told)["nodes"][0].keys() == {"id", "role", "term", "applied", "lag", "stateHash"}
        assert node["address"] not in told
