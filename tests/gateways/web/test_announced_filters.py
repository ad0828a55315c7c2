"""Each setting of a strict gateway is announced in its own field, from which its check takes the limit."""

from matchengine.gateways.web.server.strict import MarketFilters, StrictRules
from matchengine.gateways.web.spot.filters import of_market
from matchengine.v1 import exchange_pb2 as pb

STATUS = pb.InstrumentStatusResponse(instrument={"symbol": "ACME", "tick_size": "0.01", "lot_size": "1"})


def announced(**settings):
    rules = StrictRules(by_symbol={"ACME": MarketFilters(**settings)})
    return {row.pop("filterType"): row for row in of_market(STATUS, rules)}


def test_each_side_has_its_own_price_band():
    rows = announced(
        bid_multiplier_down="0.5", bid_multiplier_up="1.2", ask_multiplier_down="0.8", ask_multiplier_up="2"
    )
    band = rows["PERCENT_PRICE_BY_SIDE"]
    assert (band["bidMultiplierDown"], band["bidMultiplierUp"]) == ("0.5", "1.2")
    assert (band["askMultiplierDown"], band["askMultiplierUp"]) == ("0.8", "2")


def test_each_count_has_its_own_limit_and_0_is_none():
    rows = announced(max_num_orders=1, max_num_order_lists=2, max_num_algo_orders=3, max_num_order_amends=4)
    counts = [row for name, row in rows.items() if name.startswith("MAX_NUM")]
    assert counts == [{"maxNumOrders": 1}, {"maxNumOrderLists": 2}, {"maxNumAlgoOrders": 3}, {"maxNumOrderAmends": 4}]
    assert "MAX_NUM_ORDERS" not in announced(max_num_orders=0)


def test_market_orders_have_the_maximum_of_all_orders_unless_they_have_their_own():
    rows = announced()
    assert rows["MARKET_LOT_SIZE"]["maxQty"] == rows["LOT_SIZE"]["maxQty"]
    assert announced(market_max_quantity="7")["MARKET_LOT_SIZE"]["maxQty"] == "7.00000000"
