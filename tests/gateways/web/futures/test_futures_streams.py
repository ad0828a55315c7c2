"""The streams of futures, and their addresses."""

import json
from itertools import pairwise

import pytest
from futures_callers import listening, picked
from websockets.sync.client import connect

from signed_requests import signed_params


def outline(events):
    """The status or the reason of each event."""
    return [each["o"]["X"] if "o" in each else each["a"]["m"] if "a" in each else each["e"] for each in events]


def test_the_account_changes_before_the_fill_is_told(bot):
    with bot.user_data() as events:
        bot("POST leverage", leverage=5)
        bot.limit("BUY", "49000", timeInForce="FOK")
        bot.limit("BUY", "49000", timeInForce="IOC")
        bot.market("BUY", "99")
        bot.market("BUY")
        found = events()
    assert outline(found) == ["ACCOUNT_CONFIG_UPDATE", "NEW", "EXPIRED", "NEW", "TRADE_LITE", "ORDER", "FILLED"]
    assert found[0]["ac"] == {"s": "BTCUSDT", "l": 5}
    assert picked(found[4], "s q p m S L l") == ["BTCUSDT", 0.1, 0, False, "BUY", 50000, 0.1]
    assert picked(found[4], "i c t T") == picked(found[6]["o"], "i c t T")
    account = found[5]["a"]
    assert picked(account["B"][0], "a wb bc") == ["USDT", 9997.5, 0]
    assert picked(account["P"][0], "s pa ep mt ps") == ["BTCUSDT", 0.1, 50000, "cross", "BOTH"]
    assert picked(found[6]["o"], "s x L l ap n N rp") == ["BTCUSDT", "TRADE", 50000, 0.1, 50000, 2.5, "USDT", 0]


def test_a_conditional_order_finishes_with_its_actual_order(venue, bot):
    with bot.user_data() as events:
        bot.stop("SELL", "49800", reduceOnly="true")
        bot.stop("BUY", "49700", type="TAKE_PROFIT", price="49000")
        venue.move_price("BTCUSDT-PERP", "49600")
        found = events()
        assert outline(found) == ["NEW", "NEW", "TRIGGERING", "REJECTED", "TRIGGERING", "TRIGGERED", "NEW"]
        assert found[3]["o"]["rm"] == "ReduceOnly Order is rejected."
        assert bot("GET algoOrder", algoId=found[5]["o"]["aid"])["algoStatus"] == "TRIGGERED"
        venue.move_price("BTCUSDT-PERP", "48900")
        *_, filled, finished = events()
    assert picked(finished["o"], "X ai ap aq act") == ["FINISHED", filled["o"]["i"], 49000, 0.1, "LIMIT"]


def test_a_liquidation_follows_a_margin_call(venue, bot):
    bot("POST marginType", marginType="ISOLATED")
    bot.market("BUY")
    bot.stop("SELL", "47000")
    with bot.user_data() as events:
        venue.set_mark("BTCUSDT", "47750")
        venue.set_mark("BTCUSDT", "47700")
        found = events()
    assert outline(found) == ["MARGIN_CALL", "EXPIRED", "NEW", "TRADE_LITE", "ORDER", "FILLED", "INSURANCE_CLEAR"]
    assert picked(found[0]["p"][0], "s mt mp mm") == ["BTCUSDT", "ISOLATED", 47750, 19.1]
    assert found[5]["o"]["c"].startswith("autoclose-")
    assert picked(found[2]["o"], "o ot") == picked(found[5]["o"], "o ot") == ["LIQUIDATION"] * 2
    assert picked(bot("GET forceOrders")[0], "type origType") == ["LIMIT"] * 2


def test_a_listen_key_expires_an_hour_after_its_renewal_and_loses_no_earlier_event(venue, bot):
    bot.market("BUY")
    key = bot.listen_key()
    with bot.user_data() as events:
        for _ in range(2):
            venue.advance(minutes=59)
            assert bot.listen_key("PUT") == key
        assert "listenKeyExpired" not in outline(events())
        venue.advance(hours=8)
        funding, expired = events()
        assert (funding["a"]["m"], funding["a"]["P"]) == ("FUNDING_FEE", [])
        assert picked(expired, "e listenKey") == ["listenKeyExpired", key["listenKey"]]
        assert bot.listen_key("PUT")["code"] == -1125
        assert bot.listen_key() != key
        bot.market("SELL")
        assert events() == []


def test_user_data_is_named_and_selected_on_request_and_silent_on_other_paths(venue, bot):
    key = bot.listen_key()["listenKey"]
    with (
        listening(venue, f"/private/stream?streams={key}") as named,
        listening(venue, f"/private/ws?listenKey={key}&events=ACCOUNT_UPDATE/MARGIN_CALL") as selected,
        listening(venue, f"/ws/{key}") as old,
        listening(venue, f"/market/ws/{key}/btcusdt@depth") as misplaced,
        listening(venue, f"/private/ws/{key[:-1]}{'1' if key[-1] == '0' else '0'}") as mistyped,
    ):
        bot.market("BUY")
        assert [each["stream"] for each in named()] == [key] * 4
        assert outline(selected()) == ["ORDER"]
        assert old() == misplaced() == mistyped() == []


@pytest.mark.parametrize("path", ["/ws/", "/stream?streams=", "/public/ws/", "/public/stream?streams="])
def test_a_misplaced_listen_key_does_not_silence_the_stream_after_it(venue, path):
    with connect(venue.url.replace("http", "ws", 1) + f"{path}{'0a' * 32}/btcusdt@bookTicker", proxy=None) as socket:
        socket.send(json.dumps({"method": "LIST_SUBSCRIPTIONS", "id": 1}))
        replies = (json.loads(message) for message in socket)
        assert "btcusdt@bookTicker" in next(each["result"] for each in replies if "result" in each)


def test_the_user_data_of_spot_shows_only_the_transfer(venue, bot):
    with connect(venue.url.replace("http", "ws", 1) + "/ws-api/v3", proxy=None) as socket:
        socket.send(json.dumps({"method": "userDataStream.subscribe.signature", "params": signed_params(bot.key)}))
        assert json.loads(socket.recv(60))["status"] == 200
        bot.market("BUY")
        bot.market("BUY", "99")
        bot.limit("BUY", "50000", timeInForce="GTX")
        bot.stop("SELL", "48000")
        bot("POST positionSide/dual", dualSidePosition="true")
        bot("POST /sapi/v1/asset/transfer", type="UMFUTURE_MAIN", asset="USDT", amount=5)
        assert picked(json.loads(socket.recv(60))["event"], "e d") == ["balanceUpdate", 5]


def test_events_of_depth_are_chained_and_the_first_one_covers_the_snapshot(venue, bot):
    with listening(venue, "/public/ws/btcusdt@depth@100ms") as events:
        snapshot = bot("GET depth")["lastUpdateId"]
        found = []
        for price in ("49000", "49100", "49200"):
            bot.limit("BUY", price)
            found += events()
    assert found[0]["U"] <= snapshot <= found[0]["u"]
    assert [later["pu"] - earlier["u"] for earlier, later in pairwise(found)] == [0, 0]
    assert picked(found[-1], "e s b") == ["depthUpdate", "BTCUSDT", [["49200.00000000", "0.10000000"]]]


def test_market_events_have_the_names_of_futures(venue, bot):
    streams = {
        "public": {"btcusdt@depth5": "depthUpdate", "btcusdt@bookTicker": "bookTicker", "btcusdt@trade": "trade"},
        "market": {
            "btcusdt@aggTrade": "aggTrade",
            "btcusdt@kline_1m": "kline",
            "btcusdt_perpetual@continuousKline_1m": "continuous_kline",
            "btcusdt@ticker": "24hrTicker",
            "btcusdt@markPrice@1s": "markPriceUpdate",
            "!markPrice@arr": "markPriceUpdate",
            "!miniTicker@arr": "24hrMiniTicker",
        },
    }
    for category, kinds in streams.items():
        with listening(venue, f"/{category}/stream?streams={'/'.join(kinds)}") as events:
            bot.market("BUY")
            found = events()
        last = {each["stream"]: each["data"][0] if each["stream"][0] == "!" else each["data"] for each in found}
        assert {name: event["e"] for name, event in last.items()} == kinds
        assert {event.get("s") or event["ps"] for event in last.values()} == {"BTCUSDT"}
        assert 'PERP"' not in json.dumps(found)


@pytest.mark.parametrize(
    ("base", "price", "kinds"),
    [
        ("", "3010", {"bookTicker", "depthUpdate", "aggTrade"}),  # the aggregates are those of spot
        ("/public", "3020", {"bookTicker", "depthUpdate"}),
        ("/market", "3030", {"aggTrade"}),
        ("/fstream", "3040", {"bookTicker", "depthUpdate", "aggTrade"}),
    ],
)
def test_the_streams_of_a_contract_under_each_base(venue, base, price, kinds):
    names = "ethusdt@bookTicker/ethusdt@depth@500ms/ethusdt@aggTrade"
    with listening(venue, f"{base}/ws/{names}") as plain, listening(venue, f"{base}/stream?streams={names}") as named:
        venue.move_price("ETHUSDT", price)
        assert {each["e"] for each in plain()} == {each["data"]["e"] for each in named()} == kinds


def test_without_a_base_a_symbol_of_both_products_is_the_pair(venue, bot):
    with listening(venue, "/ws/btcusdt@trade/btcusdt@depth@500ms") as events:
        bot.market("BUY")
        assert events() == []
