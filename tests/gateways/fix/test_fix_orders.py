"""What the fields of an order mean to the exchange."""

import pytest

from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.orders import command_of, plain_request
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import parse_time
from matchengine.v1 import exchange_pb2 as pb

BASE = {11: "x", 55: "ACME", 54: "1", 38: "10", 44: "9"}


def command(kind, fields):
    given = {tag: value for tag, value in fields.items() if value}
    return command_of(plain_request(Message("FIX.4.4", kind, given)), SessionSettings(1))


def order(**fields):
    given = {int(tag.removeprefix("t")): value for tag, value in fields.items()}
    return command("D", {**BASE, **given}).new_order


def test_an_order_without_a_time_in_force_ends_with_the_day():
    assert order(t40="2", t44="9.5") == pb.NewOrder(
        text_id="x",
        symbol="ACME",
        side=pb.SIDE_BUY,
        ord_type=pb.ORD_TYPE_LIMIT,
        time_in_force=pb.TIME_IN_FORCE_DAY,
        price="9.5",
        quantity="10",
    )


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"t40": "4", "t44": "9", "t99": "8"}, {"ord_type": pb.ORD_TYPE_STOP_LIMIT, "stop_price": "8"}),
        ({"t40": "J", "t44": "", "t99": "8"}, {"ord_type": pb.ORD_TYPE_STOP, "take_profit": True}),
        ({"t40": "1", "t38": "0", "t152": "5."}, {"amount": "5", "quantity": ""}),
        ({"t40": "2", "t18": "6"}, {"post_only": True}),
        ({"t40": "2", "t110": "3", "t111": "4"}, {"min_quantity": "3", "display_quantity": "4"}),
        ({"t40": "P", "t18": "a", "t211": "-.5", "t44": "0"}, {"ord_type": pb.ORD_TYPE_STOP, "trail": "0.5"}),
        ({"t40": "P", "t18": "a", "t211": "150", "t836": "1"}, {"trail": "1.5%"}),
        ({"t40": "P", "t18": "a", "t211": "1", "t44": "9"}, {"ord_type": pb.ORD_TYPE_STOP_LIMIT, "price": "9"}),
        ({"t40": "P", "t18": "M", "t835": "1"}, {"ord_type": pb.ORD_TYPE_LIMIT, "peg": pb.PEG_MIDPOINT}),
        ({"t40": "P", "t18": "R", "t835": "1", "t211": "-1"}, {"peg": pb.PEG_PRIMARY, "floating": False}),
        ({"t40": "P", "t18": "R", "t835": "0", "t211": "-1"}, {"peg_offset": "-1", "floating": True}),
        ({"t40": "P", "t18": "6 R", "t835": "1"}, {"peg": pb.PEG_PRIMARY, "post_only": True}),
        ({"t40": "P", "t18": "M 6", "t835": "1"}, {"peg": pb.PEG_MIDPOINT, "post_only": True}),
        ({"t40": "P", "t18": "P"}, {"peg": pb.PEG_MARKET, "floating": True}),
        ({"t40": "2", "t59": "6", "t126": "20270101-12:00:00"}, {"expire_time": parse_time("20270101-12:00:00")}),
        ({"t40": "2", "t59": "6", "t432": "20270101"}, {"expire_time": parse_time("20270102-00:00:00")}),
        ({"t40": "2", "t59": "6", "t432": "99990101"}, {"expire_time": 2**63 - 1}),
    ],
)
def test_fields_have_their_meaning(fields, expected):
    found = order(**fields)
    assert {name: getattr(found, name) for name in expected} == expected


@pytest.mark.parametrize(
    "fields",
    [
        {"t40": "2", "t38": ""},
        {"t40": "1", "t152": "5"},
        {"t40": "J"},
        {"t40": "2", "t59": "6"},
        {"t40": "2", "t59": "1", "t126": "20270101-12:00:00"},
        {"t40": "2", "t432": "20270101"},
        {"t40": "2", "t1": "2"},
        {"t40": "2", "t211": "1"},
        {"t40": "2", "t18": "a"},
        {"t40": "P", "t18": "a"},
        {"t40": "P", "t18": "a", "t211": "1", "t99": "1"},
        {"t40": "P", "t18": "a", "t211": "1", "t835": "1"},
        {"t40": "P", "t18": "R", "t211": "1", "t835": "1", "t836": "1"},
        {"t40": "P", "t835": "1"},
    ],
)
def test_what_would_mean_something_else_is_refused(fields):
    with pytest.raises(ValueError, match=r"\(\d+\)"):
        order(**fields)


def test_a_replacement_has_a_name_of_its_own():
    fields = {**BASE, 41: "a", 44: "1.00"}
    assert command("G", fields).replace.text_id == "x"
    with pytest.raises(ValueError, match=r"ClOrdID\(11\) is unchanged"):
        command("G", {**fields, 11: "a"})
