"""A market buy spends its funds once, so the book and not its quantity bounds the number of its fills.

A trade with the buyer's own account returns the money.  Amounts of USD are in cents.
"""

import pytest
from exchange_tools import BUY, SELL, market, new, terms
from implementations import every_build
from money_tools import ACME, BUYER, OTHER, USD, Venue

from matchengine.exchange.levels import NEWEST_LEVEL, SPENT_FUNDS
from matchengine.exchange.types import ExecType, OrdType, Peg, Reason, Rule

pytestmark = every_build

LOTS = 50
#: The client id of the buy.
TAKER = 9
BUYS = {
    "market": market(TAKER, BUY, LOTS),
    "minimum quantity": terms(least=2) + market(TAKER, BUY, LOTS),
    "stop": terms(stop=1) + new(TAKER, BUY, LOTS, 0, kind=OrdType.STOP),
}
#: The terms of the buyer's own sell, and the instrument's rules.
OFFERS = {
    "limit": (b"", []),
    "iceberg": (terms(display=10), []),
    "floating peg": (terms(peg=Peg.FLOATING_MARKET, offset=1), []),
    "pro rata": (b"", [(Rule.PRO_RATA, 1)]),
}


def own_offer(build, offer="limit", level=NEWEST_LEVEL):
    """The buyer offers shares at 10.00, and can pay for two.  Its buy is accepted because the best ask is 0.02."""
    attributes, rules = OFFERS[offer]
    venue = Venue(build, level=level)
    for rule in rules:
        venue.rules(rule)
    venue.give(BUYER, USD, 25_00)
    venue.give(BUYER, ACME, LOTS)
    venue.give(OTHER, USD, 10)
    venue.give(OTHER, ACME, 2)
    venue.send(attributes + new(1, SELL, LOTS, 10_00))
    # The bid gives the peg a price, and the trade triggers the stop.
    venue.send(new(1, BUY, 2, 1, account=OTHER), new(2, SELL, 1, 1, account=OTHER), new(3, SELL, 1, 2, account=OTHER))
    return venue


def fills(told):
    trades = (each for each in told if each.exec_type == ExecType.TRADE)
    return [(each.last_qty, each.last_px) for each in trades if each.cl_ord_id == TAKER]


@pytest.mark.parametrize("offer", OFFERS)
@pytest.mark.parametrize("buy", BUYS)
def test_the_fills_of_a_buy_do_not_grow_with_its_quantity(build, buy, offer):
    assert len(fills(own_offer(build, offer, SPENT_FUNDS - 1).send(BUYS[buy]))) > LOTS // 2
    told = own_offer(build, offer).send(BUYS[buy])
    # An allocation pro rata comes before the fill in time priority.
    assert len(fills(told)) == (3 if offer == "pro rata" else 2)
    assert (told[-1].exec_type, told[-1].reason) == (ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS)


@pytest.mark.parametrize(("level", "count"), [(SPENT_FUNDS - 1, LOTS // 2), (SPENT_FUNDS, 1)])
def test_the_same_holds_for_a_top_order(build, level, count):
    """A cheaper ask would take the priority away, but a stop is accepted without one."""
    venue = Venue(build, level=level)
    venue.rules((Rule.PRO_RATA, 1), (Rule.TOP_ORDER, 1))
    venue.give(BUYER, USD, 25_00)
    venue.give(BUYER, ACME, LOTS + 1)
    venue.send(new(1, SELL, LOTS, 10_00), new(2, BUY, 1, 1), new(3, SELL, 1, 1))
    assert fills(venue.send(BUYS["stop"])) == count * [(2, 10_00)]


def test_the_next_buy_can_spend_the_returned_money(build):
    venue = own_offer(build)
    assert fills(venue.send(BUYS["market"])) == [(1, 2), (2, 10_00)]
    assert fills(venue.send(market(TAKER, BUY, 2))) == [(2, 10_00)]
    assert venue.has(BUYER, ACME) == (5, LOTS - 4)


def test_the_old_result_holds_until_the_level_rises(build):
    venue = own_offer(build, level=SPENT_FUNDS - 1)
    assert fills(venue.send(market(TAKER, BUY, 9))) == [(1, 2), *4 * [(2, 10_00)]]
    venue.engine.raise_level(SPENT_FUNDS)
    venue.send(new(2, SELL, 1, 2))
    assert fills(venue.send(market(TAKER, BUY, 9))) == [(1, 2), (2, 10_00)]
