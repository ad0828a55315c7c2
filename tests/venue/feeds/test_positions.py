"""The position behind each trade is what the exchange had then, whenever and wherever somebody asks for it."""

from __future__ import annotations

import random

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, new, rules_batch
from random_batches import random_command

from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.codec import REPORT_BYTES, unpack_reports
from matchengine.exchange.types import ExecType, Phase, Rule
from matchengine.replication.raft.types import Entry
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds.feeds import AccountFeeds
from matchengine.venue.feeds.positions import AccountPositions

ALL = 2**62
ACCOUNTS = (1, 2)


class Node:
    """An exchange with instruments 1 and 2, and the feeds of its accounts."""

    def __init__(self):
        self.exchange = RecordedExchange()
        self.index = 0
        self.feeds = AccountFeeds(self.exchange.engine, self.exchange.history)
        for symbol in (b"A", b"B"):
            self.execute(instrument_batch(symbol))

    def execute(self, packed):
        self.index += 1
        self.exchange.apply([Entry(self.index, 1, data=packed, appended_at=self.index, level=NEWEST_LEVEL)])

    def now(self, account):
        """The account's feed, as far back as it goes, and its positions where it ends."""
        for _ in self.feeds.catch_up():
            pass
        feed = self.feeds.detached(account)
        for _ in self.feeds.reach_back(feed, 0):
            pass
        return feed, AccountPositions(self.exchange.engine, self.exchange.bookings, feed)

    def position(self, account, instrument):
        found = self.exchange.engine.position(account, instrument)
        return found.bought - found.sold if found else 0


def told(node, account, sequence=0):
    """(index, instrument, position) of each trade behind a sequence."""
    feed, positions = node.now(account)
    for _ in positions.move(feed, sequence):
        pass
    assert not positions.are_outdated
    return [
        (span.index, report.instrument, position)
        for span in feed.since(sequence, ALL)
        for report in unpack_reports(b"".join(span.records)[max(sequence - span.previous, 0) * REPORT_BYTES :])
        for position in [positions.take(report)]
        if report.exec_type == ExecType.TRADE
    ]


def random_batch(chance):
    """Orders, or now and then a rule that lets orders wait, or that changes whether positions are booked."""
    if chance.random() < 0.85:
        return batch(*(random_command(chance) for _ in range(chance.randint(1, 20))))
    phase = chance.choice((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.PRE_OPEN))
    switched = [(Rule.POSITIONS, chance.choice((0, 1, 1)))] if chance.random() < 0.2 else []
    return rules_batch(*switched, (Rule.PHASE, phase), instrument=chance.randint(1, 2))


@pytest.mark.parametrize("seed", range(6))
def test_positions_are_those_that_the_exchange_had(seed):
    node, chance, had, found = Node(), random.Random(seed), {}, 0
    node.execute(rules_batch((Rule.POSITIONS, 1)))
    for _ in range(250):
        node.execute(random_batch(chance))
        had |= {(node.index, i, account): node.position(account, i) for account in ACCOUNTS for i in (1, 2)}
        if chance.random() < 0.1:
            account = chance.choice(ACCOUNTS)
            trades = told(node, account, chance.randint(0, node.exchange.engine.account_sequence(account)))
            last = {(index, instrument): position for index, instrument, position in trades}
            known = {key: position for key, position in last.items() if position is not None}
            assert known == {key: had[*key, account] for key in known}
            found += len(known)
    assert found > 50


def test_positions_are_told_since_the_instrument_books_them():
    node = Node()
    both = batch(new(1, BUY, 5, 100), new(1, SELL, 5, 100, account=2))
    for packed in (both, rules_batch((Rule.POSITIONS, 1)), both, both):
        node.execute(packed)
    assert [position for *_, position in told(node, 2)] == [None, -5, -10]
    node.execute(rules_batch((Rule.POSITIONS, 1)))
    assert [position for *_, position in told(node, 2)] == [None, -5, -10], "nothing has changed"
    node.execute(rules_batch((Rule.POSITIONS, 0)))
    assert [position for *_, position in told(node, 2)] == [None] * 3
    node.execute(both)
    node.execute(rules_batch((Rule.POSITIONS, 1)))
    node.execute(both)
    assert [position for *_, position in told(node, 2)] == [None] * 4 + [-15]


def test_trades_of_the_batch_that_begins_to_book_are_left_out():
    node = Node()
    node.execute(rules_batch((Rule.PHASE, Phase.PRE_OPEN)))
    node.execute(batch(new(1, BUY, 5, 100), new(1, SELL, 5, 100, account=2)))
    node.execute(rules_batch((Rule.POSITIONS, 1), (Rule.PHASE, Phase.CONTINUOUS)))
    node.execute(batch(new(2, BUY, 2, 100), new(2, SELL, 2, 100, account=2)))
    # Nobody can tell which of its trades came before the rule.
    assert [position for *_, position in told(node, 1)] == [None, 7]


def test_positions_at_a_forgotten_sequence_are_unknown():
    node = Node()
    node.execute(rules_batch((Rule.POSITIONS, 1)))
    node.execute(batch(new(1, BUY, 5, 100), new(1, SELL, 5, 100, account=2)))
    node.exchange.restore(node.exchange.snapshot())
    feed, positions = node.now(1)
    assert (positions.lots, positions.are_outdated) == ({1: 5}, False)
    for _ in positions.move(feed, 1):
        pass
    assert (positions.lots, positions.are_outdated) == ({}, True)


@pytest.mark.parametrize("fills_at_once", [1, 2400])
def test_positions_go_back_in_steps(fills_at_once):
    node = Node()
    node.execute(rules_batch((Rule.POSITIONS, 1)))
    for start in range(1, 2401, 800):
        node.execute(batch(*(new(name, SELL, 1, 100, account=2) for name in range(start, start + 800))))
    for _ in range(0, 2400, fills_at_once):
        node.execute(batch(new(1, BUY, fills_at_once, 100)))
    feed, positions = node.now(2)
    assert (feed.sequence, positions.lots) == (4800, {1: -2400})
    assert len(list(positions.move(feed, 0))) >= 3
    assert positions.lots == {1: 0}
