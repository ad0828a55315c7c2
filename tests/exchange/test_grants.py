"""Which accounts traders may act for: grants, revocations, and what becomes of commands for other accounts."""

from itertools import pairwise

import pytest
from exchange_tools import (
    BUY,
    SELL,
    batch,
    cancel,
    instrument_batch,
    limits_batch,
    listed,
    new,
    reduce,
    replace,
    reports,
    terms,
    text_batch,
)
from hypothesis import given
from hypothesis import strategies as st
from implementations import every_build

from matchengine.exchange import grants as grants_module
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.grants import LAST_ACCOUNT, MAX_SPLIT_RANGES, pack_grants, pack_traders
from matchengine.exchange.layout import COMMAND
from matchengine.exchange.levels import EVERY_ROUTE_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, OrdType, Reason
from matchengine.replication.contracts.state_machine import finish
from matchengine.replication.raft.types import Entry
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange

NOT_GRANTED = "ACCOUNT_NOT_GRANTED"


def change(engine, trader, *ranges, is_grant=True):
    """Grant or revoke; the reasons of refusals."""
    answer = engine.execute(pack_grants(trader, ranges, is_grant=is_grant), 0)
    return [Reason(report.reason).name for report in reports(answer)]


class Market:
    """An exchange to which clients send batches."""

    def __init__(self, level=2):
        self.machine = ExchangeStateMachine()
        self.level = level
        self.send("admin ada", instrument_batch())

    def send(self, client, data):
        entry = Entry(1, 1, data=data, level=self.level, client=client)
        (answer,) = self.machine.apply([entry])
        return answer

    def orders(self, client, *commands):
        return [report.short() for report in reports(self.send(client, batch(*commands)))]


small = st.integers(0, 30)
ranges = st.tuples(small, small).map(lambda pair: tuple(sorted(pair)))
edges = st.sampled_from(((0, 0), (0, LAST_ACCOUNT), (LAST_ACCOUNT, LAST_ACCOUNT), (5, LAST_ACCOUNT)))


@given(st.lists(st.tuples(st.booleans(), st.lists(ranges | edges, max_size=4)), max_size=12))
@pytest.mark.ci
def test_a_trader_has_what_was_granted_and_not_revoked_since(changes):
    engine, expected = MatchingEngine(), set()
    universe = {*range(32), LAST_ACCOUNT}
    for is_grant, named in changes:
        assert change(engine, "tom", *named, is_grant=is_grant) == []
        accounts = {account for account in universe if any(first <= account <= last for first, last in named)}
        expected = expected | accounts if is_grant else expected - accounts
        assert {account for account in universe if engine.grants.allow("trader tom", account)} == expected
        found = engine.grants.all().get("tom", [])
        assert all(high + 1 < low for (_, high), (low, _) in pairwise(found))
        assert ("tom" in engine.grants.all()) is bool(found)


def test_a_revoked_trader_executes_nothing_from_then_on():
    market = Market()
    market.send("admin ada", pack_grants("tom", [(1, 3)], is_grant=True))
    assert market.orders("trader tom", new(1, BUY, 5, 100), new(2, BUY, 5, 100)) == [
        "NEW NEW #1 leaves=5 cum=0",
        "NEW NEW #2 leaves=5 cum=0",
    ]
    before = market.machine.state_hash()
    market.send("admin ada", pack_grants("tom", [(1, 1)], is_grant=False))
    after = market.machine.state_hash()
    assert before != after
    cancel_all = COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0)
    commands = (new(3, BUY, 5, 100), cancel(1), reduce(1, 2), replace(1, 4, 99), cancel(9), cancel_all)
    told = reports(market.send("trader tom", batch(*commands)))
    # The rejections tell nothing about the orders of the account, not even whether there are any.
    assert {(report.leaves_qty, report.order_id, report.side) for report in told[1:]} == {(0, 0, 0)}
    amended = f"CANCEL_REJECTED REJECTED #0 leaves=0 cum=0 {NOT_GRANTED}"
    assert [report.short() for report in told] == [
        f"REJECTED REJECTED #3 leaves=0 cum=0 {NOT_GRANTED}",
        *(4 * [amended]),
        f"REJECTED REJECTED #0 leaves=0 cum=0 {NOT_GRANTED}",
    ]
    assert market.machine.state_hash() == after


def test_other_commands_of_the_batch_are_executed():
    market = Market()
    market.send("admin ada", pack_grants("tom", [(7, 7)], is_grant=True))
    # The stop price is where a command has its account.
    stop = terms(stop=100) + new(2, BUY, 1, 100, kind=OrdType.STOP_LIMIT, account=7)
    told = market.orders("trader tom", new(1, BUY, 1, 90), stop, new(3, BUY, 1, 90), new(4, BUY, 1, 90, account=7))
    assert [line.split()[0] for line in told] == ["REJECTED", "NEW", "REJECTED", "NEW"]
    assert [line.split()[0] for line in market.orders("trader tom/desk 7", new(5, BUY, 1, 90, account=7))] == ["NEW"]
    texts = text_batch(
        [(7, "a"), (8, "b")], *(new(number_of(t), BUY, 1, 90, account=a) for a, t in ((7, "a"), (8, "b")))
    )
    assert [report.reason for report in reports(market.send("trader tom", texts))] == [0, Reason.ACCOUNT_NOT_GRANTED]


@pytest.mark.parametrize("client", ["", "admin ada", "tom", "traders", "node a"])
def test_others_than_traders_act_for_every_account(client):
    assert Market().orders(client, new(1, BUY, 5, 100)) == ["NEW NEW #1 leaves=5 cum=0"]


def test_there_are_no_grants_below_their_level():
    market = Market(level=1)
    assert market.orders("trader tom", new(1, BUY, 5, 100)) == ["NEW NEW #1 leaves=5 cum=0"]
    (report,) = reports(market.send("admin ada", pack_grants("tom", [(1, 1)], is_grant=True)))
    assert report.reason == Reason.MALFORMED_BATCH
    assert market.orders("", new(2, BUY, 5, 100, invalid=Reason.ACCOUNT_NOT_GRANTED))[0].endswith("UNKNOWN_COMMAND")


@pytest.mark.parametrize(
    "data", [instrument_batch(b"NEW"), limits_batch(1, (1, 1)), pack_grants("tom", [(0, 9)], is_grant=True)]
)
def test_a_trader_rules_nothing(data):
    market = Market()
    before = market.machine.state_hash()
    (report,) = reports(market.send("trader tom", data))
    assert report.reason == Reason.MALFORMED_BATCH
    assert market.machine.state_hash() == before


@every_build
def test_grants_are_in_the_state(build):
    one, other = listed(build()), listed(build())
    for trader in ("tom", "ann"):
        assert change(one, trader, (1, 5)) == []
    for trader in ("ann", "tom"):
        assert change(other, trader, (4, 5), (1, 3)) == []
    assert one.state_hash() == other.state_hash() != listed(build()).state_hash()


def test_a_snapshot_brings_the_grants_back():
    engine, other = listed(MatchingEngine(level=2)), MatchingEngine()
    change(engine, "tom", (1, 5), (9, 9))
    change(engine, "ann", (0, LAST_ACCOUNT))
    change(other, "eve", (1, 5))
    other.restore(engine.snapshot())
    assert other.grants.all() == {"ann": [(0, LAST_ACCOUNT)], "tom": [(1, 5), (9, 9)]}
    assert other.state_hash() == engine.state_hash()
    data = b"".join(engine.snapshot())
    at = data.index(b"\x03tom") + 4
    for count in (0, MAX_SPLIT_RANGES + 1):
        with pytest.raises(ValueError, match=f"{count} ranges"):
            other.restore([data[:at] + count.to_bytes(4, "little") + data[at + 4 :]])
    with pytest.raises(ValueError, match="not valid: MALFORMED_BATCH"):
        other.restore([data.replace(b"\x03tom", b"\x03t\0m")])


def test_a_refused_grant_changes_nothing(monkeypatch):
    monkeypatch.setattr(grants_module, "MAX_RANGES", 3)
    monkeypatch.setattr(grants_module, "MAX_SPLIT_RANGES", 4)
    engine = MatchingEngine()
    assert change(engine, "tom", (1, 1), (3, 3)) == []
    assert change(engine, "ann", (1, 1), (3, 3)) == ["TOO_MANY_GRANTS"]
    assert change(engine, "tom", (2, 2)) == []
    assert change(engine, "ann", (1, 1), (3, 3)) == []
    assert change(engine, "tom", (5, 5)) == ["TOO_MANY_GRANTS"]
    assert engine.grants.all() == {"ann": [(1, 1), (3, 3)], "tom": [(1, 3)]}


def test_an_account_can_be_taken_away_although_there_are_too_many_grants(monkeypatch):
    monkeypatch.setattr(grants_module, "MAX_RANGES", 2)
    monkeypatch.setattr(grants_module, "MAX_SPLIT_RANGES", 3)
    engine, other = MatchingEngine(level=2), MatchingEngine()
    assert change(engine, "tom", (1, 3), (5, 9)) == []
    assert change(engine, "tom", (2, 2), is_grant=False) == []
    assert change(engine, "tom", (7, 7), is_grant=False) == ["TOO_MANY_GRANTS"]
    # From level 3 on a revocation is never refused.
    engine.raise_level(3)
    assert change(engine, "tom", (7, 7), is_grant=False) == []
    assert engine.grants.all() == {"tom": [(1, 1), (3, 3), (5, 6), (8, 9)]}
    other.restore(engine.snapshot())
    assert other.grants.all() == engine.grants.all()
    assert change(engine, "tom", (20, 20)) == ["TOO_MANY_GRANTS"]


@pytest.mark.parametrize(
    "data",
    [
        pack_grants("", [(1, 1)], is_grant=True),
        pack_grants("x" * 33, [(1, 1)], is_grant=True),
        pack_grants("t\nm", [(1, 1)], is_grant=True),
        pack_grants("töm", [(1, 1)], is_grant=True),
        pack_grants("tom", [(2, 1)], is_grant=True),
        pack_grants("tom", [(1, 1)], is_grant=True)[:-1],
        pack_grants("tom", [(1, 1)], is_grant=True) + b"x",
        pack_grants("tom", [], is_grant=True)[:9],
        pack_grants("tom", [(1, 1)], is_grant=True).replace(b"\x01\x03tom", b"\x02\x03tom"),
    ],
)
def test_what_is_no_grant_is_malformed(data):
    engine = MatchingEngine()
    (report,) = reports(engine.execute(data, 0))
    assert report.reason == Reason.MALFORMED_BATCH
    assert engine.grants.all() == {}


# --- on every route ------------------------------------------------------------------------


def market_with_makers(level=EVERY_ROUTE_LEVEL):
    """The accounts 1 to 9 offer a lot each; tom has some of them."""
    market = Market(level)
    market.send("admin ada", pack_grants("tom", [(2, 3), (5, 5), (8, 9)], is_grant=True))
    market.orders("admin ada", *(new(1, SELL, 1, 100, account=account) for account in range(1, 10)))
    return market


def accounts_in(answer):
    return sorted({report.account for report in reports(answer)})


@pytest.mark.parametrize(
    ("client", "level", "told"),
    [
        ("trader tom/desk", EVERY_ROUTE_LEVEL, [2, 3, 5, 8, 9]),
        ("trader tom/desk", EVERY_ROUTE_LEVEL - 1, [*range(1, 10)]),
        ("admin ada", EVERY_ROUTE_LEVEL, [*range(1, 10)]),
    ],
)
def test_an_answer_has_the_reports_of_granted_accounts(client, level, told):
    assert accounts_in(market_with_makers(level).send(client, batch(new(2, BUY, 9, 100, account=9)))) == told


def test_followers_get_the_reports_that_the_answer_to_few_orders_lacks():
    exchange = RecordedExchange()
    exchange.restore(market_with_makers().machine.snapshot())
    sweep = Entry(9, 1, data=batch(new(2, BUY, 9, 100, account=9)), level=EVERY_ROUTE_LEVEL, client="trader tom")
    stepwise = b"".join(finish(market_with_makers().machine.begin(sweep)))
    assert exchange.begin_or_answer(sweep) == stepwise
    (added,) = exchange.journal.view.tables[-1].batches()
    assert sorted({report.account for report in unpack_full_reports(b"".join(added.reports))}) == [*range(1, 10)]


@pytest.mark.parametrize(
    ("gateway", "reasons"),
    [("admin ada", [0, 65, 0, 65, 0, 65]), ("trader tom", [0, 65, 65, 65, 65, 65])],
)
def test_a_command_of_a_gateway_needs_the_grants_of_the_gateway_and_of_its_trader(gateway, reasons):
    market = market_with_makers()
    market.send("admin ada", pack_grants("eve", [(1, 1)], is_grant=True))
    market.send("admin ada", pack_grants(32 * "x", [(1, 1)], is_grant=True))
    orders = [new(10 + place, BUY, 100, 50, account=account) for place, account in enumerate((2, 1, 1, 2, 4, 1))]
    shares = [("tom", 3), ("eve", 2), ("", 1), (300 * "x", 1)]
    answer = market.send(gateway, pack_traders(shares, batch(terms(display=10), *orders)))
    assert [report.reason for report in reports(answer)] == reasons


ORDER = batch(new(2, BUY, 1, 50, account=2))


@pytest.mark.parametrize(
    ("data", "level"),
    [
        (pack_traders([("tom", 1)], ORDER), EVERY_ROUTE_LEVEL - 1),
        (pack_traders([("tom", 2)], ORDER), EVERY_ROUTE_LEVEL),
        (pack_traders([], ORDER), EVERY_ROUTE_LEVEL),
        (pack_traders([("tom", 1)], ORDER)[:12], EVERY_ROUTE_LEVEL),
        (pack_traders([("tom", 1)], ORDER)[:-1], EVERY_ROUTE_LEVEL),
        (pack_traders([("tom", 1)], b"\2" + ORDER[1:]), EVERY_ROUTE_LEVEL),
        (pack_traders([("", 1)], pack_grants("tom", [(1, 1)], is_grant=True)), EVERY_ROUTE_LEVEL),
    ],
)
def test_traders_without_their_orders_or_below_their_level_are_malformed(data, level):
    answer = market_with_makers(level).send("admin ada", data)
    assert [report.reason for report in reports(answer)] == [Reason.MALFORMED_BATCH]
