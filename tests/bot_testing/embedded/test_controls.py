"""The controls of a test venue, through ``testing.Venue``."""

import json
import time
import urllib.request
from datetime import timedelta
from decimal import Decimal

import pytest
from websockets import ConnectionClosed
from websockets.sync.client import connect

from matchengine import BUY, DAY, SELL, RefusedError
from matchengine.testing import Venue
from signed_requests import rest_request

FILE = """
assets = {{ USD.decimals = 6, ACME.decimals = 0 }}
accounts.alice = {{ number = 1, funds = {{ USD = "1000000", ACME = "1000" }}, key = true }}
accounts.bob = {{ number = 2, funds = {{ USD = "1000000", ACME = "1000" }} }}
[instruments.ACME]
base = "ACME"
quote = "USD"
taker_fee = 1000
{}
"""
BID = {"symbol": "ACME", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": 90}


@pytest.fixture
def rules():
    return ""


@pytest.fixture
def venue(rules):
    with Venue(FILE.format(rules)) as venue:
        yield venue


def fills(venue, account="alice"):
    return [(fill.cl_ord_id, fill.quantity, fill.price) for fill in venue.fills(account)]


def get(request):
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def book(venue):
    """As the web gateway shows it."""
    depth = get(f"{venue.url}/api/v3/depth?symbol=ACME")
    return [[(Decimal(price), Decimal(quantity)) for price, quantity in depth[side]] for side in ("bids", "asks")]


def best_prices(venue):
    return [side[0][0] for side in book(venue)]


def last_price(venue):
    return Decimal(get(f"{venue.url}/api/v3/ticker/price?symbol=ACME")["price"])


@pytest.mark.ci
def test_a_book_replaces_the_venues_orders_and_keeps_those_of_users(venue):
    venue.client("alice").new_order("ACME", BUY, "3", "95", cl_ord_id="bid")
    venue.set_book("ACME", bids=[("99", "2"), (98, Decimal("1E+1"))], asks=[("101", "5")])
    assert book(venue) == [[(99, 2), (98, 10), (95, 3)], [(101, 5)]]
    venue.set_book("ACME", asks=[("95", "1"), ("96", 10**12)])
    assert book(venue) == [[(95, 2)], [(96, 10**12)]]
    assert fills(venue) == [("bid", 1, 95)]
    venue.set_book("ACME")
    assert book(venue) == [[(95, 2)], []]


@pytest.mark.parametrize(
    "rules",
    [
        "",
        'band = "1.5"',
        'band = "1.5"\ncancel_beyond_band = true',
        'min_quantity = "2"\nmax_quantity = "10"\nmin_amount = "300"\nmax_amount = "1200"\ncollar = "0.01"',
        'price_steps = "0:0.01 95:0.5"\nlow_price = "90"\nhigh_price = "110"',
        "price_digits = 3\npro_rata = true\nanonymous = true",
        'flow = { price = "100" }',
    ],
)
@pytest.mark.parametrize(("sign", "passive", "active"), [(-1, BUY, SELL), (1, SELL, BUY)], ids=["down", "up"])
@pytest.mark.ci
def test_a_move_fills_each_order_on_the_way_at_its_own_price(venue, sign, passive, active):
    def away(distance):
        return str(100 + sign * distance)

    venue.move_price("ACME", "100")
    alice = venue.client("alice")
    alice.new_order("ACME", passive, "10", away(1), cl_ord_id="limit")
    alice.market_order("ACME", active, "10", cl_ord_id="stop", stop_price=away(2))
    alice.new_order("ACME", active, "10", away(4), cl_ord_id="stop-limit", stop_price=away(4))
    alice.market_order("ACME", active, "10", cl_ord_id="trailing", trail="6")
    alice.new_order("ACME", passive, "10", away(8), cl_ord_id="at-the-end")
    alice.new_order("ACME", passive, "10", away(9), cl_ord_id="beyond")
    venue.move_price("ACME", away(8))
    expected = {"limit": 1, "stop": 2, "stop-limit": 4, "trailing": 6, "at-the-end": 8}
    assert [*dict.fromkeys((name, price) for name, _, price in fills(venue))] == [
        (name, Decimal(away(distance))) for name, distance in expected.items()
    ]
    assert [order.cl_ord_id for order in venue.open_orders("alice")] == ["beyond"]
    bid, ask = best_prices(venue)
    assert ask - 2 <= bid < last_price(venue) == Decimal(away(8)) < ask


@pytest.mark.ci
def test_a_move_serves_hidden_quantities_and_orders_that_take_profit(venue):
    venue.move_price("ACME", "100")
    alice = venue.client("alice")
    alice.new_order("ACME", BUY, "5000", "99", cl_ord_id="iceberg", display_quantity="1000")
    alice.market_order("ACME", BUY, "7", cl_ord_id="profit", stop_price="90", take_profit=True)
    venue.move_price("ACME", "90")
    assert fills(venue) == [*[("iceberg", 1000, 99)] * 5, ("profit", 7, Decimal("90.01"))]
    assert last_price(venue) == 90


@pytest.mark.parametrize("rules", ['price_steps = "0:0.5"\nband = "1"'])
@pytest.mark.ci
def test_a_move_continues_after_stops_that_trade_beside_their_prices(venue):
    venue.move_price("ACME", "100")
    alice = venue.client("alice")
    alice.market_order("ACME", SELL, "1", cl_ord_id="trailing", trail="1.23%")
    alice.market_order("ACME", BUY, "1", cl_ord_id="profit", stop_price="97", take_profit=True)
    alice.new_order("ACME", BUY, "1", "92", cl_ord_id="limit")
    venue.move_price("ACME", "90")
    assert fills(venue) == [("trailing", 1, Decimal("98.5")), ("profit", 1, Decimal("97.5")), ("limit", 1, 92)]


def test_the_first_move_begins_in_the_middle_of_the_book(venue):
    venue.set_book("ACME", bids=[("99", "1")], asks=[("101", "1")])
    venue.client("alice").market_order("ACME", SELL, "5", cl_ord_id="stop", stop_price="95")
    venue.move_price("ACME", "90")
    assert fills(venue) == [("stop", 5, 95)]


def test_a_gap_passes_a_stop_limit_order_by(venue):
    venue.move_price("ACME", "100")
    alice = venue.client("alice")
    alice.market_order("ACME", SELL, "5", cl_ord_id="stop", stop_price="95")
    alice.new_order("ACME", SELL, "5", "94", cl_ord_id="stop-limit", stop_price="95")
    venue.move_price("ACME", "80", gap=True)
    assert fills(venue) == [("stop", 5, 80)]
    assert [(order.price, order.stop_price) for order in venue.open_orders("alice")] == [(94, None)]


def test_the_venue_has_funds_for_any_price(venue):
    for price in ("0.01", "1000000000", "0.02"):
        venue.move_price("ACME", price)
        assert last_price(venue) == Decimal(price)


@pytest.mark.parametrize("rules", ['flow = { price = "100" }'])
@pytest.mark.ci
def test_simulated_traders_continue_from_a_new_price_or_book(venue):
    venue.move_price("ACME", "20000")
    venue.advance(seconds=5)
    assert all(19_800 < price < 20_200 for price in [*best_prices(venue), last_price(venue)])
    venue.set_book("ACME", bids=[("49", "1")], asks=[("51", "1")])
    assert book(venue) == [[(49, 1)], [(51, 1)]]
    venue.advance(seconds=5)
    assert all(49 < price < 51 for price in best_prices(venue))


def test_a_recording_keeps_its_prices(tmp_path):
    (tmp_path / "orders.csv").write_text("action,cl_ord_id,side,price,quantity\nnew,1,buy,5,1\n")
    (tmp_path / "venue.toml").write_text('instruments.ACME.flow.file = "orders.csv"')
    with Venue(str(tmp_path / "venue.toml")) as venue, pytest.raises(RefusedError, match="plays a recording"):
        venue.move_price("ACME", "6")


@pytest.mark.parametrize("rules", ["", 'band = "0.5"'])
@pytest.mark.parametrize(("side", "better", "price"), [(BUY, 98, 97), (SELL, 102, 103)])
@pytest.mark.ci
def test_a_fill_takes_the_orders_ahead_and_spares_those_behind(venue, side, better, price):
    venue.move_price("ACME", "100")
    venue.set_book("ACME", **{"bids" if side == BUY else "asks": [(price, 500)]})
    alice, bob = venue.client("alice"), venue.client("bob")
    bob.new_order("ACME", side, "4", str(better), cl_ord_id="better")
    bob.new_order("ACME", side, "6", str(price), cl_ord_id="earlier")
    (order,) = alice.new_order("ACME", side, "10", str(price), cl_ord_id="mine")
    bob.new_order("ACME", side, "8", str(price), cl_ord_id="later")
    venue.fill(order.order_id, "3")
    assert (fills(venue), last_price(venue)) == ([("mine", 3, price)], price)
    with pytest.raises(ValueError, match="quantity: 8 is more than the 7 that are left of order"):
        venue.fill(order.order_id, 8)
    venue.fill(str(order.order_id))
    assert fills(venue) == [("mine", 3, price), ("mine", 7, price)]
    assert fills(venue, "bob") == [("better", 4, better), ("earlier", 6, price)]
    with pytest.raises(RefusedError, match=f"order {order.order_id} is filled"):
        venue.fill(order.order_id)


@pytest.mark.parametrize("side", [BUY, SELL])
@pytest.mark.ci
def test_a_fill_below_the_minimum_notional_is_exact_and_touches_no_other_order(venue, side):
    venue.move_price("ACME", "100")
    alice = venue.client("alice")
    bob = venue.client("bob")
    alice.set_rules("ACME", min_amount="500")
    (order,) = alice.new_order("ACME", side, "10", "100", cl_ord_id="mine")
    bob.new_order("ACME", side, "8", "100", cl_ord_id="later")
    for quantity in "1", "7", None:
        venue.fill(order.order_id, quantity)
    assert fills(venue) == [("mine", 1, 100), ("mine", 7, 100), ("mine", 2, 100)]
    assert fills(venue, "bob") == []
    assert last_price(venue) == 100
    book = get(f"{venue.url}/api/v3/depth?symbol=ACME")
    others, venues = (book["bids"], book["asks"]) if side == BUY else (book["asks"], book["bids"])
    assert [*map(Decimal, others[0])] == [100, 8]
    assert abs(Decimal(venues[0][0]) - 100) == Decimal("0.01")


@pytest.mark.ci
def test_a_fill_reaches_into_an_iceberg_and_refuses_a_stop(venue):
    alice = venue.client("alice")
    (iceberg,) = alice.new_order("ACME", BUY, "10", "90", cl_ord_id="iceberg", display_quantity="2")
    venue.client("bob").new_order("ACME", BUY, "4", "90", cl_ord_id="other")
    (stop,) = alice.market_order("ACME", SELL, "5", cl_ord_id="stop", stop_price="80")
    venue.fill(iceberg.order_id, "5")
    assert [(order.filled, order.remaining) for order in venue.open_orders("alice")] == [(5, 5), (0, 5)]
    with pytest.raises(RefusedError, match="is a stop that has not triggered"):
        venue.fill(stop.order_id)


@pytest.mark.ci
def test_fills_and_balances_have_the_fee_and_the_markets_time(venue):
    venue.set_book("ACME", asks=[("100", "10")])
    now = venue.advance(days=1, minutes=1.5)
    venue.client("alice").new_order("ACME", BUY, "12", "100", cl_ord_id=7)
    (fill,) = venue.fills("alice")
    assert (fill.side, fill.fee, fill.fee_asset, fill.is_maker, fill.time) == (BUY, 1, "USD", False, now)
    balances = venue.balances("alice")
    assert (balances["USD"].total, balances["USD"].locked, balances["ACME"].free) == (998_999, Decimal("200.2"), 1010)
    assert venue.balances(99)["USD"].total == 0


@pytest.mark.ci
def test_a_halt_stops_orders_and_controls_until_trading_resumes(venue):
    venue.halt("ACME")
    assert get(f"{venue.url}/api/v3/exchangeInfo")["symbols"][0]["status"] != "TRADING"
    with pytest.raises(RefusedError, match="ACME is in the phase halted; this needs continuous trading"):
        venue.move_price("ACME", "100")
    with pytest.raises(RefusedError, match="ACME is halted, and accepts no orders"):
        venue.set_book("ACME", bids=[("1", "1")])
    venue.resume("ACME", "opening-auction")
    venue.set_book("ACME", asks=[("100", "1")])
    venue.client("alice").new_order("ACME", BUY, "1", "100", cl_ord_id="bid")
    assert fills(venue) == []
    venue.resume("ACME")
    assert fills(venue) == [("bid", 1, 100)]


def test_an_advance_ends_a_day_order_and_leaves_the_controls_working(venue):
    start = venue.now()
    venue.client("alice").new_order("ACME", BUY, "1", "90", cl_ord_id="bid", time_in_force=DAY)
    assert venue.advance(hours=23, minutes=59) == start + timedelta(hours=23, minutes=59)
    assert len(venue.open_orders("alice")) == 1
    venue.advance(to=start + timedelta(days=1))
    assert venue.open_orders("alice") == []
    venue.move_price("ACME", "5")
    assert last_price(venue) == 5


@pytest.mark.parametrize(
    "rules",
    ['min_amount = "5"\nlow_price = "1"\nprice_steps = "0:0.01 95:0.5"\nstatic_band = "9"\nreference_price = "100"'],
)
@pytest.mark.ci
def test_a_bad_argument_is_named_with_its_value_and_rule_and_changes_nothing(venue):
    venue.set_book("ACME", bids=[("99", "1")])
    for call, error, text in [
        (lambda: venue.move_price("ACMEE", "1"), ValueError, "symbol ACMEE is not listed; did you mean ACME?"),
        (lambda: venue.halt("acme"), ValueError, "did you mean ACME?"),
        (lambda: venue.move_price("ACME", 99.5), TypeError, "price: 99.5 is float, not a decimal string"),
        (lambda: venue.move_price("ACME", "1,5"), ValueError, "price: '1,5' is not a decimal number"),
        (lambda: venue.move_price("ACME", -1), ValueError, "price: '-1' is not above 0"),
        (lambda: venue.move_price("ACME", "92.005"), ValueError, "'92.005' is not a multiple of the tick size 0.01"),
        (lambda: venue.move_price("ACME", "99.1"), ValueError, "99.1 is not a multiple of 0.50, the tick size there"),
        (lambda: venue.move_price("ACME", "0.5"), ValueError, "0.5 is below the instrument's low_price 1.00"),
        (lambda: venue.move_price("ACME", "90"), RefusedError, "beyond the static band of ACME, which is 9.00 around"),
        (lambda: venue.set_book("ACME", ["99", "1"]), ValueError, "bids[0]: '99' is not a pair"),
        (lambda: venue.set_book("ACME", {"99": "1"}), ValueError, "bids[0]: '99' is not a pair"),
        (lambda: venue.set_book("ACME", [("2", "2")]), ValueError, "bids[0] quantity: 2 is less than 3, the smallest"),
        (lambda: venue.set_book("ACME", [], [("9", "1.5")]), ValueError, "asks[0] quantity: '1.5' is not a multiple"),
        (lambda: venue.set_book("ACME", [(9, 1)], [(9, 1)]), ValueError, "bids: 9.00 is not below the ask 9.00"),
        (lambda: venue.fill(77), RefusedError, "order_id: order 77 does not exist"),
        (lambda: venue.fill("x-1"), ValueError, "order_id: 'x-1' is not the number"),
        (lambda: venue.resume("ACME", "open"), ValueError, "phase: 'open' is not one of continuous"),
        (lambda: venue.advance(hours=-1), ValueError, "hours: -1 is not a finite number of 0 or more"),
        (lambda: venue.advance(seconds=1e12), ValueError, "is more than 3660 days"),
        (lambda: venue.advance(to="noon"), ValueError, "to: 'noon' is not a time"),
        (lambda: venue.advance(to=venue.now() - timedelta(1)), ValueError, "the clock never goes back"),
        (lambda: venue.inject("lost"), ValueError, "lost-answer"),
        (lambda: venue.inject("price-gap"), ValueError, "move_price"),
    ]:
        with pytest.raises(error) as raised:
            call()
        assert text in str(raised.value)
    assert book(venue) == [[(99, 1)], []]


def place_a_bid(venue):
    return rest_request("POST", "order", venue.keys["alice"], **BID).send(venue.url)


def test_the_next_order_is_executed_and_its_answer_is_lost(venue):
    venue.inject("lost-answer")
    with pytest.raises(ConnectionError):
        place_a_bid(venue)
    assert place_a_bid(venue).body["status"] == "NEW"
    venue.inject("lost-answer", error=True)
    assert place_a_bid(venue).status == 503
    assert len(venue.open_orders("alice")) == 3


def test_a_fault_lasts_until_the_venue_recovers_and_spares_the_page(venue):
    venue.inject("rate-limit", seconds=600)
    assert place_a_bid(venue).status == 429
    urllib.request.urlopen(venue.url).close()
    venue.recover()
    assert place_a_bid(venue).body["status"] == "NEW"
    venue.inject("slow-answers", seconds=0.1)
    started = time.monotonic()
    assert place_a_bid(venue).status == 200
    assert time.monotonic() - started >= 0.1


def test_a_venue_closes_without_waiting_for_a_slow_answer():
    with Venue(FILE.format("")) as venue:
        venue.inject("slow-answers", seconds=600)
        with pytest.raises(TimeoutError):
            urllib.request.urlopen(f"{venue.url}/api/v3/ping", timeout=0.1)
        started = time.monotonic()
    assert time.monotonic() - started < 30


def test_streams_fall_silent_are_dropped_and_are_told_that_the_venue_stops(venue):
    address = f"{venue.ws_url}/ws/acme@trade"
    with connect(address) as silent:
        venue.inject("silent-streams")
        with connect(address) as working:
            venue.move_price("ACME", "7")
            assert Decimal(json.loads(working.recv(60))["p"]) == 7
            venue.inject("dropped-streams")
            for each in (silent, working):
                with pytest.raises(ConnectionClosed, match="no close frame"):
                    each.recv(60)
    with connect(address) as last:
        venue.close()
        with pytest.raises(ConnectionClosed, match="1012"):
            last.recv(60)
