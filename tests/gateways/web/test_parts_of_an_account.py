"""A request about a part of an account gets only that part from the node, and the answer that the whole would give."""

from collections import Counter

import pytest
from running_gateway import LIMIT, WebCaller
from test_all_markets import CONTRACTS, FILE, PAIRS, Site

from aged_venues import aged_venue
from matchengine.exchange.futures.wallets import MarginGroup
from matchengine.testing import Venue
from matchengine.venue.client import packed_pages
from matchengine.venue.server import accounts, futures, futures_views, journal_pages, market_data

PAIR = {"symbol": PAIRS[0]}
CONTRACT = {"symbol": "AUSDT"}
#: With the number of positions that each needs.
REQUESTS = [
    ("/sapi/v1/account/status", {}, 0),
    ("/sapi/v1/account/apiRestrictions", {}, 0),
    ("/sapi/v1/account/apiTradingStatus", {}, 0),
    ("/sapi/v1/asset/assetDetail", {"asset": "USD"}, 0),
    ("/sapi/v1/asset/tradeFee", PAIR, 1),
    ("rateLimit/order", {}, 0),
    ("myFilters", PAIR, 1),
    ("account/commission", PAIR, 1),
    ("/fapi/v3/balance", {}, 0),
    ("/fapi/v1/accountConfig", {}, 0),
    ("/fapi/v1/positionSide/dual", {}, 0),
    ("/fapi/v1/commissionRate", CONTRACT, 1),
    ("/fapi/v1/symbolConfig", CONTRACT, 1),
    ("/fapi/v2/positionRisk", CONTRACT, 1),
    ("/fapi/v3/positionRisk", CONTRACT, 1),
    ("/wallet", {}, 0),
]
LISTS = [("allOrderList", {}), ("/fapi/v1/allAlgoOrders", CONTRACT), ("/fapi/v1/forceOrders", {})]


def ask(venue, path, method="GET", **values):
    return WebCaller(venue.directory, venue.url.removeprefix("http://")).signed(
        method, path, venue.keys["alice"], **values
    )


def count_calls(monkeypatch, *functions):
    calls = Counter()
    for owner, name in functions:
        function = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *values, it=function: calls.update([it.__name__]) or it(*values))
    return calls


@pytest.fixture
def site():
    """Alice has a position and her own fees in each market."""
    with Venue(FILE) as venue:
        site = Site(venue)
        for symbol in PAIRS:
            site.client.set_rules(symbol, positions=True)
            site.client.set_limits(1, symbol=symbol, max_position="50")
        for symbol in PAIRS + CONTRACTS:
            site.client.set_fees(1, symbol, taker_fee=123)
            site.trade(symbol, "100")
        yield site


def test_the_node_makes_only_the_positions_that_a_request_needs(site, monkeypatch):
    calls = count_calls(monkeypatch, (accounts, "_wire_position"), (futures_views, "_wire_position"))
    found = []
    for path, values, positions in REQUESTS:
        calls.clear()
        found.append(ask(site.venue, path, **values))
        assert ("code" in found[-1], calls.total()) == (False, positions), path
    # As a node of 0.11.0 does.
    for service in (market_data, futures):
        monkeypatch.setattr(service, "instruments_asked", lambda *_: None)
    assert [ask(site.venue, path, **values) for path, values, _ in REQUESTS] == found


def test_a_wallet_adds_up_its_cross_positions_once(site, monkeypatch):
    calls = count_calls(monkeypatch, (MarginGroup, "equity"))
    assert (len(site.venue.reader("alice").wallet().positions), calls.total()) == (2, 1)


def test_a_list_of_one_kind_of_orders_gets_no_others(site, monkeypatch):
    venue = site.venue
    legs = {"side": "SELL", "quantity": 1, "price": 110, "stopPrice": 80}
    assert "code" not in ask(venue, "order/oco", "POST", **PAIR, **legs)
    stop = {"algoType": "CONDITIONAL", "type": "STOP_MARKET", "side": "SELL", "quantity": 1, "triggerPrice": 1}
    assert "code" not in ask(venue, "/fapi/v1/algoOrder", "POST", **CONTRACT, **stop)
    venue.client("alice").futures_transfer("-99970")
    site.client.set_mark(CONTRACTS[1], "10")
    for _ in range(20):
        ask(venue, "order", "POST", **PAIR, side="BUY", quantity=1, price=1, **LIMIT)
    calls = count_calls(monkeypatch, (packed_pages, "_row"))
    found = [ask(venue, path, **values) for path, values in LISTS]
    assert ([*map(len, found)], calls.total()) == ([1, 1, 2], 4)
    monkeypatch.setattr(journal_pages, "_ORDER_KINDS", {})
    assert [ask(venue, path, **values) for path, values in LISTS] == found


@pytest.mark.ci
def test_a_list_of_one_kind_is_an_error_only_if_no_order_of_any_kind_is_kept(tmp_path):
    with aged_venue(tmp_path, FILE, before=lambda venue: Site(venue).trade(CONTRACTS[0], "100")) as venue:
        assert all("code" in ask(venue, path, **values) for path, values in LISTS)
        Site(venue, pairs=()).trade(CONTRACTS[0], "100")
        assert [ask(venue, path, **values) for path, values in LISTS] == [[], [], []]
        assert all("code" in ask(venue, path, startTime=1, **values) for path, values in LISTS)
