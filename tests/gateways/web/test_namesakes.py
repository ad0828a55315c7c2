"""An order is found by its market and its client id, whatever has happened to that id since."""

import pytest
from futures_callers import LIMIT, bots_of, futures_venue, reset_market

from matchengine.sync import ExchangeReader

SPOT = "/api/v3/order"
BID = LIMIT | {"side": "BUY", "price": "45000", "quantity": "0.01", "newClientOrderId": "same"}
NAMED = {"origClientOrderId": "same"}


@pytest.fixture(scope="module")
def bots():
    with futures_venue() as venue:
        reset_market(venue)
        yield bots_of(venue)


@pytest.fixture
def bot(bots):
    return next(bots)


def reader_of(bot):
    return ExchangeReader(bot.venue.address, account=int(bot.name.removeprefix("bot")))


def ended_order(bot, path):
    return bot(f"POST {path}", **BID | {"timeInForce": "IOC"})["orderId"]


@pytest.mark.parametrize(("own", "other"), [(SPOT, "order"), ("order", SPOT)])
def test_an_order_in_another_market_hides_nothing(bot, own, other):
    ended_order(bot, own)
    order_id = ended_order(bot, own)
    assert bot.code(f"GET {other}", **NAMED) == -2013
    namesake_id = bot(f"POST {other}", **BID)["orderId"]
    assert [bot(f"GET {path}", **NAMED)["orderId"] for path in (own, other)] == [order_id, namesake_id]
    assert bot(f"DELETE {other}", **NAMED)["status"] == "CANCELED"
    assert [bot(f"GET {path}", **NAMED)["orderId"] for path in (own, other)] == [order_id, namesake_id]


@pytest.mark.parametrize("other", [SPOT, "order"])
def test_a_rejected_order_hides_nothing(bot, other):
    order_id = ended_order(bot, SPOT)
    assert bot.code(f"POST {other}", **BID | {"quantity": "10"}) in (-2010, -2019)
    assert bot(f"GET {SPOT}", **NAMED)["orderId"] == order_id


def test_an_order_is_found_by_its_earlier_id(bot):
    bot(f"POST {SPOT}", **BID)
    bot(f"PUT {SPOT}/amend/keepPriority", newQty="0.005", newClientOrderId="renamed", **NAMED)
    ended_order(bot, "order")
    with reader_of(bot) as reader:
        assert reader.order(symbol="BTCUSDT", cl_ord_id="same").text_id == "renamed"


def test_a_conditional_order_is_found_without_its_market(bot):
    algo_id = bot.stop("SELL", "45000", clientAlgoId="same")["algoId"]
    bot("DELETE algoOrder", clientAlgoId="same")
    ended_order(bot, SPOT)
    assert bot("GET algoOrder", clientAlgoId="same")["algoId"] == algo_id


def test_a_list_is_found_without_its_market(bot):
    legs = {"belowType": "LIMIT_MAKER", "belowPrice": "45000", "aboveType": "STOP_LOSS_LIMIT"}
    legs |= {"aboveStopPrice": "55000", "abovePrice": "55000", "aboveTimeInForce": "GTC"}
    placed = bot("POST /api/v3/orderList/oco", side="BUY", quantity="0.01", listClientOrderId="same", **legs)
    bot("DELETE /api/v3/openOrders")
    ended_order(bot, "order")
    assert bot("GET /api/v3/orderList", symbol=None, **NAMED)["orderListId"] == placed["orderListId"]


def test_the_journal_filters_by_market_before_it_chooses_the_newest(bot):
    ended_order(bot, SPOT)
    ended_order(bot, "order")
    with reader_of(bot) as reader:
        for symbol in ("BTCUSDT", "BTCUSDT-PERP"):
            assert [order.symbol for order in reader.past_orders(symbol=symbol, cl_ord_id="same").reports] == [symbol]
