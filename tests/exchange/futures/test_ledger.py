"""The independent ledger agrees with the journal and the wallets of random histories, and notices planted bugs."""

import random
from collections import Counter
from decimal import Decimal
from functools import cache
from typing import NamedTuple

import pytest
from futures_tools import BOTH, BUY, LONG, MAKER, SELL, SHORT, SMALL_BRACKETS, TRADERS, Desk, listing, random_history
from ledger import DisagreementError, Ledger
from msgspec.structs import replace

from matchengine.exchange.full_reports import FullReport, unpack_full_reports
from matchengine.exchange.futures.audit import FuturesAudit
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType, FuturesEvent, FuturesFlag, Reason, TimeInForce
from matchengine.venue.server.futures_views import wire_wallet

#: What a run of many seeds must have had, or it would prove little.
COVERED = (
    "fills",
    "cuts on entry",
    "cuts in the book",
    "triggers",
    "triggers refused",
    "ends with the position",
    "funding payments",
    "margin calls",
    "isolated liquidations",
    "cross liquidations",
    "bankruptcies",
    "INSUFFICIENT_MARGIN",
    "BEYOND_BRACKET",
    "NOTHING_TO_REDUCE",
    "NOT_TRANSFERABLE",
    "NO_MARK",
    "ACCOUNT_FROZEN",
    "orders of frozen accounts",
)


class Entry(NamedTuple):
    batch: bytes
    time: int
    reports: list[FullReport]


def entries(seed, engine):
    for step in random_history(seed, engine):
        engine.execute(step.batch, step.time)
        yield Entry(step.batch, step.time, [*unpack_full_reports(b"".join(engine.take_full_reports()))])


def units(text):
    return int(Decimal(text).scaleb(8))


def check_liquidation_price(position, price):
    """The equity passes the maintenance margin at this price, give or take what rounding to 8 decimals does."""
    contract = position.contract
    mark = contract.mark
    (pool,) = [pool for pool in position.account.pools() if position in pool.positions]
    contract.mark = price or 1
    surplus = pool.equity - pool.maintenance
    contract.mark = mark
    if price:
        lots = sum(abs(each.lots) for each in pool.positions if each.contract is contract)
        assert abs(surplus) <= contract.value(lots, 2) + 4, position
    else:
        assert surplus > 0, position


def check_wallet(ledger, engine, number):
    account = ledger.account(number)
    shown = wire_wallet(engine, number)
    assert units(shown.available) == account.available
    assert units(shown.withdrawable) == ledger.transferable(account)
    for each in shown.positions:
        contract = ledger.contracts[engine.find_instrument(each.symbol).number]
        position = account.position(contract, each.position_side)
        assert units(each.position_margin) == position.position_margin
        assert units(each.order_margin) == position.order_margin
        assert units(each.maintenance_margin) == position.maintenance
        if position.lots:
            check_liquidation_price(position, units(each.liquidation_price))


def compare(seed):
    engine = MatchingEngine(1, is_recorded=True)
    ledger = Ledger()
    for place, entry in enumerate(entries(seed, engine)):
        try:
            ledger.check(entry.batch, entry.time, entry.reports)
            if ledger.contracts:
                check_wallet(ledger, engine, TRADERS[place % len(TRADERS)])
        except AssertionError as error:
            error.add_note(f"in batch {place} of the seed {seed}")
            raise
    return ledger.counts


@pytest.mark.parametrize("seed", range(3))
def test_the_ledger_agrees_with_the_journal(seed):
    assert compare(seed)["fills"]


@pytest.mark.ci
def test_the_ledger_agrees_with_the_journal_of_many_seeds():
    counts = sum(map(compare, range(3, 28)), Counter())
    print(dict(sorted(counts.items())))
    assert [name for name in COVERED if not counts[name]] == []


# --- trades far from the mark ------------------------------------------------------------------

#: What the random histories seldom reach, because their books are deep and their prices near the mark.
COVERED_FAR_FROM_THE_MARK = (
    "stops at the bankruptcy price",
    "unpayable orders",
    "isolated debts made up",
    "cross debts made up",
    "exits that become IOC",
)


class WatchedDesk(Desk):
    """The ledger and the audit check every batch."""

    def __init__(self, **terms):
        self.ledger = Ledger()
        self._audit = FuturesAudit(lambda _: self._contract().instrument, lambda _: self._contract().asset)
        super().__init__(**terms)

    def _contract(self):
        return self.engine.futures.any_contract()

    def execute(self, batch):
        rows = super().execute(batch)
        self.ledger.check(batch, self.time, self.reports)
        self._audit.feed(self.reports)
        return rows


def trade_far_from_the_mark(seed):
    """An account with little money opens at the mark, and then trades at any price in a thin book."""
    chance = random.Random(seed)
    # An isolated position opens in debt only if its fee exceeds its margin.
    taker_fee, leverage = chance.choice(((500, 20), (500, 20), (10_000, 125)))
    desk = WatchedDesk(taker_fee=taker_fee)
    desk.set_mark("1000")
    desk.fund(1, chance.choice(("105", "150", "300")))
    desk.set_leverage(1, leverage)
    if chance.random() < 0.7:
        desk.isolate(1)
    if chance.random() < 0.3:
        desk.hedge(1)
        openings = [(BUY, LONG), (SELL, SHORT)]
    else:
        openings = [(chance.choice((BUY, SELL)), BOTH)]
    for side, position_side in openings:
        desk.fill(1, side, str(2 // len(openings)), "1000", position_side=int(position_side))
    for _ in range(15):
        entry_side, position_side = chance.choice(openings)
        side = entry_side if chance.random() < 0.25 else BUY + SELL - entry_side
        quantity = f"{chance.uniform(0.01, chance.choice((0.5, 2))):.3f}"
        price = f"{chance.uniform(750, 1250):.1f}"
        if chance.random() < 0.2:
            desk.set_mark(f"{chance.uniform(960, 1040):.8f}")
        if chance.random() < 0.6:
            desk.order(MAKER, BUY + SELL - side, quantity, price)
        time_in_force = chance.choice((TimeInForce.GTC,) * 4 + (TimeInForce.IOC, TimeInForce.FOK))
        limit = "" if time_in_force == TimeInForce.IOC else price
        desk.order(1, side, quantity, limit, time_in_force=time_in_force, position_side=int(position_side))
    return desk.ledger.counts


def test_the_ledger_agrees_with_trades_far_from_the_mark():
    counts = sum(map(trade_far_from_the_mark, range(20)), Counter())
    assert [name for name in COVERED_FAR_FROM_THE_MARK if not counts[name]] == []


@pytest.mark.nightly
@pytest.mark.parametrize("check", [compare, trade_far_from_the_mark])
def test_with_fresh_seeds(search, check):
    for seed in search(seconds=60, at_least=25):
        check(seed)


# --- planted bugs ------------------------------------------------------------------------------


@cache
def recorded(seed):
    return [*entries(seed, MatchingEngine(1, is_recorded=True))]


def is_event(event):
    return lambda report: report.exec_type == ExecType.MOVEMENT and report.ord_status == event


def is_fill(report):
    return report.exec_type == ExecType.TRADE and report.futures is not None


def is_takeover(report):
    return is_fill(report) and report.futures.flags & FuturesFlag.LIQUIDATION


def is_cut(report):
    return report.reason == Reason.NOTHING_TO_REDUCE and report.exec_type in (ExecType.REPLACED, ExecType.CANCELED)


def raised(field):
    """A bug that adds 1 to a field of a report or of its futures part."""

    def plant(report):
        if field in report.futures.__struct_fields__:
            return [replace(report, futures=replace(report.futures, **{field: getattr(report.futures, field) + 1}))]
        return [replace(report, **{field: getattr(report, field) + 1})]

    return plant


def lost(_):
    return []


def doubled(report):
    return [report, report]


def accepted(report):
    return [replace(report, exec_type=ExecType.NEW, reason=Reason.NONE)]


BUGS = {
    "a fee is one unit too high": (is_fill, raised("fee")),
    "an isolated wallet is one unit too high": (is_fill, raised("isolated_wallet")),
    "funding is one unit too high": (is_event(FuturesEvent.FUNDING), raised("amount")),
    "funding is paid twice": (is_event(FuturesEvent.FUNDING), doubled),
    "a takeover is one tick too high": (is_takeover, raised("last_px")),
    "the fund takes nothing": (is_event(FuturesEvent.INSURANCE_CLEAR), lost),
    "a margin call is missing": (is_event(FuturesEvent.MARGIN_CALL), lost),
    "a reduce-only order is not cut": (is_cut, lost),
    "a stop does not trigger": (lambda report: report.exec_type == ExecType.TRIGGERED, lost),
    "an order without margin is accepted": (lambda report: report.reason == Reason.INSUFFICIENT_MARGIN, accepted),
}


def first_with(is_wanted):
    """The first history with such a report, up to the batch that has it, and its place among that batch's reports."""
    for seed in range(20):
        for end, entry in enumerate(recorded(seed), 1):
            for place, report in enumerate(entry.reports):
                if is_wanted(report):
                    return recorded(seed)[:end], place
    raise AssertionError("no history has such a report")


@pytest.mark.parametrize(("is_wanted", "plant"), BUGS.values(), ids=BUGS)
def test_the_ledger_notices_a_wrong_report(is_wanted, plant):
    (*before, last), place = first_with(is_wanted)
    ledger = Ledger()
    for entry in before:
        ledger.check(entry.batch, entry.time, entry.reports)
    reports = [*last.reports[:place], *plant(last.reports[place]), *last.reports[place + 1 :]]
    with pytest.raises(DisagreementError):
        ledger.check(last.batch, last.time, reports)


@pytest.mark.parametrize(
    ("terms", "complaint"),
    [
        ({"brackets": [(cap, leverage, rate + 40_000) for cap, leverage, rate in SMALL_BRACKETS]}, "call|liquidation"),
        ({"brackets": [(cap // 10, leverage, rate) for cap, leverage, rate in SMALL_BRACKETS]}, "BEYOND_BRACKET"),
        ({"funding_hours": 1}, "funding"),
    ],
    ids=["maintenance margin", "caps", "funding interval"],
)
def test_the_ledger_notices_an_exchange_that_applies_other_terms(terms, complaint):
    true_terms = {"brackets": SMALL_BRACKETS, "min_notional": 5}
    told = {listing("A-PERP", "0.1", "0.001", **true_terms): listing("A-PERP", "0.1", "0.001", **true_terms | terms)}
    ledger = Ledger()

    def replay():
        for entry in recorded(0):
            ledger.check(told.get(entry.batch, entry.batch), entry.time, entry.reports)

    with pytest.raises(DisagreementError, match=complaint):
        replay()
