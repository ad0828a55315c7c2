"""A market is listed with its rules and ends by itself, for the blocking client, the command line and bots."""

from datetime import UTC, datetime, timedelta

import pytest

from command_line import run_here
from matchengine import BUY, SELL, RefusedError
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_checks import broken_rule
from missing import require_packages

START = datetime(2030, 3, 1, 17, tzinfo=UTC)
CLOSE = START + timedelta(hours=1)
CLOSE_NS = int(CLOSE.timestamp()) * 10**9
FILE = """
assets.USD.decimals = 2
assets.YES.decimals = 0
accounts.alice = { number = 1, funds.USD = 100 }
"""
ASSETS = {"base": "YES", "quote": "USD"}


@pytest.fixture
def venue():
    with Venue(FILE, clock_start=START, clock_speed=0) as venue:
        yield venue


@pytest.mark.parametrize("assets", [ASSETS, {}], ids=["with assets", "without"])
def test_a_market_from_its_listing_to_its_end_and_its_resumption(venue, assets):
    with venue.client("alice") as client, venue.reader("alice") as reader:

        def list_market():
            return client.add_instrument("RAIN", "0.01", 1, **assets, high_price="0.99", closes_at=CLOSE)

        def bid(price):
            return client.new_order("RAIN", BUY, 10, price, cl_ord_id=1)[0].reason

        assert (list_market().reason, bid(60), bid("0.60")) == ("", "PRICE_OUT_OF_LIMITS", "")
        status = reader.instrument_status("RAIN")
        assert status.rules.closes_at == status.phase_ends == CLOSE_NS
        venue.advance(hours=1)
        assert not reader.open_orders()
        assert [(each.free, each.locked) for each in reader.balances().balances] == [("100.00", "0.00")]
        assert list_market().repeated
        assert bid("0.60") == "PAST_CLOSING_TIME"
        order = pb.NewOrder(symbol="RAIN", side=BUY, price="0.60", quantity="1", cl_ord_id=1)
        order.ord_type, order.time_in_force = pb.ORD_TYPE_LIMIT, pb.TIME_IN_FORCE_GTC
        assert broken_rule(order, reader.instrument_status("RAIN")) == "PAST_CLOSING_TIME"
        with pytest.raises(RefusedError, match=r"PAST_CLOSING_TIME: .* give a later closes_at"):
            client.set_rules("RAIN", phase=pb.PHASE_CONTINUOUS)
        client.set_rules("RAIN", closes_at=CLOSE_NS + 1)
        assert not reader.instrument_status("RAIN").phase_ends
        client.set_rules("RAIN", phase=pb.PHASE_CONTINUOUS)
        assert list_market().repeated
        assert bid("0.60") == ""
        # The cancellation comes before the refusal, and must not hide it.
        with pytest.raises(RefusedError, match="PAST_CLOSING_TIME"):
            client.set_rules("RAIN", closes_at=START, phase=pb.PHASE_CONTINUOUS)


def test_a_listing_with_an_invalid_rule_lists_nothing(venue):
    with venue.client("alice") as client, venue.reader("alice") as reader:
        for rules, error, text in (
            ({"high_price": "0.995"}, RefusedError, "high_price: '0.995' breaks the rule"),
            ({"taker_fee": 5, **ASSETS}, RefusedError, "taker_fee: 5 millionths are above the max_fee of 0"),
            ({"maker_fee": -5}, RefusedError, "maker_rebate: 5 needs an instrument with assets"),
            ({"price_digits": 2, "price_steps": "0:0.05"}, RefusedError, "price_digits: 2 has no effect"),
            ({"closes_at": CLOSE_NS // 10**6}, RefusedError, "before the year 1974; a number counts nanoseconds"),
            ({"closes_at": CLOSE.replace(tzinfo=None)}, ValueError, "closes_at: .* has no time zone"),
            ({"closes_at": CLOSE.timestamp()}, TypeError, "closes_at: .* not a datetime or nanoseconds"),
            ({"closes_at": -1}, ValueError, "closes_at: -1 is not from 0"),
            ({"close_at": CLOSE_NS}, ValueError, "close_at"),
        ):
            with pytest.raises(error, match=text):
                client.add_instrument("RAIN", "0.01", 1, low_price="0.01", **rules)
        assert not reader.instruments().instruments


@pytest.mark.ci
def test_people_type_dates(venue):
    def run(*words):
        return run_here(*words, "--addresses", venue.address)

    assert "'18:00' is not a date" in run("instrument", "add", "RAIN", "--closes-at", "18:00").err
    assert run("instrument", "add", "RAIN", "--high-price", "0.99", "--closes-at", "2030-03-02").code == 0
    assert "2030-03-02 00:00:00 UTC" in run("instrument", "status", "RAIN").out
    assert run("instrument", "set", "RAIN", "--closes-at", "2030-03-01T19:00+01:00").code == 0
    venue.advance(hours=1)
    late = run("submit", "RAIN", "buy", 1, "0.50")
    assert "RAIN has reached its closing time 2030-03-01T18:00:00Z" in late.out + late.err
    assert run("instrument", "set", "RAIN", "--closes-at", "never", "--phase", "continuous").code == 0
    assert "PRICE_OUT_OF_LIMITS" in run("submit", "RAIN", "buy", 1, "1.00").out
    actions = run("actions", "--from", "2030-03-01", "--json").out
    assert "with the rules high price 0.99, closes at 2030-03-02T00:00:00Z" in actions
    assert "set rules of RAIN: closes at never" in actions


@pytest.mark.ci
def test_an_auction_that_an_outage_has_delayed_past_the_closing_time_never_trades(tmp_path):
    market = """
    [instruments.RAIN]
    tick = "0.01"
    lot = "1"
    base = "YES"
    quote = "USD"
    phase = "opening-auction"
    continuous_at = "17:30"
    closes_at = 2030-03-01T18:00:00Z
    """
    file = FILE + "accounts.bob = { number = 2, funds.YES = 10 }" + market
    with Venue(file, directory=tmp_path, clock_start=START, clock_speed=0) as venue:
        for account, side in ("alice", BUY), ("bob", SELL):
            assert not venue.client(account).new_order("RAIN", side, 10, "0.60", cl_ord_id=1)[0].reason
    with Venue(file, directory=tmp_path, clock_start=CLOSE + timedelta(minutes=1), clock_speed=0) as venue:
        assert venue.client("alice").market_order("RAIN", BUY, 1, cl_ord_id=2)[0].reason == "PAST_CLOSING_TIME"
        assert venue.fills("alice") == venue.open_orders("alice") == venue.open_orders("bob") == []
        assert (venue.balances("alice")["USD"].free, venue.balances("bob")["YES"].free) == (100, 10)


@pytest.mark.ci
def test_a_bot_sees_its_order_expire_and_the_market_closed():
    require_packages("ccxt")
    import ccxt

    changes = "instruments.BTCUSDT.closes_at = 2030-03-01T18:00:00Z"
    with Venue('extends = "binance"', changes, clock_start=START, clock_speed=0) as venue:
        bot = venue.ccxt("alice")
        order = bot.create_limit_buy_order("BTC/USDT", 0.1, 50_000)
        venue.advance(hours=1)
        ended = bot.fetch_order(order["id"], "BTC/USDT")["info"]
        assert (ended["status"], ended["expiryReason"]) == ("EXPIRED", "EXCHANGE_CANCELED")
        with pytest.raises(ccxt.BaseError, match="Market is closed"):
            bot.create_limit_buy_order("BTC/USDT", 0.1, 50_000)
