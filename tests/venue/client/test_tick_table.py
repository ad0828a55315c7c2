"""For generated rules, all that clients say about a price agrees with the exchange's answer to an order."""

import random
from decimal import Decimal
from itertools import count

import pytest

from matchengine import BUY, IOC
from matchengine.gateways.web.spot import filters
from matchengine.testing import Venue
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.traders.market import order_grid
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_checks import broken_rule
from matchengine.venue.client.tick_table import TickTable

TICK = Decimal("0.05")


def generated_steps(rng, ranges):
    """Each range starts on its own step and on the step before, as the exchange requires."""
    entries = []
    start = 0
    last_step = 1
    for _ in range(ranges):
        step = rng.choice([1, 2, 3, 5, 10, 25])
        both = step * last_step
        start = (start // both + rng.randrange(bool(entries), 9)) * both
        entries.append(f"{start * TICK}:{step * TICK}")
        last_step = step
    return " ".join(entries)


def prices_near_the_edges(rng, table):
    edges = [start for start, _ in table.ranges[:5]] + [10, 100, 1000]
    near = {edge + distance for edge in edges for distance in (-1, 0, 1, rng.randrange(2, 30))}
    return sorted(price for price in near if price > 0)


@pytest.mark.ci
def test_clients_allow_the_prices_that_the_exchange_accepts():
    rng = random.Random(1)
    ids = count(1)
    with Venue(f'instruments.ACME.tick = "{TICK}"\naccounts.alice = {{ number = 1 }}') as venue:
        client = venue.client("alice")
        reader = venue.reader("alice")

        def is_accepted(price):
            report, *_ = client.new_order("ACME", BUY, "1", str(price * TICK), cl_ord_id=next(ids), time_in_force=IOC)
            return report.exec_type != "8"

        for ranges, digits in [(ranges, digits) for ranges in (0, 1, 4) for digits in (0, 1, 3)]:
            client.set_rules("ACME", price_steps="", price_digits=digits)
            client.set_rules("ACME", price_steps=generated_steps(rng, ranges))
            status = reader.instrument_status("ACME")
            table = TickTable(status)
            rules = OrderRules(status)
            for price in prices_near_the_edges(rng, table):
                status.last_price = str(price * TICK)
                order = pb.NewOrder(cl_ord_id=1, symbol="ACME", side=BUY, quantity="1", price=status.last_price)
                order.ord_type = pb.ORD_TYPE_LIMIT
                order.time_in_force = IOC
                announced = Decimal(filters.of_market(status, None)[0]["tickSize"])
                opinions = {
                    "table": price % table.step(price) == 0,
                    "controls": rules.rounded(price, 1) == price,
                    "checks": not broken_rule(order, status),
                    "filter": price * TICK % announced == 0,
                }
                assert opinions == dict.fromkeys(opinions, is_accepted(price)), (price, status.rules)
                assert order_grid(status, price).step % table.step(price) == 0


def test_the_controls_follow_the_steps_if_there_are_also_digits():
    with Venue('instruments.ACME.tick = "0.01"\naccounts.alice = { number = 1 }') as venue:
        venue.client("alice").set_rules("ACME", price_digits=3)
        venue.client("alice").set_rules("ACME", price_steps="0:0.05")
        venue.move_price("ACME", "100.05")
        assert venue.reader("alice").instrument_status("ACME").last_price == "100.05"
