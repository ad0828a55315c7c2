"""No trader sets the price by which others are judged: accounts collude, and the mark follows only the index."""

import math
import random
from decimal import Decimal
from functools import lru_cache
from itertools import count

import pytest
from tests.up.flows.live_venue import LiveVenue

from matchengine import BUY, IOC, SELL
from matchengine.testing import Venue

BTC = "BTCUSDT-PERP"
MARKET = """
assets.USDT.decimals = 8
contracts.BTCUSDT = { tick = "1", lot = "0.001" }
accounts.one = { number = 1, futures = "100000000" }
accounts.other = { number = 2, futures = "100000000" }
accounts.long = { number = 3, futures = "10000" }
accounts.short = { number = 4, futures = "10000" }
"""
SOURCES = ["controls", "traders", "candles", "recording"]
#: No source leaves these prices, and the bystanders are safe within them.
LOW, HIGH = 59_500, 60_500


def flow_of(source, values, directory):
    """The lines of a flow that has each of the values for a minute."""
    path = directory / "flow.csv"
    if source == "traders":
        return [f'contracts.BTCUSDT.flow = {{ price = "{values[0]}", volatility = 0 }}']
    if source == "candles":
        rows = (f"{1_700_000_040_000 + 60_000 * at},{f'{value},' * 4}0\n" for at, value in enumerate(values))
        path.write_text("".join(rows))
        return [f"contracts.BTCUSDT.flow.candles = '{path}'"]
    if source == "recording":
        # Six commands a minute, of which the second one trades.
        rows = (
            f"new,s{at},sell,{value},0.01,\nnew,b{at},buy,{value},0.01,ioc\n" + 4 * f"cancel,s{at},,,,\n"
            for at, value in enumerate(values)
        )
        path.write_text("action,cl_ord_id,side,price,quantity,time_in_force\n" + "".join(rows))
        return [f"contracts.BTCUSDT.flow = {{ file = '{path}', format = 'csv', speed = 0.001 }}"]
    return []


@lru_cache(maxsize=1)
def reader_of(venue):
    return venue.reader("one")


def contract(venue):
    return reader_of(venue).contracts(BTC).contracts[0]


def mark(venue):
    return Decimal(contract(venue).mark_price or 0)


class Opponents:
    def __init__(self, venue, chance, ids):
        self.clients = [venue.client("one"), venue.client("other")]
        self.chance = chance
        self.ids = ids

    def trade_at(self, price):
        """Empty the book up to the price, and trade there with each other or alone."""
        maker, taker = self.chance.choices(self.clients, k=2)
        for client in self.clients:
            client.cancel_all(BTC)
        for side in BUY, SELL:
            taker.new_order(BTC, side, "50", str(price), time_in_force=IOC, cl_ord_id=next(self.ids))
        quantity = self.quantity()
        maker.new_order(BTC, BUY, quantity, str(price), cl_ord_id=next(self.ids))
        taker.new_order(BTC, SELL, quantity, str(price), time_in_force=IOC, cl_ord_id=next(self.ids))

    def lay_bait(self):
        """Leave an order or a stop at which the venue's own traders might pause."""
        client = self.chance.choice(self.clients)
        order = (BTC, self.chance.choice((BUY, SELL)), self.quantity())
        price = str(self.price())
        if self.chance.random() < 0.5:
            client.new_order(*order, price, cl_ord_id=next(self.ids))
        else:
            client.market_order(*order, stop_price=price, by_mark=self.chance.random() < 0.5, cl_ord_id=next(self.ids))

    def price(self):
        return round(60_000 * self.chance.choice((1.005, 1.2, 10)) ** self.chance.uniform(-1, 1))

    def quantity(self):
        return self.chance.choice(("0.001", "0.05", "3"))


def open_bystanders(venue, price):
    """A long and a short at 20x, each with a stop that follows the mark."""
    maker = venue.client("one")
    for name, side, exit_side, stop in ("long", BUY, SELL, LOW - 1), ("short", SELL, BUY, HIGH + 1):
        client = venue.client(name)
        client.set_margin_type(BTC, isolated=True)
        maker.new_order(BTC, exit_side, "1", str(price), cl_ord_id=name)
        client.market_order(BTC, side, "0.1", cl_ord_id=1)
        client.market_order(BTC, exit_side, "0.1", stop_price=str(stop), by_mark=True, cl_ord_id=2)
        maker.cancel_all(BTC)


def play(source, seed, directory, starts, rounds):
    chance = random.Random(seed)
    ids = count(1)
    values = [60_000 if source == "traders" else chance.randint(LOW, HIGH) for _ in range(starts * rounds + 2)]
    flow = flow_of(source, values, directory)
    pushes = 0
    for start in range(starts):
        with Venue(MARKET, *flow, directory=directory / "data", clock_start="2030-01-07") as venue:
            if not start:
                if not flow:
                    venue.move_price(BTC, values[0])
                venue.advance(seconds=20)
                open_bystanders(venue, values[0])
            opponents = Opponents(venue, chance, ids)
            for minute in range(start * rounds, (start + 1) * rounds):
                value, next_value = values[minute : minute + 2]
                opponents.trade_at(next_value if chance.random() < 0.2 else opponents.price())
                pushes += not LOW <= Decimal(contract(venue).last_price) <= HIGH
                for _ in range(chance.randrange(4)):
                    opponents.lay_bait()
                assert mark(venue) == value
                if not flow:
                    venue.move_price(BTC, next_value, gap=chance.random() < 0.3)
                venue.advance(minutes=1)
                assert mark(venue) == next_value
            # They also show where the mark has been in between.
            for name in "long", "short":
                assert (len(venue.positions(name)), len(venue.conditional_orders(name))) == (1, 1)
    # The backstop of simulated traders holds the last price too.
    assert bool(pushes) == (source != "traders")


@pytest.mark.parametrize("source", SOURCES)
def test_colluding_accounts_do_not_move_the_mark(source, tmp_path):
    play(source, 1, tmp_path, starts=1, rounds=3)


@pytest.mark.ci
@pytest.mark.parametrize("source", SOURCES)
def test_colluding_accounts_do_not_move_the_mark_after_a_restart(source, tmp_path):
    play(source, 2, tmp_path, starts=2, rounds=6)


@pytest.mark.nightly
@pytest.mark.parametrize("source", SOURCES)
def test_colluding_accounts_do_not_move_the_mark_with_fresh_seeds(source, search, tmp_path_factory):
    for seed in search(seconds=30, at_least=2):
        play(source, seed, tmp_path_factory.mktemp("venue"), starts=2, rounds=40)


@pytest.mark.ci
@pytest.mark.parametrize("source", SOURCES[1:])
def test_a_user_who_trades_before_the_flow_does_not_set_its_price(source, tmp_path):
    with Venue(MARKET, 'contracts.BTCUSDT.phase = "halted"', *flow_of(source, [60_000] * 3, tmp_path)) as venue:
        venue.resume(BTC)
        Opponents(venue, random.Random(1), count(1)).trade_at(30_000)
        assert (contract(venue).last_price, mark(venue)) == ("30000", 60_000)
        venue.advance(minutes=1)
        assert mark(venue) == 60_000


@pytest.mark.ci
@pytest.mark.parametrize("pin", ["60000", "60123.5"])
def test_a_pin_outlasts_a_restart_and_its_release_returns_to_the_index(pin, tmp_path):
    with Venue(MARKET, directory=tmp_path) as venue:
        venue.move_price(BTC, 60_000)
        open_bystanders(venue, 60_000)
        venue.set_mark(BTC, pin)
        venue.move_price(BTC, 60_400)
    with Venue(MARKET, directory=tmp_path) as venue:
        Opponents(venue, random.Random(1), count(1)).trade_at(30_000)
        assert mark(venue) == Decimal(pin)
        venue.set_mark(BTC)
        assert mark(venue) == 60_400
        assert len(venue.positions("long")) == 1


@pytest.mark.ci
def test_a_flow_leaves_the_pin_of_an_operators_client_until_it_is_released(tmp_path):
    with Venue(MARKET, *flow_of("candles", [60_000, 60_100, 60_200, 60_300], tmp_path)) as venue:
        venue.client("one").set_mark(BTC, "55000")
        venue.advance(seconds=70)
        assert mark(venue) == 55_000
        venue.client("one").set_mark(BTC, "")
        venue.advance(minutes=1)
        assert (contract(venue).is_pinned, mark(venue)) == (True, 60_200)


def brackets(maintenance_rate):
    bracket = f'cap = "500000000", max_leverage = 125, maintenance_rate = {maintenance_rate}'
    return f"contracts.BTCUSDT.brackets = [{{ {bracket} }}]"


@pytest.mark.parametrize(
    ("maintenance_rate", "stop_ticks", "stopped"), [(4000, 150, "0.5"), (4000, 150, "0.3"), (2000, 60, "0.5")]
)
@pytest.mark.parametrize(("side", "exit_side", "direction"), [(BUY, SELL, -1), (SELL, BUY, 1)])
def test_a_sweep_costs_an_account_near_its_liquidation_neither_its_exit_nor_its_wallet(
    maintenance_rate, stop_ticks, stopped, side, exit_side, direction
):
    thin = 'accounts.thin = { number = 5, futures = "300" }'
    flow = 'contracts.BTCUSDT.flow = { price = "60000", volatility = 0 }'
    with Venue(MARKET, thin, flow, brackets(maintenance_rate)) as venue:
        venue.advance(seconds=5)
        victim, opponent = venue.client("thin"), venue.client("one")
        victim.set_leverage(BTC, 125)
        victim.market_order(BTC, side, "0.5", cl_ord_id=1)
        liquidation_price = venue.positions("thin")[0].liquidation_price
        price = round(liquidation_price) - 3 * direction
        venue.move_price(BTC, price)
        venue.advance(seconds=5)
        assert mark(venue) == price
        stop_price = str(price + stop_ticks * direction)
        victim.market_order(BTC, exit_side, stopped, stop_price=stop_price, reduce_only=True, cl_ord_id=2)

        opponent.market_order(BTC, exit_side, "50", cl_ord_id=1)

        assert (mark(venue), venue.conditional_orders("thin"), venue.liquidations("thin")) == (price, [], [])
        assert sum(abs(each.quantity) for each in venue.positions("thin")) == Decimal("0.5") - Decimal(stopped)


@pytest.mark.parametrize("tick", [50, 100])
@pytest.mark.parametrize(("side", "exit_side"), [(BUY, SELL), (SELL, BUY)])
def test_an_account_near_its_liquidation_can_close_after_a_sweep_of_large_ticks(tick, side, exit_side):
    market = MARKET.replace('tick = "1"', f'tick = "{tick}"')
    thin = 'accounts.thin = { number = 5, futures = "1000" }'
    flow = 'contracts.BTCUSDT.flow = { price = "60000", volatility = 0 }'
    with Venue(market, thin, flow, brackets(4000)) as venue:
        venue.advance(seconds=5)
        victim = venue.client("thin")
        victim.set_leverage(BTC, 125)
        victim.market_order(BTC, side, "0.5", cl_ord_id=1)
        towards_safety = math.ceil if side == BUY else math.floor
        liquidation_price = venue.positions("thin")[0].liquidation_price
        last_safe_price = towards_safety(liquidation_price / tick) * tick
        venue.move_price(BTC, last_safe_price)
        venue.advance(seconds=5)

        venue.client("one").market_order(BTC, exit_side, "50", cl_ord_id=1)
        victim.market_order(BTC, exit_side, "0.5", reduce_only=True, cl_ord_id=2)

        assert (venue.positions("thin"), venue.liquidations("thin")) == ([], [])


@pytest.mark.parametrize("source", ["traders", "candles"])
@pytest.mark.parametrize(("maintenance_rate", "ticks"), [(4000, 180), (2000, 81), (560, 3), (0, 1)])
def test_the_backstop_of_a_live_flow_follows_the_contracts_terms(source, maintenance_rate, ticks, tmp_path):
    with LiveVenue(MARKET, *flow_of(source, [60_000] * 3, tmp_path), brackets(maintenance_rate)) as venue:
        venue.advance(seconds=5)
        for side, direction in (BUY, 1), (SELL, -1):
            venue.client("one").market_order(BTC, side, "50", cl_ord_id=side)
            assert Decimal(contract(venue).last_price) == 60_000 + direction * ticks


@pytest.mark.parametrize("kind", [Venue, LiveVenue])
def test_the_backstop_follows_the_highest_own_taker_rate(kind, tmp_path):
    """That account has 0.4 % - 0.3 % for its exit, and the backstop takes nine tenths of it."""
    with kind(MARKET, *flow_of("traders", [60_000], tmp_path), brackets(4000)) as venue:
        venue.client("one").set_fees(3, BTC, taker_fee=3000)
        venue.advance(seconds=5)
        venue.client("one").market_order(BTC, BUY, "50", cl_ord_id=1)
        assert Decimal(contract(venue).last_price) == 60_054


def test_the_backstop_stays_within_the_price_limits():
    market = MARKET.replace('tick = "1"', 'tick = "1", low_price = "59850", high_price = "60150"')
    with Venue(market, 'contracts.BTCUSDT.flow = { price = "60000", volatility = 0 }') as venue:
        venue.advance(seconds=5)
        for side, limit in (BUY, "60150"), (SELL, "59850"):
            venue.client("one").market_order(BTC, side, "50", cl_ord_id=side)
            assert contract(venue).last_price == limit


@pytest.mark.parametrize("source", ["traders", "candles"])
@pytest.mark.parametrize(
    ("terms", "maintenance_rate", "remedies"),
    [
        ('tick = "200"', 4000, []),
        ('tick = "300"', 4000, ["list a smaller tick"]),
        ('tick = "1"', 510, ["raise the first bracket's maintenance_rate"]),
        ('tick = "1", low_price = "59999", high_price = "60001"', 4000, []),
        ('tick = "1", low_price = "60000"', 4000, ["lower low_price"]),
        ('tick = "1", high_price = "60000"', 4000, ["raise high_price"]),
    ],
)
def test_a_flow_warns_once_if_its_backstop_is_no_exit_for_everybody(
    source, terms, maintenance_rate, remedies, tmp_path, caplog
):
    market = MARKET.replace('tick = "1"', terms)
    with LiveVenue(market, *flow_of(source, [60_000] * 3, tmp_path), brackets(maintenance_rate)) as venue:
        venue.advance(seconds=5)
    warnings = [text for text in caplog.messages if "a large order can" in text]
    for warning, remedy in zip(warnings, remedies, strict=True):
        assert warning.startswith(BTC)
        assert remedy in warning


def test_a_backstop_among_the_quotes_follows_a_moving_value():
    market = MARKET.replace('tick = "1"', 'tick = "100"')
    flow = 'contracts.BTCUSDT.flow = { price = "50000", volatility = 2 }'
    marks = set()
    with Venue(market, flow, brackets(4000)) as venue:
        opponent = venue.client("one")
        for cl_ord_id, (side, direction) in enumerate([(BUY, 1), (SELL, -1)] * 5, 1):
            venue.advance(seconds=2)
            opponent.market_order(BTC, side, "50", cl_ord_id=cl_ord_id)
            assert Decimal(contract(venue).last_price) == mark(venue) + direction * 100
            marks.add(mark(venue))
    assert len(marks) > 3
