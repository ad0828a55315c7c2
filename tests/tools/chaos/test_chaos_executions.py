"""The comparison of executions fails for every way in which a route can be wrong."""

import asyncio
from decimal import Decimal

import pytest
from msgspec.structs import replace

from matchengine.exchange.types import ExecType
from matchengine.gateways.fix.codec import Message
from matchengine.tools.chaos.call_history import CommandReply, Record, SeenReport, Submit
from matchengine.tools.chaos.executions import NoAnswerError, Route, SeenFill, misfit_of, misfits_of_feeds, told
from matchengine.tools.chaos.gateway_clients import FixFollower
from matchengine.tools.chaos.report import ExecutionCounts

A, B, C = BOUGHT = [SeenFill(trade, 7, "I0", 1, Decimal("1.05"), Decimal(2), 5) for trade in (1, 2, 3)]
SOLD = [replace(fill, side=2, order_id=8) for fill in BOUGHT]
RIGHT = {1: BOUGHT, 2: SOLD}
OTHER = {"trade_id": 9, "order_id": 9, "symbol": "I1", "side": 2, "price": 1, "quantity": 1, "time_ms": 6}


def compared(*answers, may_be_late=False, timeout_s=60):
    """The misfit of a route that gives these answers for account 1, one after the other."""
    coming = iter(answers)

    async def read():
        answer = next(coming)
        if isinstance(answer, Exception):
            raise answer
        return {**RIGHT, 1: answer}

    return asyncio.run(misfit_of(Route("pigeon", read, may_be_late), RIGHT, timeout_s))


@pytest.mark.parametrize("may_be_late", [False, True])
@pytest.mark.parametrize(
    "wrong",
    [[B, C], [A, C], [A, B, B, C], [A, B, C, C], [A, C, B], *([A, replace(B, **{k: v}), C] for k, v in OTHER.items())],
)
def test_a_wrong_answer_fails_although_the_next_would_be_right(wrong, may_be_late):
    assert compared(wrong, BOUGHT, may_be_late=may_be_late).startswith("executions by pigeon: account 1 has ")


def test_only_a_route_that_follows_may_lack_the_last_executions_and_only_for_a_while():
    assert compared([A], BOUGHT, may_be_late=True) == ""
    assert "has 2 of 3; number 3 is None" in compared([A, B], BOUGHT)
    assert "has 0 of 3" in compared([], may_be_late=True, timeout_s=0)


def test_a_node_has_a_while_to_repair():
    assert compared(NoAnswerError("incomplete"), BOUGHT) == ""
    assert compared(NoAnswerError("incomplete"), timeout_s=0) == "executions by pigeon: no whole answer: incomplete"


def test_feeds_have_what_traders_were_told_and_both_sides_of_every_trade():
    record = Record("I0", 1, Submit(()))
    fill = SeenReport(ExecType.TRADE, 0, 1, "", 0, 1, 0, 0, 105, 105, 2, 0, 2)
    record.end((fill,), CommandReply(1, (fill,), (7,), (2,), time=5_000_001))
    assert [*told([record])] == [(1, B)]
    assert not [*misfits_of_feeds(RIGHT, [(1, B)], 4)]
    for answered in ((2, B), (1, replace(B, order_id=9))):
        assert "lack 1 executions that traders were told" in "".join(misfits_of_feeds(RIGHT, [answered], 4))
    for feeds, next_id, first in (({1: [A, C], 2: SOLD}, 4, 2), ({1: [A, *BOUGHT], 2: SOLD}, 4, 1), (RIGHT, 5, 4)):
        assert "".join(misfits_of_feeds(feeds, [], next_id)).endswith(f"one seller, the first with id {first}")


def test_a_fix_client_takes_only_announced_duplicates_and_no_gap():
    client = FixFollower(1)
    fill = {150: "F", 17: "x", 527: "1", 37: "7", 55: "I0", 54: "1", 31: "1.05", 32: "2", 60: "19700101-00:00:00.005"}
    for values, problems in ((fill, 0), (fill | {97: "Y"}, 0), (fill, 1), (fill | {97: "Y", 32: "1"}, 2)):
        client._take(Message("FIX.4.4", "8", values))
        assert ([*client.executions.values()], len(client.problems)) == ([A], problems)
    client._take(Message("FIX.4.4", "B", {58: "reports: no longer kept, complete since 2026-12-22T14:03:00Z"}))
    assert "has a gap" in client.problems[2]


def test_the_report_names_every_route():
    counts = ExecutionCounts(6, 4, {"feed": True, "REST": False}, {"Parquet": "the extra data is not installed"})
    assert counts.lines()[1:] == [
        "  equal and complete: feed",
        "  different: REST",
        "  not compared: Parquet: the extra data is not installed",
    ]
