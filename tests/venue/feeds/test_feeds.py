"""Feeds: equal on every node, without a gap or a repetition, and what they tell leads to the book."""

import gc
import random
from collections import Counter

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, new, terms
from random_batches import random_command

from matchengine.exchange.codec import unpack_answer
from matchengine.exchange.full_reports import unpack_full_report, unpack_full_reports
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.types import ExecType, Side, TimeInForce, UpdateAction
from matchengine.replication.raft.types import Entry
from matchengine.util.answers import whole
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds.executions import read_executions
from matchengine.venue.feeds.feeds import FeedGap, next_reports, next_steps

ALL = 2**62


def test_an_executed_batch_is_not_left_to_the_collector():
    """A node seldom runs it, and would keep hundreds of megabytes of reports meanwhile."""
    node = Node()
    gc.collect()
    gc.disable()
    try:
        node.execute(batch(new(1, BUY, 1, 100)))
        left = [each for each in gc.get_objects() if type(each).__name__ == "_RecordedExecution"]
    finally:
        gc.enable()
    assert left == []


class Node:
    """An exchange with instruments 1 and 2."""

    def __init__(self, **settings):
        self.exchange = RecordedExchange(**settings)
        self.engine = self.exchange.engine
        self.index = 0
        for symbol in (b"A", b"B"):
            self.execute(instrument_batch(symbol))

    def execute(self, packed):
        self.index += 1
        return self.exchange.apply([Entry(self.index, 1, data=packed, appended_at=self.index, level=NEWEST_LEVEL)])[0]

    def steps(self, instrument, sequence=0):
        last = self.engine.book_sequence(instrument)
        return self.exchange.journal.read(next_steps, instrument, sequence, last, ALL) if last > sequence else []

    def reports(self, account, sequence=0):
        found = self.exchange.journal.read(next_reports, account, sequence, self.engine.account_sequence(account), ALL)
        return found if isinstance(found, FeedGap) else [*unpack_full_reports(found.records)]

    def pages(self, account, after, limit, *, only_fills):
        last = self.engine.account_sequence(account)
        while after < last:
            page = self.exchange.journal.read(read_executions, account, after, last, limit, only_fills=only_fills)
            yield page
            after = page.sequence


def batches(seed, count):
    chance = random.Random(seed)
    return [batch(*(random_command(chance) for _ in range(chance.randint(0, 12)))) for _ in range(count)]


def book_of(updates, orders):
    """Apply updates to ``orders``, which are (side, price, open quantity) by id in the order of their arrival."""
    for action, side, _, _, order_id, price, quantity, _ in BOOK_UPDATE.iter_unpack(updates):
        if not order_id:  # a trade that names no displayed order
            continue
        if action == UpdateAction.ADDED:
            assert order_id not in orders
            orders[order_id] = (side, price, quantity)
            continue
        before = orders.pop(order_id) if action == UpdateAction.DELETED else orders[order_id]
        assert before[:2] == (side, price)
        if action == UpdateAction.DELETED:
            assert before[2] == quantity
        elif before[2] == quantity:
            del orders[order_id]
        else:
            assert 0 < quantity < before[2]
            orders[order_id] = (side, price, before[2] - quantity)


def depth_of(orders):
    """As the engine's ``depth``."""
    sides = []
    for side in Side:
        quantities, counts = Counter(), Counter()
        for its, price, quantity in orders.values():
            if its == side:
                quantities[price] += quantity
                counts[price] += 1
        sides.append([(p, quantities[p], counts[p]) for p in sorted(quantities, reverse=side == Side.BUY)])
    return tuple(sides)


# --- pages of past reports -----------------------------------------------------------------


@pytest.mark.ci
def test_the_last_step_of_a_large_command_records_it():
    node = Node()
    for start in range(1, 6001, 1000):
        node.execute(batch(*(new(name, SELL, 1, 100, account=2) for name in range(start, start + 1000))))
    execution = node.exchange.begin(Entry(node.index + 1, 1, data=batch(new(1, BUY, 6000, 100)), level=NEWEST_LEVEL))
    while execution.step() is None:
        assert node.exchange.index == node.index
    assert len(node.reports(1)) == 6001


@pytest.mark.parametrize("seed", range(3))
def test_the_updates_of_a_feed_lead_to_the_book(seed):
    node, orders = Node(), {1: {}, 2: {}}
    for packed in batches(seed, 120):
        before = {number: node.engine.book_sequence(number) for number in orders}
        node.execute(packed)
        for number, sequence in before.items():
            for step in node.steps(number, sequence):
                book_of(step.records, orders[number])
                assert (step.previous, step.sequence) == (sequence, node.engine.book_sequence(number))
            assert depth_of(orders[number]) == node.engine.depth(number, ALL)


def test_an_account_sees_every_report_of_its_orders_but_no_rejection():
    node = Node()
    answered = []
    for packed in batches(7, 150):
        answer = node.execute(packed)
        if notices := node.engine.take_notices():  # of the orders that have ended between two commands
            answered += unpack_answer(whole(notices))
        answered += unpack_answer(answer)
    for account in (1, 2):
        rejections = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
        expected = [each.pack() for each in answered if each.account == account and each.exec_type not in rejections]
        told = node.reports(account)
        assert [each.pack()[: len(expected[0])] for each in told] == expected
        assert [each.sequence for each in told] == [*range(1, node.engine.account_sequence(account) + 1)]


def test_the_highest_account_has_a_feed():
    node = Node()
    node.execute(batch(new(1, BUY, 5, 100, account=2**32 - 1), new(1, BUY, 5, 100, account=2**31 - 1)))
    assert [report.account for report in node.reports(2**32 - 1)] == [2**32 - 1]


def test_the_owner_learns_of_an_order_that_ends_by_time():
    node, orders = Node(), {}
    node.execute(batch(terms(end=5), new(1, SELL, 3, 100, tif=TimeInForce.GTD)))
    node.execute(batch(new(2, SELL, 4, 100, account=2)))
    node.execute(batch())
    assert [(report.index, report.exec_type) for report in node.reports(1, 1)] == [(5, ExecType.EXPIRED)]
    for step in node.steps(1):
        book_of(step.records, orders)
    assert depth_of(orders) == node.engine.depth(1, ALL) == ([], [(100, 4, 1)])


def test_a_gap_ends_where_the_journal_begins():
    node = Node(history_bytes=100_000)
    for name in range(1, 301):
        node.execute(batch(new(name, SELL, 1, 100)))
    gap = node.reports(1)
    assert 0 < gap.sequence < 300
    assert node.steps(1) == gap
    first, *_ = kept = node.reports(1, gap.sequence)
    assert (len(kept), first.exchange_time) == (300 - gap.sequence, gap.complete_since)
    (page,) = node.pages(1, 0, 300, only_fills=False)
    assert (page.gap, [*map(unpack_full_report, page.reports)]) == (gap, kept)


@pytest.mark.parametrize("only_fills", [True, False])
@pytest.mark.parametrize("limit", [7, 10_000])
def test_pages_have_every_report_once(limit, only_fills):
    node = Node()
    for packed in batches(19, 150):
        node.execute(packed)
    wanted = [each for each in node.reports(2) if each.exec_type == ExecType.TRADE or not only_fills]
    assert len(wanted) > 40
    for after in (0, 30):
        pages = [*node.pages(2, after, limit, only_fills=only_fills)]
        assert all(len(page.reports) <= limit for page in pages)
        told = [unpack_full_report(report) for page in pages for report in page.reports]
        assert told == [each for each in wanted if each.sequence > after]
