"""Conditions from the clients to the books and back, and the words for their rejections."""

import pytest

from matchengine import BUY, SELL
from matchengine.exchange.instruments import Instrument
from matchengine.sync import ExchangeClient
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.callers import MAX_BATCHED
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection
from matchengine.venue.typed_commands import pack_commands

STOP = {"symbol": "ACME", "side": SELL, "ord_type": "ORD_TYPE_STOP", "time_in_force": 1, "quantity": "1"}
STOP |= {"text_id": "s", "stop_price": "9"}


@pytest.fixture
def client():
    """The last price is 10, and order 3 bids 9 for 5 as "bid"."""
    with Venue("instruments.ACME = {}\ninstruments.BOLT = {}") as venue, ExchangeClient(venue.address) as made:
        for name, side, quantity, price in ((1, BUY, "1", "10"), (2, SELL, "1", "10"), ("bid", BUY, "5", "9")):
            made.new_order("ACME", side, quantity, price, cl_ord_id=name)
        yield made


def test_an_order_is_amended_replaced_and_cancelled_by_its_id(client):
    (amended,) = client.replace("ACME", quantity="4", conditions=pb.Conditions(order_id=3, only_lower=True))
    assert (amended.text_id, amended.leaves_qty, amended.price) == ("bid", "4", "9.00")
    instead = pb.Conditions(cancel_first={}, order_id=3)
    old, new = client.new_order("ACME", BUY, "5", "8", cl_ord_id="next", conditions=instead)
    assert [(each.exec_type, each.text_id, each.command) for each in (old, new)] == [("4", "bid", 0), ("0", "next", 0)]
    (canceled,) = client.cancel(conditions=pb.Conditions(order_id=new.order_id))
    assert (canceled.exec_type, canceled.orig_text_id) == ("4", "next")


def test_each_rejection_has_its_reason_and_its_words(client):
    by_id, no_bid = {"order_id": 3}, "account 1 has no open order with the order id 3"
    lowering = {"symbol": "ACME", "conditions": {"only_lower": True}}
    mistakes = [
        ({"cancel": {}, "symbol": "BOLT", "conditions": by_id}, "UNKNOWN_ORDER", no_bid),
        ({"cancel": {}, "symbol": "NONE", "conditions": by_id}, "UNKNOWN_ORDER", no_bid),
        ({"cancel": {"orig_text_id": "ask"}, "conditions": by_id}, "ORDER_IDS_DIFFER", "ask with the order id 3"),
        ({"cancel": {"orig_text_id": "a b"}, "conditions": by_id}, "ORDER_IDS_DIFFER", "'a b' with the order id 3"),
        ({"cancel": {}, "conditions": by_id | {"required_status": 2}}, "WRONG_ORDER_STATUS", "status partially filled"),
        ({"cancel": {}, "conditions": by_id | {"required_status": 3}}, "TERMS_NOT_ALLOWED", "each condition"),
        ({"cancel": {}, "conditions": by_id | {"other_leg_price": "1"}}, "TERMS_NOT_ALLOWED", "each condition"),
        ({"replace": {"orig_text_id": "bid", "quantity": "5"}, **lowering}, "QUANTITY_UNCHANGED", "quantity 5 is the"),
        ({"replace": {"orig_text_id": "bid", "quantity": "6"}, **lowering}, "QUANTITY_INCREASED", "6 is above"),
        (
            {"new_order": STOP | {"stop_price": "11"}, "conditions": {"reject_if_reached": True}},
            "STOP_PRICE_REACHED",
            "the last trade (at 10.00) has already reached the price 11",
        ),
        ({"new_order": STOP, "conditions": {"other_leg_price": "9.50"}}, "INVALID_LEG_PRICES", "stop 9 and the limit"),
        ({"new_order": STOP, "conditions": {"other_leg_price": "x"}}, "PRICE_MALFORMED", "other leg's price x is not"),
        ({"new_order": STOP, "conditions": {"linked": True}}, "NOT_ATTEMPTED", "linked to the order before it"),
    ]
    commands = [pb.Command(account=1, **fields) for fields, _, _ in mistakes]
    instrument = pb.Instrument(tick_size="0.01", lot_size="1")
    facts = RejectionFacts(status=pb.InstrumentStatusResponse(instrument=instrument, last_price="10.00"))
    for command, report, (_, reason, words) in zip(commands, client.send(commands), mistakes, strict=True):
        assert report.reason == reason
        assert words in explain_rejection(command, reason, facts)


def test_any_number_of_the_largest_commands_can_be_sent_at_once(client):
    orders = (STOP | {"text_id": f"{number:x>36}"} for number in range(MAX_BATCHED))
    reports = client.send([pb.Command(account=1, new_order=each, conditions={}) for each in orders])
    assert [(each.command, each.exec_type) for each in reports] == [(number, "0") for number in range(MAX_BATCHED)]


@pytest.mark.parametrize("wrapper", ["newer", "conditional", "limited"])
def test_a_command_that_a_client_of_the_previous_release_has_wrapped_is_packed_as_itself(wrapper):
    command = pb.Command(account=1, new_order=STOP, conditions={"max_orders": 5})
    sent = pb.Command(**{wrapper: command})
    instruments = {"ACME": Instrument(1, "ACME", 2, 0, 1, 1)}.get
    assert pack_commands([sent], instruments) == pack_commands([command], instruments)
