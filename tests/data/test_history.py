"""Tables from the pages of the journal."""

from decimal import Decimal

import pytest
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine import GapError, data
from matchengine.sync import ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle, CandlePage, ReportPage, TradePage

SENTENCE = "no longer kept, complete since 2026-12-22T14:03:00Z"


def test_a_table_has_all_pages_with_the_places_of_the_finest():
    first = pb.Report(avg_px="10.1", fee="0.01", liquidity=pb.LIQUIDITY_TAKER, ord_type=pb.ORD_TYPE_STOP_LIMIT)
    pages = {
        b"": ReportPage(reports=[first], next=b"a", more=True),
        b"a": ReportPage(reports=[pb.Report(avg_px="10.3333333333", post_only=True)]),
    }
    with serving(node := Node(pages)) as addresses, ExchangeReader(addresses) as reader:
        found = data.orders(reader, since=T, symbol="ACME")
    assert (node.asked[1].from_time, node.asked[1].symbol) == (T, "ACME")
    assert found.select(["avg_px", "fee", "liquidity", "ord_type", "post_only"]).to_pydict() == {
        "avg_px": [Decimal("10.1"), Decimal("10.3333333333")],
        "fee": [Decimal("0.01"), None],
        "liquidity": ["taker", None],
        "ord_type": ["stop_limit", None],
        "post_only": [False, True],
    }


def test_a_table_tells_the_kinds_of_stops_and_market_orders_apart():
    reports = [pb.Report(take_profit=True), pb.Report(activation_price="10.5"), pb.Report(by_amount=True)]
    with serving(Node({b"": ReportPage(reports=reports)})) as addresses, ExchangeReader(addresses) as reader:
        assert data.orders(reader).select(["take_profit", "activation_price", "by_amount"]).to_pydict() == {
            "take_profit": [True, False, False],
            "activation_price": [None, Decimal("10.5"), None],
            "by_amount": [False, False, True],
        }


def test_a_notional_of_any_size_is_exact():
    notionals = ["0.25", "9" * 40 + ".5"]
    pages = {
        b"": CandlePage(candles=[Candle(notional=notionals[0])], next=b"a", more=True),
        b"a": CandlePage(candles=[Candle(notional=notionals[1])]),
    }
    with serving(Node(pages)) as addresses, ExchangeReader(addresses) as reader:
        assert data.daily_statistics(reader, "ACME")["notional"].to_pylist() == [*map(Decimal, notionals)]


def test_a_table_that_lacks_rows_warns_and_one_with_a_beginning_is_not_made():
    node = Node({b"": TradePage(trades=[pb.Trade(price="1", quantity="1")], complete_since=T)})
    with serving(node) as addresses, ExchangeReader(addresses) as reader:
        with pytest.warns(UserWarning, match=f"older trades of ACME: {SENTENCE}") as warned:
            assert data.trades(reader, "ACME").num_rows == 1
        assert warned[0].filename == __file__
        with pytest.raises(GapError, match=SENTENCE):
            data.trades(reader, "ACME", since=T - 1)
