"""What ``exchangeInfo`` announces is enforced: both sides of each bound, on each route that takes an order."""

import asyncio
import json
import re
from contextlib import asynccontextmanager
from decimal import Decimal
from itertools import product

import pytest
from bot_day import bot_day, code_of, sign
from running_gateway import LIMIT, Trader, acme_trader, another_gateway, until_followed
from websockets.asyncio.client import connect

from matchengine.gateways.web.server import operations
from matchengine.gateways.web.server.limits import IntervalCounts
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.gateways.web.server.strict import MarketFilters, StrictRules
from matchengine.gateways.web.spot import order_counts, order_refusals, terms_feed
from matchengine.gateways.web.spot.terms_feed import TermsFeed
from matchengine.testing import Venue
from matchengine.venue.client.exchange import BUY, SELL
from signed_requests import rest_request, signed_params
from tiers import nightly

MARKET = """
assets = { USD.decimals = 8, ACME.decimals = 8 }
accounts.ann = { number = 7, funds = { USD = "100000000", ACME = "1000000" } }
accounts.bob = { number = 8, funds = { USD = "100000000", ACME = "1000000" } }
[instruments.ACME]
base = "ACME"
quote = "USD"
lot = "0.01"
min_quantity = "0.02"
max_quantity = "1000"
min_amount = "5"
max_amount = "100000"
"""
#: The price limits are within the percent filter.
NARROW = 'low_price = "50"\nhigh_price = "400"\n'
ACME = {"symbol": "ACME"}
BID = LIMIT | {"side": "BUY", "quantity": 1, "price": 90}
ASK = BID | {"side": "SELL", "price": 110}
SALE = {"type": "MARKET", "side": "SELL"}
STOP = {"type": "STOP_LOSS", "side": "SELL", "quantity": 1}
OCO = {"side": "SELL", "quantity": 1, "aboveType": "LIMIT_MAKER", "abovePrice": 110, "belowType": "STOP_LOSS",
       "belowStopPrice": 80}  # fmt: skip
CENT = Decimal("0.01")
AMEND, REPLACE = "PUT order/amend/keepPriority", "POST order/cancelReplace"


class Bot(Trader):
    async def send(self, route, **values):
        return await sign(self, route, **ACME | values)()

    def message(self, method, **values):
        values = {name: str(value) for name, value in (ACME | values).items() if value is not None}
        return json.dumps({"method": method, "params": signed_params(self.own_key, **values)})

    async def by_socket(self, method, **values):
        async with connect(f"ws://{self.address}/ws-api/v3") as socket:
            await socket.send(self.message(method, **values))
            return json.loads(await socket.recv())

    async def filters(self):
        (market,) = (await self.ask("exchangeInfo"))["symbols"]
        return {row.pop("filterType"): row for row in market["filters"]}

    async def clear(self):
        await self.send("DELETE openOrders")


@asynccontextmanager
async def market(strict="true", rules="", *, has_traded=True):
    """A bot, and another trader who has made the price 100 and quotes 99 to 101."""
    async with Venue(f"venue.strict = {strict}\n{MARKET}{rules}") as venue, venue.async_client("bob") as other:
        for number, (side, price) in enumerate([(SELL, "100"), (BUY, "100")] * has_traded, 1):
            await other.new_order("ACME", side, "900", price, cl_ord_id=number)
        await other.new_order("ACME", BUY, "900", "99", cl_ord_id="bid")
        await other.new_order("ACME", SELL, "900", "101", cl_ord_id="ask")
        yield Bot(venue.directory, venue.url.removeprefix("http://"), venue.address), other


# --- the terms of one order ----------------------------------------------------------------


def bounds(name, row):
    """Pairs of an order at a bound of a filter, and of what takes it just beyond."""
    at = {field: Decimal(value) for field, value in row.items() if not isinstance(value, bool)}

    def edge(order, field, value, step):
        return order | {field: value}, {field: value + step}

    match name:
        case "PRICE_FILTER":
            yield edge(BID, "price", at["minPrice"], -CENT)
            yield edge(ASK, "price", at["maxPrice"], CENT)
            yield edge(BID, "price", 90 + at["tickSize"], at["tickSize"] / 10)
        case "LOT_SIZE":
            yield edge(ASK | {"price": 300}, "quantity", at["minQty"], -CENT)
            yield edge(BID, "quantity", at["maxQty"], CENT)
            yield edge(BID, "quantity", 1 + at["stepSize"], at["stepSize"] / 10)
        case "ICEBERG_PARTS":
            yield edge(BID | {"icebergQty": 1}, "quantity", at["limit"], CENT)
        case "MARKET_LOT_SIZE":
            yield edge(SALE, "quoteOrderQty", at["maxQty"] * 100, CENT)
            yield edge(SALE, "quantity", at["maxQty"], CENT)
        case "TRAILING_DELTA":
            for side, place in ("BUY", "Above"), ("SELL", "Below"):
                yield edge(STOP | {"side": side}, "trailingDelta", at[f"minTrailing{place}Delta"], -1)
                yield edge(STOP | {"side": side}, "trailingDelta", at[f"maxTrailing{place}Delta"], 1)
        case "PERCENT_PRICE_BY_SIDE":
            # As stop orders they wait, and leave the average price as it is.
            for side, word, stop_price in ("BUY", "bid", 120), ("SELL", "ask", 80):
                order = BID | {"type": "STOP_LOSS_LIMIT", "side": side, "stopPrice": stop_price}
                yield edge(order, "price", 100 * at[f"{word}MultiplierDown"], -CENT)
                yield edge(order, "price", 100 * at[f"{word}MultiplierUp"], CENT)
        case "NOTIONAL":
            yield edge(BID | {"price": 50}, "quantity", at["minNotional"] / 50, -CENT)
            yield edge(ASK | {"price": 200}, "quantity", at["maxNotional"] / 200, CENT)
            if row["applyMinToMarket"]:
                yield edge(SALE, "quoteOrderQty", at["minNotional"], -CENT)
                yield edge(STOP | {"stopPrice": 50}, "quantity", at["minNotional"] / 50, -CENT)
        case _:
            assert name in COUNTED, f"no test tries {name}"


async def place(bot, order):
    return await bot.send("POST order", **order)


async def try_out(bot, order):
    return await bot.send("POST order/test", **order)


async def replace(bot, order):
    old = await place(bot, BID)
    answer = await bot.send(REPLACE, **order, cancelReplaceMode="STOP_ON_FAILURE", cancelOrderId=old["orderId"])
    return answer.get("data", {}).get("newOrderResponse", answer)


async def place_by_socket(bot, order):
    answer = await bot.by_socket("order.place", **order)
    return answer.get("error") or answer["result"]


async def place_in_list(bot, order):
    """The order as one leg, beside one that passes all filters; None for a market order."""
    if order["type"] == "MARKET":
        return None
    limit_at, stop_at = ("above", "below") if order["side"] == "SELL" else ("below", "above")
    price = order.get("price", 100)
    if order["type"] == "LIMIT":
        own_at, order = limit_at, order | {"type": "LIMIT_MAKER", "timeInForce": None}
        other = {"Type": "STOP_LOSS_LIMIT", "TimeInForce": "GTC", "StopPrice": 80 if stop_at == "below" else 120}
        other = {stop_at + name: value for name, value in (other | {"Price": price}).items()}
    else:
        own_at, other = (
            stop_at,
            {f"{limit_at}Type": "LIMIT_MAKER", f"{limit_at}Price": 110 if limit_at == "above" else 90},
        )
    both = {name: order[name] for name in ("side", "quantity")}
    own = {
        own_at + name[0].upper() + name[1:]: value
        for name, value in order.items()
        if value is not None and name not in both
    }
    return await bot.send("POST orderList/oco", **both, **own, **other)


OTHER_ROUTES = (try_out, replace, place_by_socket, place_in_list)


@pytest.mark.parametrize(
    ("is_strict", "route"),
    [(False, place), (True, place), *nightly(product([True, False], OTHER_ROUTES))],
)
@pytest.mark.ci
async def test_an_order_passes_at_each_announced_bound_and_fails_beyond_it(route, is_strict):
    strict = '{ market_max_quantity = "10", orders_per_10s = 0 }' if is_strict else "false"
    for rules in ("", NARROW):
        async with market(strict, rules) as (bot, _):
            announced = await bot.filters()
            assert len(announced) == (11 if is_strict else 5)
            # The prices are tried before a market order moves their average.
            for name in sorted(announced, key=lambda name: name != "PERCENT_PRICE_BY_SIDE"):
                for order, beyond in bounds(name, announced[name]) if (name == "PRICE_FILTER") == bool(rules) else ():
                    if refused := await route(bot, order | beyond):
                        assert (refused.get("code"), refused.get("msg")) == (-1013, f"Filter failure: {name}"), beyond
                    assert code_of(await route(bot, order)) is None, order
                    await bot.clear()


@pytest.mark.parametrize("has_traded", [True, False])
async def test_the_minimum_of_a_market_order_is_at_the_average_price_or_the_middle_of_the_book(has_traded):
    async with market(has_traded=has_traded) as (bot, _):
        assert (await place(bot, BID | {"price": 19}))["msg"] == "Filter failure: PERCENT_PRICE_BY_SIDE"
        refused = await place(bot, SALE | {"quantity": "0.04"})
        assert (refused["msg"], refused["detail"]) == (
            "Filter failure: NOTIONAL",
            "the order value 4 is below the minimum of 5",
        )
        refused = await place(bot, BID | {"price": 200, "quantity": 600})
        assert refused["detail"] == "the order value 120,000 is above the maximum of 100,000"
        assert (await place(bot, SALE | {"quantity": "0.05"}))["status"] == "FILLED"


@pytest.mark.parametrize("start", ["23:59", *nightly(["12:00"])])
@pytest.mark.ci
async def test_the_band_is_around_the_average_price_whatever_the_prices_of_the_day_are(start):
    file = f"venue.strict = true\n{MARKET}"
    async with Venue(file, clock_start=f"2030-01-07T{start}:00Z") as venue, venue.async_client("bob") as other:
        for quantity, price in ("899", "100"), ("1", "1000"):
            for side in SELL, BUY:
                await other.new_order("ACME", side, quantity, price, cl_ord_id=f"{side}-{price}")
            await asyncio.to_thread(venue.advance, minutes=1)
        bot = Bot(venue.directory, venue.url.removeprefix("http://"), venue.address)
        assert (await bot.ask("avgPrice"))["price"] == "101.00000000"
        orders = (BID | {"price": "20.19"}, BID | {"price": "20.2"}, ASK | {"price": 505}, ASK | {"price": "505.01"})
        assert [code_of(await place(bot, order)) for order in orders] == [-1013, None, None, -1013]


async def test_filters_apply_to_stop_prices_iceberg_quantities_and_changed_prices():
    async with market(rules='high_price = "400"') as (bot, _):
        assert (await place(bot, STOP | {"side": "BUY", "stopPrice": 401}))["msg"] == "Filter failure: PRICE_FILTER"
        assert (await place(bot, BID | {"icebergQty": "0.01"}))["msg"] == "Filter failure: LOT_SIZE"
        order_id = (await place(bot, BID))["orderId"]
        assert (await bot.send("PUT /order", orderId=order_id, price=19))["msg"].endswith("PERCENT_PRICE_BY_SIDE")
        assert (await bot.send("PUT /order", orderId=order_id, price=20))["price"] == "20.00000000"


# --- counts --------------------------------------------------------------------------------

#: For each filter that counts, the route and the terms of a request that raises the count.
COUNTED = {
    "MAX_NUM_ORDERS": ("POST order", BID),
    "MAX_NUM_ALGO_ORDERS": ("POST order", STOP | {"stopPrice": 80}),
    "MAX_NUM_ORDER_LISTS": ("POST orderList/oco", OCO),
    "MAX_NUM_ORDER_AMENDS": (AMEND, {"origClientOrderId": "first"}),
}


@pytest.mark.parametrize("name", COUNTED)
@pytest.mark.ci
async def test_of_requests_that_are_sent_together_only_the_announced_number_passes(name):
    route, terms = COUNTED[name]
    async with market(f"{{ {name.lower()} = 3 }}") as (bot, _):
        (limit,) = (await bot.filters())[name].values()
        if route == AMEND:
            await place(bot, BID | {"quantity": 10, "newClientOrderId": "first"})
            answers = [await bot.send(route, **terms, newQty=9 - number) for number in range(limit + 2)]
        else:
            answers = await asyncio.gather(*(bot.send(route, **terms) for _ in range(limit + 2)))
        refused = [(answer["code"], answer["msg"]) for answer in answers if code_of(answer)]
        assert refused == [(-2038 if route == AMEND else -1013, f"Filter failure: {name}")] * 2


@pytest.mark.parametrize(
    ("name", "order", "limit", "routes"),
    [
        ("MAX_NUM_ORDERS", BID, 1, [try_out, place_by_socket]),
        # A list has two orders, and the order that a replacement cancels still counts.
        ("MAX_NUM_ORDERS", BID, 2, [replace, place_in_list]),
        ("MAX_NUM_ALGO_ORDERS", STOP | {"stopPrice": 80}, 1, OTHER_ROUTES),
    ],
)
@pytest.mark.ci
async def test_open_orders_count_on_every_route(name, order, limit, routes):
    async with market(f"{{ {name.lower()} = {limit} }}") as (bot, _):
        for route in routes:
            await place(bot, order)
            assert (await route(bot, order))["msg"] == f"Filter failure: {name}", route
            await bot.clear()
            assert code_of(await route(bot, order)) is None, route
            await bot.clear()


async def test_requests_that_wait_for_reads_or_for_their_turn_end_at_their_deadline(monkeypatch):
    async with market() as (bot, _), asyncio.timeout(20):
        monkeypatch.setattr(operations, "TIMEOUT_S", 0.1)
        monkeypatch.setattr(order_refusals, "read_status", lambda *_: asyncio.Event().wait())
        assert [*map(code_of, await asyncio.gather(*(place(bot, BID) for _ in range(3))))] == [-1001] * 3
        monkeypatch.undo()
        assert (await place(bot, BID))["status"] == "NEW"


@pytest.mark.ci
async def test_a_repetition_gets_the_first_answer_whatever_the_count_is_now():
    async with market("{ max_num_orders = 1, orders_per_day = 2 }") as (bot, _):
        first, second = (sign(bot, "POST order", **ACME, **BID, newClientOrderId=name) for name in "ab")
        assert await first() == await first()
        assert code_of(await second()) == -1013
        await bot.clear()
        assert code_of(await second()) == -1013
        assert (await place(bot, BID))["status"] == "NEW"


async def test_the_limits_of_an_account_are_in_its_own_filters():
    async with market("false") as (bot, other):
        await other.set_limits(7, max_orders=1)
        await other.set_limits(7, symbol="ACME", max_order_quantity="5", max_position="3")
        own = await bot.send("GET myFilters")
        assert own["exchangeFilters"] == [{"filterType": "EXCHANGE_MAX_NUM_ORDERS", "maxNumOrders": 1}]
        assert own["assetFilters"] == [{"filterType": "MAX_ASSET", "asset": "ACME", "limit": "5.00000000"}]
        announced = await bot.filters() | {"MAX_POSITION": {"maxPosition": "3.00000000"}}
        assert {row.pop("filterType"): row for row in own["symbolFilters"]} == announced
        assert (await place(bot, BID | {"quantity": 4}))["msg"] == "Filter failure: MAX_POSITION"
        await place(bot, BID)
        assert (await place(bot, BID))["msg"] == "Filter failure: EXCHANGE_MAX_NUM_ORDERS"


@pytest.mark.ci
async def test_the_limit_of_open_orders_holds_across_two_gateways():
    strict = StrictRules(filters=MarketFilters(max_num_orders=5))
    async with (
        market("{ max_num_orders = 5 }") as (bot, _),
        another_gateway(bot.directory, bot.node, strict, Bot) as two,
    ):
        answers = await asyncio.gather(*(place(each, BID) for each in (bot, two) * 8))
        assert [answer["msg"] for answer in answers if code_of(answer)] == ["Filter failure: MAX_NUM_ORDERS"] * 11
        assert len(await bot.ask("openOrders")) == 5


@pytest.mark.parametrize("name", ["MAX_NUM_ORDERS", *nightly(["MAX_NUM_ALGO_ORDERS", "MAX_NUM_ORDER_LISTS"])])
@pytest.mark.ci
async def test_simultaneous_requests_and_a_replacement_keep_to_the_limits_of_open_orders(name):
    route, terms = COUNTED[name]
    async with market(f"{{ {name.lower()} = 2 }}") as (bot, _):
        answers = await asyncio.gather(*(bot.send(route, **terms) for _ in range(4)))
        assert [answer["msg"] for answer in answers if code_of(answer)] == [f"Filter failure: {name}"] * 2
        if route == "POST order":
            old = (await bot.ask("openOrders"))[0]["orderId"]
            refused = await bot.send(REPLACE, **terms, cancelReplaceMode="STOP_ON_FAILURE", cancelOrderId=old)
            assert (refused["msg"], len(await bot.ask("openOrders"))) == (f"Filter failure: {name}", 2)


async def test_an_order_beyond_the_limit_of_open_orders_has_no_event():
    async with market("{ max_num_orders = 1 }") as (bot, _), connect(f"ws://{bot.address}/ws-api/v3") as socket:
        await socket.send(bot.message("userDataStream.subscribe.signature", symbol=None))
        assert json.loads(await socket.recv())["status"] == 200
        assert [code_of(await place(bot, BID)) for _ in range(2)] == [None, -1013]
        await bot.clear()
        told = []
        while "CANCELED" not in told:
            told += filter(None, [json.loads(await socket.recv())["event"].get("x")])
        assert told == ["NEW", "CANCELED"]


# --- requests that are sent together -------------------------------------------------------


@pytest.mark.ci
async def test_no_request_overtakes_an_earlier_one_of_its_connection():
    async with market() as (bot, _), connect(f"ws://{bot.address}/ws-api/v3") as socket:
        # The first order waits for reads, and later ones do not.
        for number in range(3):
            old, new = f"old-{number}", f"new-{number}"
            replacement = {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": old}
            requests = (
                ("order.place", BID | {"newClientOrderId": old, "quantity": 3}),
                ("order.amend.keepPriority", {"origClientOrderId": old, "newQty": 2}),
                ("order.cancelReplace", BID | replacement | {"newClientOrderId": new}),
                ("order.cancel", {"origClientOrderId": new}),
            )
            for method, values in requests:
                await socket.send(bot.message(method, **values))
            assert [json.loads(await socket.recv()).get("error") for _ in requests] == [None] * 4


async def test_an_order_does_not_wait_for_the_response_to_an_earlier_one(monkeypatch):
    async with followed_market() as (bot, _), asyncio.timeout(60):
        await place(bot, BID)
        send, both_are_sent = OrderSession.send, asyncio.Barrier(2)

        async def with_another(response):
            reports = await response
            await both_are_sent.wait()
            return reports

        monkeypatch.setattr(OrderSession, "send", lambda *arguments: with_another(send(*arguments)))
        assert [*map(code_of, await asyncio.gather(place(bot, BID), place(bot, BID)))] == [None, None]


# --- what is followed ----------------------------------------------------------------------


@asynccontextmanager
async def followed_market():
    """As ``market``, at a gateway that has only its feeds."""
    async with market() as (first, other), another_gateway(first.directory, first.node, StrictRules(), Bot) as bot:
        await until_followed(bot)
        yield bot, other


@pytest.mark.ci
async def test_followed_filters_change_with_the_rules():
    async with followed_market() as (bot, other):
        await other.set_rules("ACME", min_amount="500")
        await until_followed(bot, lambda terms: terms.status.rules.min_amount.startswith("500"))
        assert (await place(bot, SALE | {"quantity": 1}))["msg"] == "Filter failure: NOTIONAL"
        await other.set_rules("ACME", min_amount="5")
        assert (await place(bot, SALE | {"quantity": 1}))["status"] == "FILLED"


@pytest.mark.ci
async def test_a_bot_is_judged_by_its_own_trade_before_the_feed_has_it(monkeypatch):
    async with followed_market() as (bot, _):
        monkeypatch.setattr(TermsFeed, "note_status", lambda *_: None)
        await place(bot, BID | {"price": 101, "quantity": 900})
        assert (await place(bot, BID | {"price": 20}))["msg"] == "Filter failure: PERCENT_PRICE_BY_SIDE"


async def test_a_feed_that_is_silent_for_too_long_judges_no_order(monkeypatch):
    async with followed_market() as (bot, other):
        monkeypatch.setattr(TermsFeed, "note_status", lambda *_: None)
        monkeypatch.setattr(terms_feed, "_MAX_SILENCE_S", 0)
        await other.set_rules("ACME", min_amount="500")
        assert (await place(bot, SALE | {"quantity": 1}))["msg"] == "Filter failure: NOTIONAL"


async def test_a_test_venue_judges_by_a_change_at_once():
    async with market() as (bot, other):
        for _ in range(3):
            await place(bot, BID)
        await other.set_rules("ACME", min_amount="500")
        assert (await place(bot, SALE | {"quantity": 1}))["msg"] == "Filter failure: NOTIONAL"


# --- rates ---------------------------------------------------------------------------------


@pytest.fixture
def seconds(monkeypatch):
    """The time by which orders are counted."""
    now = [0]
    monkeypatch.setattr(order_counts, "IntervalCounts", lambda length_s, _: IntervalCounts(length_s, lambda: now[0]))
    return now


@pytest.mark.ci
async def test_each_announced_rate_of_orders_holds_for_its_interval(seconds):
    async with market("{ orders_per_10s = 2, orders_per_day = 4 }") as (bot, _):
        weight, short, long = (await bot.ask("exchangeInfo"))["rateLimits"]
        assert weight["rateLimitType"] == "REQUEST_WEIGHT"  # test_web_limits.py tries that one
        for row, allowed, next_s in (short, short["limit"], 10), (long, long["limit"] - short["limit"], 86_400):
            assert [code_of(await place(bot, BID)) for _ in range(allowed)] == [None] * allowed
            text = "Too many new orders; current limit is {limit} orders per {intervalNum} {interval}.".format(**row)
            seconds[0] = next_s - 1
            for route in (place, place_by_socket, place_in_list):
                assert (await route(bot, BID))["msg"] == text
            assert await try_out(bot, BID) == {}
            seconds[0] = next_s
        used = (await bot.by_socket("order.place", **BID))["rateLimits"]
        assert used[:2] == [short | {"count": 1}, long | {"count": 1}] == await sign(bot, "GET rateLimit/order")()
        response = await asyncio.to_thread(rest_request("POST", "order", bot.own_key, **ACME, **BID).send, bot.address)
        assert response.status == 200
        assert [response.headers[f"X-MBX-ORDER-COUNT-{interval}"] for interval in ("10S", "1D")] == ["2", "2"]


@pytest.mark.usefixtures("seconds")
@pytest.mark.ci
async def test_of_orders_that_are_sent_together_only_the_announced_rate_passes():
    async with market("{ orders_per_10s = 3 }") as (bot, _):
        answers = await asyncio.gather(*(route(bot, BID) for route in (place, place_by_socket) * 4))
        assert sorted(code_of(answer) or 0 for answer in answers) == [-1015] * 5 + [0] * 3


@pytest.mark.usefixtures("seconds")
@pytest.mark.ci
async def test_the_first_fill_of_an_order_gives_its_place_back():
    async with market("{ orders_per_10s = 2 }") as (bot, other):
        assert [(await place(bot, SALE | {"quantity": 1}))["status"] for _ in range(4)] == ["FILLED"] * 4
        assert [code_of(await place(bot, BID | {"price": 100, "quantity": 5})) for _ in range(3)] == [None, None, -1015]
        for name in "ab":
            await other.new_order("ACME", SELL, "1", "100", cl_ord_id=name)
        assert [code_of(await place(bot, BID)) for _ in range(2)] == [None, -1015]


@pytest.mark.usefixtures("seconds")
@pytest.mark.ci
async def test_orders_in_flight_that_are_filled_take_no_place():
    async with market("{ orders_per_10s = 2 }") as (bot, _):
        answers = await asyncio.gather(*(place(bot, SALE | {"quantity": 1}) for _ in range(8)))
        assert [answer["status"] for answer in answers] == ["FILLED"] * 8


@pytest.mark.usefixtures("seconds")
async def test_the_count_has_the_fills_of_resting_orders_after_a_control():
    async with Venue(f"venue.strict = true\n{MARKET}") as venue, venue.async_client("bob") as other:
        bot = Bot(venue.directory, venue.url.removeprefix("http://"), venue.address)
        await place(bot, BID | {"price": 100})
        await other.new_order("ACME", SELL, "1", "100", cl_ord_id="taker")
        venue.recover()
        assert (await bot.by_socket("order.place", **BID))["rateLimits"][0]["count"] == 1


async def test_a_fill_that_is_read_late_earns_nothing_for_a_later_interval(seconds):
    async with market("{ orders_per_10s = 2 }") as (bot, other):
        await place(bot, BID | {"price": 100})
        await other.new_order("ACME", SELL, "1", "100", cl_ord_id="first")
        await place(bot, BID)
        seconds[0] = 10
        assert [code_of(await place(bot, BID | {"price": 100})) for _ in range(3)] == [None, None, -1015]
        await other.new_order("ACME", SELL, "1", "100", cl_ord_id="second")
        assert [code_of(await place(bot, BID)) for _ in range(2)] == [None, -1015]


@pytest.mark.usefixtures("seconds")
async def test_beyond_the_rate_a_replacement_cancels_only_if_it_is_told_to():
    async with market("{ orders_per_10s = 2 }") as (bot, _):
        await place(bot, BID | {"newClientOrderId": "a"})
        terms = (
            ACME
            | BID
            | {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": "a", "newClientOrderId": "a"}
        )
        last = sign(bot, REPLACE, **terms, orderRateLimitExceededMode="CANCEL_ONLY")
        assert await last() == await last()
        assert (code_of(await bot.send(REPLACE, **terms)), len(await bot.ask("openOrders"))) == (-1015, 1)
        halves = (await bot.send(REPLACE, **terms | {"quantity": 2}, orderRateLimitExceededMode="CANCEL_ONLY"))["data"]
        assert (halves["cancelResult"], halves["newOrderResponse"]["code"]) == ("SUCCESS", -1015)
        assert await bot.ask("openOrders") == []


# --- parameters ----------------------------------------------------------------------------

DAY_MS = 86_400_000
#: Requests that only a strict gateway refuses, with the code.
STRICTLY_WRONG = (
    ("POST order", BID | {"newClientOrderId": "grid#1"}, -1100),
    ("POST orderList/oco", OCO | {"listClientOrderId": "a.b"}, -1100),
    ("POST order", BID | {"selfTradePreventionMode": "NONE"}, -1013),
    ("POST order", SALE | {"quantity": 1, "timeInForce": "GTC"}, -1106),
    ("POST order", BID | {"type": "LIMIT_MAKER"}, -1106),
    ("POST order", BID | {"timeInForce": "DAY"}, -1115),
    ("POST order", BID | {"minQty": 1}, -1104),
    ("POST order", BID | {"icebergQty": 2}, -2010),
    ("POST order", SALE | {"quoteOrderQty": "10.123456789"}, -1111),
    ("GET allOrders", {"startTime": 1, "endTime": DAY_MS + 2}, -1127),
    ("GET myTrades", {"startTime": 1, "endTime": DAY_MS + 2}, -1127),
    ("GET myTrades", {"startTime": 1, "fromId": 1}, -1128),
)


@pytest.mark.parametrize("is_strict", [True, False])
@pytest.mark.ci
async def test_only_a_strict_gateway_refuses_what_only_binance_refuses(is_strict):
    async with market(str(is_strict).lower()) as (bot, _):
        for route, values, code in STRICTLY_WRONG:
            assert code_of(await bot.send(route, **values)) == (code if is_strict else None), values
        assert code_of(await bot.send("GET allOrders", startTime=1, endTime=DAY_MS + 1)) is None
        assert code_of(await place(bot, BID | {"timeInForce": "DAY", "extended": "true"})) is None
        (row,) = (await bot.ask("exchangeInfo"))["symbols"]
        assert ("NONE" in row["allowedSelfTradePreventionModes"]) != is_strict
        own_bid = await place(bot, BID | {"price": 100})
        assert own_bid["selfTradePreventionMode"] == row["defaultSelfTradePreventionMode"]
        await place(bot, ASK | {"price": 100})
        status = (await bot.ask("order", orderId=own_bid["orderId"]))["status"]
        assert status == ("EXPIRED_IN_MATCH" if is_strict else "FILLED")


@pytest.mark.parametrize("strict", ["true", *nightly(["false"])])
async def test_an_error_about_a_number_names_its_parameter(strict):
    async with market(strict) as (bot, _):
        for route, values, name in (
            ("POST order", BID, "price"),
            ("POST order/test", BID, "quantity"),
            ("POST order", BID, "icebergQty"),
            ("POST order", STOP, "stopPrice"),
            ("POST orderList/oco", OCO, "belowStopPrice"),
            ("POST orderList/oco", OCO, "abovePrice"),
        ):
            for text, code in ("1e-5", -1100), ("0.123456789", -1111):
                refused = await bot.send(route, **values | {name: text})
                assert (refused["code"], f"'{name}'" in refused["msg"]) == (code, True), refused
        assert "'quoteOrderQty'" in (await place(bot, SALE | {"quoteOrderQty": "1,5"}))["msg"]
        assert code_of(await place(bot, BID | {"icebergQty": "0.0"})) is None


@pytest.mark.ci
async def test_every_decimal_number_has_eight_decimals():
    async with acme_trader() as trader:
        found = [await bot_day(trader)]
        paths = "exchangeInfo", "depth", "trades", "aggTrades", "avgPrice", "ticker/24hr", "ticker/price"
        found += [await trader.ask(path) for path in paths]
        # Its last field is unused, and "0" at Binance too.
        found += [row[:-1] for row in await trader.ask("klines", interval="1m")]
    numbers = re.findall(r'(?:"(\w+)": )?"-?\d+\.?(\d*)"', json.dumps(found))
    assert {name for name, decimals in numbers if len(decimals) != 8} == {"priceChangePercent"}
