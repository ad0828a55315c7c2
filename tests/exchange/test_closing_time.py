"""Nothing trades from an instrument's closing time on, and no order outlasts it."""

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, listed, market, new, reports, rules_batch, terms
from implementations import every_build, restored
from money_tools import ACME, BUYER, SELLER, USD

from matchengine.exchange.codec import pack_batch
from matchengine.exchange.layout import KIND_TIME
from matchengine.exchange.levels import CLOSING_TIMES
from matchengine.exchange.types import A_DAY, ExecType, Listing, OrdType, Peg, Phase, Reason, Rule, TimeInForce

CLOSE = 1000
CANCELED = ExecType.CANCELED, Reason.CLOSING_TIME
REJECTED = ExecType.REJECTED, Reason.PAST_CLOSING_TIME


def closing(build, *rules):
    engine = listed(build(), 2)
    assert told(engine, rules_batch((Rule.CLOSES_AT, CLOSE), *rules), 0) == []
    return engine


def told(engine, packed, time):
    """The type and the reason of each notice and each report."""
    answer = reports(engine.execute(packed, time))
    notices = b"".join(engine.take_notices())
    engine.check()
    return [(each.exec_type, each.reason) for each in (*(reports(notices) if notices else ()), *answer)]


def cross(engine, time=0):
    return told(engine, batch(new(1, BUY, 1, 100), new(2, SELL, 1, 100)), time)


@every_build
def test_it_trades_until_the_last_nanosecond_and_other_instruments_go_on(build):
    engine = restored(closing(build))
    assert engine.next_end() == CLOSE
    assert (ExecType.TRADE, 0) in cross(engine, CLOSE - 1)
    assert cross(engine, CLOSE) == [REJECTED, REJECTED]
    assert told(engine, batch(new(1, BUY, 1, 100, instrument=2)), CLOSE) == [(ExecType.NEW, 0)]
    assert engine.next_end() == 0


def test_orders_of_every_kind_are_cancelled_and_their_holds_are_freed(venue):
    venue.give(BUYER, USD, 10_000)
    venue.give(SELLER, ACME, 50)
    before = venue.engine.all_balances()
    venue.rules((Rule.CLOSES_AT, CLOSE))
    venue.send(
        new(1, BUY, 1, 100),
        terms(stop=120) + new(2, BUY, 1, 0, kind=OrdType.STOP),
        terms(stop=130, partner=1) + new(3, BUY, 1, 130, kind=OrdType.STOP_LIMIT),
        terms(peg=Peg.FLOATING_PRIMARY) + new(4, BUY, 1, 105),
        new(5, BUY, 1, 90, tif=TimeInForce.AT_THE_CLOSE),
        terms(display=2) + new(6, SELL, 9, 110, account=SELLER),
        terms(end=CLOSE + 1) + new(7, SELL, 1, 111, account=SELLER, tif=TimeInForce.GTD),
        new(8, SELL, 1, 112, account=SELLER, tif=TimeInForce.DAY),
    )
    venue.restart()
    venue.send(time=CLOSE)
    assert sorted((each.cl_ord_id, each.exec_type, each.reason) for each in venue.told) == [
        (name, *CANCELED) for name in range(1, 9)
    ]
    assert sorted(venue.engine.all_balances()) == sorted(before)


@every_build
@pytest.mark.parametrize("now", [CLOSE, CLOSE + 5, 3 * A_DAY])
@pytest.mark.parametrize("due", [CLOSE - 1, CLOSE, CLOSE + 1])
@pytest.mark.parametrize(
    ("rule", "phase"),
    [
        (Rule.CONTINUOUS_AT, Phase.OPENING_AUCTION),
        (Rule.CLOSED_AT, Phase.CLOSING_AUCTION),
        (Rule.AUCTION_TIME, Phase.VOLATILITY_AUCTION),
    ],
)
def test_no_auction_uncrosses_after_it_even_if_an_outage_has_delayed_the_auction(build, rule, phase, due, now):
    engine = closing(build, (rule, due), (Rule.PHASE, phase))
    cross(engine)
    engine.execute(batch(market(3, BUY, 1)), 0)
    assert told(engine, batch(), now) == [CANCELED] * 3
    # The schedule does not open it again.
    assert cross(engine, now + A_DAY) == [REJECTED, REJECTED]


@every_build
def test_an_overdue_expiry_lets_no_hidden_orders_meet(build):
    def traded(closes_at):
        engine = closing(build, (Rule.CLOSES_AT, closes_at))
        expiring = terms(end=CLOSE - 1) + new(1, BUY, 1, 106, tif=TimeInForce.GTD)
        hidden = [
            terms(peg=Peg.FLOATING_MIDPOINT) + new(4, BUY, 1, 105),
            terms(peg=Peg.FLOATING_MIDPOINT) + new(5, SELL, 1, 0),
        ]
        engine.execute(batch(expiring, new(2, BUY, 1, 100), new(3, SELL, 1, 110), *hidden), 0)
        return (ExecType.TRADE, 0) in told(engine, batch(), CLOSE)

    assert traded(closes_at=CLOSE + 1)
    assert not traded(closes_at=CLOSE)


@every_build
@pytest.mark.parametrize("phase", [Phase.HALTED, Phase.CLOSED])
def test_it_also_empties_a_book_that_does_not_trade(build, phase):
    engine = closing(build)
    engine.execute(batch(new(1, BUY, 1, 100)), 0)
    engine.execute(rules_batch((Rule.PHASE, phase)), 0)
    assert told(engine, batch(), CLOSE) == [CANCELED]


@every_build
def test_a_time_in_the_past_ends_it_at_once(build):
    engine = closing(build, (Rule.PHASE, Phase.PRE_OPEN))
    cross(engine)
    late = rules_batch((Rule.CLOSES_AT, 5), (Rule.PHASE, Phase.CONTINUOUS))
    assert told(engine, late, 5) == [CANCELED, CANCELED, REJECTED]


@every_build
@pytest.mark.parametrize("moved", [0, 3 * CLOSE])
def test_it_resumes_only_when_the_time_is_moved_and_a_phase_is_set(build, moved):
    engine = closing(build)
    for phase in set(Phase) - {Phase.HALTED, Phase.DELISTED}:
        assert told(engine, rules_batch((Rule.PHASE, phase)), CLOSE) == [REJECTED]
    assert told(engine, rules_batch((Rule.PHASE, Phase.HALTED), (Rule.CLOSES_AT, moved)), CLOSE) == []
    assert cross(engine, CLOSE) == [(ExecType.REJECTED, Reason.NOT_IN_THIS_PHASE)] * 2
    assert told(engine, rules_batch((Rule.PHASE, Phase.CONTINUOUS)), CLOSE) == []
    assert (ExecType.TRADE, 0) in cross(engine, 2 * CLOSE)
    assert (REJECTED in cross(engine, 3 * CLOSE)) == bool(moved)


@every_build
def test_after_the_repair_of_a_fast_clock_it_can_resume_and_ends_again(build):
    engine = closing(build)
    engine.execute(batch(), A_DAY)
    engine.execute(pack_batch(b"", KIND_TIME), CLOSE - 1)
    assert told(engine, rules_batch((Rule.PHASE, Phase.CONTINUOUS)), 0) == []
    engine.execute(batch(new(1, BUY, 1, 100)), 0)
    assert told(engine, batch(), CLOSE) == [CANCELED]


@every_build
def test_a_repair_of_the_clock_does_not_skip_it(build):
    engine = closing(build)
    engine.execute(batch(new(1, BUY, 1, 100)), 0)
    # A listing moves the time, but nothing becomes due in it.
    engine.execute(instrument_batch(b"OTHER"), A_DAY)
    assert told(engine, pack_batch(b"", KIND_TIME), CLOSE + 1) == [CANCELED]


@every_build
def test_it_survives_a_change_of_the_tick(build):
    engine = closing(build)
    engine.execute(instrument_batch(engine.instrument(1).symbol.encode(), tick=5, reserved=Listing.CHANGE), 0)
    assert told(engine, batch(new(1, BUY, 1, 100, instrument=3)), CLOSE) == [REJECTED]


@every_build
def test_it_is_unknown_below_its_level(build):
    engine = listed(build(level=CLOSING_TIMES - 1))
    for value in 0, CLOSE:
        assert told(engine, rules_batch((Rule.CLOSES_AT, value)), 0) == [(ExecType.REJECTED, Reason.INVALID_RULE)]
