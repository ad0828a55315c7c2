"""What is in the books when a new level comes goes on as its owners expect."""

import pytest
from implementations import every_build, restored
from worked_examples import Market

from matchengine.exchange.levels import (
    LENIENT_CHANGES,
    LOSS_ACTIVATIONS,
    NEWEST_LEVEL,
    REPORTED_ADMISSIONS,
    ROUNDED_UP_TRAILS,
    TWO_STOP_LEGS,
)


@pytest.mark.parametrize("levels", [(2, NEWEST_LEVEL), (3, NEWEST_LEVEL), (3, 4, NEWEST_LEVEL)])
@every_build
def test_orders_for_the_opening_wait_on(build, levels):
    engine = build(level=levels[0])
    market = Market(engine)
    for command in ("pre open begins", "A buys 5 at 101, at the opening", "B sells 3 at 101"):
        market.execute(command)
    for level in levels[1:]:
        engine.raise_level(level)
    assert market.execute("opening auction begins") == []
    assert market.execute("continuous begins") == ["A 3 at 101 with B", "A expired, AUCTION_REMAINDER"]


@every_build
def test_a_stop_order_from_before_level_6_is_held_to_the_largest_amount(build):
    engine = build(level=5)
    market = Market(engine)
    for command in ("B sells 30 at 101", "account A max order amount 1000", "A buys 10, stop 101"):
        market.execute(command)
    engine.raise_level(6)
    assert market.execute("C buys 1 at 101") == ["C 1 at 101 with B", "A triggered", "A canceled, AMOUNT_OUT_OF_LIMITS"]


@every_build
def test_changes_are_lenient_from_their_level_on(build):
    engine = build(level=LENIENT_CHANGES - 1)
    market = Market(engine)
    for command in ("A buys 10 at 99", "A2 buys 5 at 102, stop 101", "halted begins"):
        market.execute(command)
    changes = ("A changes to 4 at 99", "A2 changes to 4 at 102, cancel newest")
    assert [market.execute(change) for change in changes] == [
        ["A cancel rejected, NOT_IN_THIS_PHASE"],
        ["A2 cancel rejected, INVALID_FLAGS"],
    ]
    engine.raise_level(LENIENT_CHANGES)
    assert [market.execute(change) for change in changes] == [["A replaced, 4 left"], ["A2 replaced, 4 left"]]


@pytest.mark.parametrize(("level", "reports"), [(REPORTED_ADMISSIONS - 1, []), (REPORTED_ADMISSIONS, ["A triggered"])])
@every_build
def test_an_order_for_the_close_moves_the_sequence_of_the_book_that_it_joins(build, level, reports):
    engine = build(level=level)
    market = Market(engine)
    market.execute("A buys 5 at 102, at the close")
    assert market.execute("closing auction begins") == reports
    assert engine.book_sequence(1) == 1 + len(reports)


@every_build
def test_a_distance_that_was_rounded_down_stays_until_the_stop_moves(build):
    market = Market(build(level=ROUNDED_UP_TRAILS - 1))
    for command in ("A sells 1 at 199", "B buys 1 at 199", "C sells 5, trailing 1 percent"):
        market.execute(command)
    market.engine.raise_level(ROUNDED_UP_TRAILS)
    market.engine = restored(market.engine)
    assert market.engine.order(ord("C"), 1).stop_price == 198
    for command in ("A sells 1 at 250", "B buys 1 at 250"):
        market.execute(command)
    assert market.engine.order(ord("C"), 1).stop_price == 247


@pytest.mark.parametrize(
    ("level", "command", "reason"),
    [
        (LOSS_ACTIVATIONS, "C2 sells 5, trailing 5, stop 90", "INVALID_STOP_PRICE"),
        (TWO_STOP_LEGS, "C2 sells 5, stop 110, take profit, or C", "INVALID_PARTNER"),
    ],
)
@every_build
def test_a_kind_of_stop_is_accepted_from_its_level_on(build, level, command, reason):
    market = Market(build(level=level - 1))
    market.execute("C sells 5, stop 95")
    assert market.execute(command) == [f"C2 rejected, {reason}"]
    market.engine.raise_level(level)
    assert market.execute(command) == []
    assert restored(market.engine).order(ord("C"), 2) == market.engine.order(ord("C"), 2) is not None
