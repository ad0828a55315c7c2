"""In the example for a class, friends cannot pass money to each other by trading at an unfair price."""

import re
from decimal import Decimal

import pytest

from matchengine import BUY, IOC, SELL
from matchengine.testing import Venue
from matchengine.tools.venue_file.reading import EXAMPLES

AT_100 = re.sub("(?m)^past = .*", "", EXAMPLES["class"].read_text()).replace("volatility = 0.2", "volatility = 0")


@pytest.mark.parametrize(("side", "other", "price"), [(BUY, SELL, "99.00"), (SELL, BUY, "101.00")])
def test_the_whole_class_cannot_reach_a_friends_order_that_is_one_percent_away(side, other, price):
    with Venue(AT_100) as venue:
        winner = venue.client("student01")
        assert winner.new_order("ACME", side, "900", "1.00", cl_ord_id=1)[-1].reason == "PRICE_OUT_OF_LIMITS"
        winner.new_order("ACME", side, "900", price, cl_ord_id=2)
        for friend in range(2, 31):
            fill = venue.client(friend).new_order("ACME", other, "900", price, cl_ord_id=1)[-1]
            assert abs(Decimal(fill.last_px) - 100) < Decimal("0.5")
        assert Decimal(venue.reader("student01").order(cl_ord_id=2).cum_qty) == 0


def test_a_gift_inside_the_spread_costs_its_receiver_more_than_it_brings():
    with Venue(AT_100) as venue:
        winner = venue.client("student01")
        for side, other, price, friends in (BUY, SELL, "99.96", (2, 3, 4)), (SELL, BUY, "100.04", (5, 6, 7)):
            winner.new_order("ACME", side, "500", price, cl_ord_id=price)
            for friend in friends:
                venue.client(friend).new_order("ACME", other, "900", price, cl_ord_id=1, time_in_force=IOC)
        funds = {each.asset: Decimal(each.free) for each in venue.reader("student01").balances().balances}
        assert (funds["ACME"], 99_900 < funds["USD"] < 100_000) == (1000, True)
