"""Conservation: right sums pass, and every way of losing or doubling something is named."""

import msgspec
import pytest

from matchengine.exchange.types import CommandType, ExecType, OrdStatus, Rule, Side, TimeInForce
from matchengine.tools.chaos.balance import balance
from matchengine.tools.chaos.call_history import (
    BookCommand,
    CommandReply,
    Lapse,
    OrderLeft,
    Record,
    SeenReport,
    Setting,
    Submit,
)
from matchengine.v1 import exchange_pb2 as pb

BUY, SELL = int(Side.BUY), int(Side.SELL)
ORDER = BookCommand(CommandType.NEW, 1, time_in_force=TimeInForce.GTC)


def told(exec_type, side, leaves, *, cl_ord_id=1, price=100, last_qty=0, cum=0):
    last_px = price if last_qty else 0
    return SeenReport(exec_type, OrdStatus.NEW, side, "", 0, 1, cl_ord_id, 0, price, last_px, last_qty, leaves, cum)


def acknowledged(symbol, index, *reports, place=0):
    """One batch; each report is (what was told, order id, trade id)."""
    record = Record(symbol, 1, Submit((ORDER,)))
    texts, orders, trades = zip(*reports, strict=True)
    record.end(texts, CommandReply(index, texts, orders, trades, place))
    return record


def unknown(symbol):
    return Record(symbol, 1, Submit((ORDER,)))


def rest(order_id, side, quantity, index, place=0):
    return acknowledged("A", index, (told(ExecType.NEW, side, quantity), order_id, 0), place=place)


def cross(order_id, maker_id, quantity, left, index, trade_id=1, place=0):
    """A sell of ``quantity`` that trades all of it with the buy ``maker_id``, of which ``left`` stays."""
    return acknowledged(
        *("A", index),
        (told(ExecType.NEW, SELL, quantity), order_id, 0),
        (told(ExecType.TRADE, SELL, 0, last_qty=quantity, cum=quantity), order_id, trade_id),
        (told(ExecType.TRADE, BUY, left, last_qty=quantity, cum=quantity), maker_id, trade_id),
        place=place,
    )


GOOD = [rest(1, BUY, 5, 10), cross(2, 1, 3, 2, 11)]
SHARING_AN_ENTRY = [rest(1, BUY, 5, 10, place=3), cross(2, 1, 3, 2, 10, place=4)]
LEFT = [OrderLeft("A", 1, 2)]


def test_right_sums() -> None:
    # In the order of the log, whatever order clients heard of it in.
    for records in (GOOD, GOOD[::-1], SHARING_AN_ENTRY, SHARING_AN_ENTRY[::-1]):
        sums = balance(records, LEFT, 3, 2)
        assert sums.good
        assert (sums.orders, sums.trades, sums.bought, sums.sold) == (2, 1, 3, 3)
        assert not sums.problems


def test_cancelled_reduced_and_replaced_quantities_add_up() -> None:
    records = [
        rest(1, BUY, 9, 1),
        cross(2, 1, 3, 6, 2),
        acknowledged("A", 3, (told(ExecType.REPLACED, BUY, 4, cum=3), 1, 0)),
        acknowledged("A", 4, (told(ExecType.REPLACED, BUY, 8, cum=3, price=99), 1, 0)),
    ]
    assert balance(records, [OrderLeft("A", 1, 8)], 3, 2).good
    records.append(acknowledged("A", 5, (told(ExecType.CANCELED, BUY, 0, cum=3), 1, 0)))
    assert balance(records, [], 3, 2).good


@pytest.mark.parametrize(
    ("records", "left", "next_ids", "wrong"),
    [
        (GOOD, [], (3, 2), (1, 0, 0)),
        (GOOD, [OrderLeft("A", 1, 1)], (3, 2), (1, 0, 0)),
        (GOOD, [*LEFT, OrderLeft("A", 3, 1)], (3, 2), (0, 1, 0)),
        (GOOD, LEFT, (2, 2), (1, 0, 0)),
        (GOOD, LEFT, (3, 1), (1, 0, 0)),
        (GOOD, LEFT, (4, 2), (0, 1, 0)),
        (GOOD, LEFT, (3, 4), (0, 2, 0)),
        ([*GOOD, rest(1, BUY, 2, 12)], LEFT, (3, 2), (0, 1, 0)),
        ([rest(1, BUY, 8, 10), cross(2, 1, 3, 5, 11), cross(3, 1, 3, 2, 12)], LEFT, (4, 2), (0, 1, 0)),
        ([rest(1, BUY, 5, 10), cross(2, 1, 3, 1, 11)], [OrderLeft("A", 1, 1)], (3, 2), (0, 0, 1)),
    ],
    ids=[
        *("an order that is gone", "a quantity that is gone", "an order that nobody entered"),
        *("an order's number again", "a trade's number again", "an order nobody was told of"),
        *("trades nobody was told of", "an order opened twice", "a trade made twice", "parts that are not the whole"),
    ],
)
def test_wrong_sums(records, left, next_ids, wrong) -> None:
    sums = balance(records, left, *next_ids)
    assert (sums.lost, sums.doubled, sums.unbalanced) == wrong
    assert not sums.good
    assert len(sums.problems) == sum(wrong)


def test_a_trade_has_two_equal_sides() -> None:
    one = acknowledged("A", 11, (told(ExecType.TRADE, BUY, 2, last_qty=3, cum=3), 1, 1))
    sums = balance([rest(1, BUY, 5, 10), one], LEFT, 2, 2)
    assert (sums.bought, sums.sold, sums.unbalanced) == (3, 0, 1)
    assert not sums.good


def test_orders_may_be_gone_if_their_owner_was() -> None:
    assert balance([*GOOD, Record("A", 1, Lapse(1))], [], 3, 2).good
    assert balance([*GOOD, Record("A", 2, Lapse(2))], [], 3, 2).lost == 1
    assert balance([*GOOD, Record("B", 1, Lapse(1))], [], 3, 2).lost == 1


def test_where_an_outcome_is_unknown_only_its_own_order_is_excused() -> None:
    odd = [*LEFT, OrderLeft("B", 7, 7)]
    assert balance([*GOOD, unknown("B")], odd, 4, 2).good
    assert balance([*GOOD, unknown("B")], odd, 4, 2).unknown_instruments == 1
    assert balance([*GOOD, unknown("B")], odd, 5, 2).doubled == 1
    assert balance(GOOD, odd, 3, 2).doubled == 1


def test_where_orders_end_by_time_they_may_be_gone() -> None:
    ending = Record("A", 1, Submit((msgspec.structs.replace(ORDER, time_in_force=TimeInForce.DAY),)))
    ending.end((), CommandReply(12, (), (), ()))
    assert balance([*GOOD, ending], [], 3, 2).good
    assert balance(GOOD, [], 3, 2).lost == 1


def test_answers_may_have_one_side_of_a_trade_in_anonymous_instruments() -> None:
    one = acknowledged("A", 11, (told(ExecType.TRADE, BUY, 2, last_qty=3, cum=3), 1, 1))
    assert balance([Record("A", 0, Setting(Rule.ANONYMOUS, 1)), rest(1, BUY, 5, 10), one], LEFT, 2, 2).good
    assert not balance([Record("B", 0, Setting(Rule.ANONYMOUS, 1)), rest(1, BUY, 5, 10), one], LEFT, 2, 2).good


def test_only_the_record_of_the_bots_explains_further_ids() -> None:
    of_bots = [pb.Report(order_id=3), pb.Report(order_id=3, trade_id=2), pb.Report(order_id=5, trade_id=4)]
    assert balance(GOOD, LEFT, 4, 3, of_bots).good
    assert balance(GOOD, LEFT, 4, 3).doubled == 2
    assert balance(GOOD, LEFT, 5, 4, of_bots).doubled == 2
