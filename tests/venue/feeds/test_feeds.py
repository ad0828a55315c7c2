"""Feeds: equal on every node, without a gap or a repetition, and what they tell leads to the book."""

from __future__ import annotations

import gc
import random
import weakref
from collections import Counter, deque

import pytest
from exchange_tools import BUY, SELL, batch, cancel, instrument_batch, new, terms
from random_batches import random_command

from matchengine.exchange.kernel.record_splitter import RecordSplitter
from matchengine.exchange.layout import BOOK_UPDATE, REPORT
from matchengine.exchange.types import ExecType, Side, TimeInForce, UpdateAction
from matchengine.replication.raft.types import Entry
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds import feeds as feeds_module
from matchengine.venue.feeds.executions import read_page
from matchengine.venue.feeds.feeds import AccountFeeds, BookFeeds

ALL = 2**62


def test_the_last_step_of_a_large_command_records_it():
    node = Node()
    for start in range(1, 6001, 1000):
        node.execute(batch(*(new(name, SELL, 1, 100, account=2) for name in range(start, start + 1000))))
    packed = batch(new(1, BUY, 6000, 100), cancel(1))
    execution = node.exchange.begin(Entry(node.index + 1, 1, data=packed, level=1))
    while (chunks := execution.step()) is None:
        # Subscribers see the batch when all of it is there.
        assert not node.exchange.history.is_current
    assert node.exchange.history[node.exchange.history.end - 1].answer == chunks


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


def test_feeds_are_not_left_to_the_collector():
    """It does not look into spans, so it could not free what leads from them back to the feeds."""
    node = Node()
    for feeds in (node.books, node.accounts):
        feeds.follow(1)
    node.execute(batch(new(1, BUY, 1, 100)))
    node.catch_up()
    gc.collect()
    gc.disable()
    try:
        left = [weakref.ref(feeds) for feeds in (node.books, node.accounts)]
        del node.books, node.accounts, feeds
        assert [feeds() for feeds in left] == [None, None]
    finally:
        gc.enable()


class Node:
    """An exchange at level 1 with instruments 1 and 2, and its feeds."""

    def __init__(self, **settings):
        self.exchange = RecordedExchange(**settings)
        self.index = 0
        self.books = BookFeeds(self.exchange.engine, self.exchange.history)
        self.accounts = AccountFeeds(self.exchange.engine, self.exchange.history)
        for symbol in (b"A", b"B"):
            self.execute(instrument_batch(symbol))

    def execute(self, packed):
        self.index += 1
        self.exchange.apply([Entry(self.index, 1, data=packed, appended_at=self.index, level=1)])

    def catch_up(self):
        for feeds in (self.books, self.accounts):
            for _ in feeds.catch_up():
                pass
            assert feeds.is_caught_up


def batches(seed, count):
    chance = random.Random(seed)
    return [batch(*(random_command(chance) for _ in range(chance.randint(0, 12)))) for _ in range(count)]


def spans(feed, sequence=0):
    """(previous, sequence, index, time, records) of each span."""
    found = feed.since(sequence, ALL)
    return [(s.previous, s.sequence, s.index, s.time, b"".join(s.records)) for s in found]


def book_of(updates, orders):
    """Apply updates to ``orders``, which are (side, price, open quantity) by id in the order of their arrival."""
    for action, side, _, _, order_id, price, quantity, _ in BOOK_UPDATE.iter_unpack(updates):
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


@pytest.mark.parametrize("seed", range(5))
def test_the_updates_of_a_feed_lead_to_the_book(seed):
    node, orders = Node(), {1: {}, 2: {}}
    feeds = {number: node.books.follow(number) for number in orders}
    for packed in batches(seed, 120):
        before = {number: feed.sequence for number, feed in feeds.items()}
        node.execute(packed)
        node.catch_up()
        for number, feed in feeds.items():
            for *_, records in spans(feed, before[number]):
                book_of(records, orders[number])
            assert depth_of(orders[number]) == node.exchange.engine.depth(number, ALL)
            assert feed.sequence == node.exchange.engine.book_sequence(number)


def test_an_account_sees_every_report_of_its_orders_but_no_rejection():
    node = Node()
    feeds = {account: node.accounts.follow(account) for account in (1, 2)}
    expected = {1: [], 2: []}
    for packed in batches(7, 150):
        node.execute(packed)
        applied = node.exchange.history[node.exchange.history.end - 1]
        for chunk in (*applied.notices, *applied.answer):
            for report in REPORT.iter_unpack(chunk[16:]):
                if report[0] not in (ExecType.REJECTED, ExecType.CANCEL_REJECTED) and report[6] in expected:
                    expected[report[6]].append(report)
    node.catch_up()
    for account, feed in feeds.items():
        told = b"".join(records for *_, records in spans(feed))
        assert list(REPORT.iter_unpack(told)) == expected[account]
        assert feed.sequence == len(expected[account]) == node.exchange.engine.account_sequence(account) > 100


def test_the_highest_account_has_a_feed():
    node = Node()
    feed = node.accounts.follow(2**32 - 1)
    node.execute(batch(new(1, BUY, 5, 100, account=2**32 - 1), new(1, BUY, 5, 100, account=2**31 - 1)))
    node.catch_up()
    (told,) = spans(feed)
    assert [report[6] for report in REPORT.iter_unpack(told[-1])] == [2**32 - 1]


def test_nodes_that_read_at_other_times_have_the_same_spans():
    often, seldom = Node(), Node()
    everything = [feeds.follow(1) for feeds in (often.books, often.accounts)]
    for number, packed in enumerate(batches(11, 200)):
        for node in (often, seldom):
            node.execute(packed)
        often.catch_up()
        if number == 120:
            seldom.catch_up()
            late = [feeds.follow(1) for feeds in (seldom.books, seldom.accounts)]
            where = [feed.sequence for feed in late]
    seldom.catch_up()
    for first, second, sequence in zip(everything, late, where, strict=True):
        assert spans(second, sequence) == spans(first, sequence) != []


def test_a_feed_goes_back_as_far_as_the_history():
    node = Node()
    feeds = [node.books.follow(1), node.accounts.follow(2)]
    for packed in batches(13, 200):
        node.execute(packed)
    node.catch_up()
    whole = [spans(feed) for feed in feeds]
    node.books.leave(feeds[0])
    node.accounts.leave(feeds[1])
    for kind, number, expected in ((node.books, 1, whole[0]), (node.accounts, 2, whole[1])):
        feed = kind.follow(number)
        assert feed.since(0, ALL) is None
        middle = expected[len(expected) // 2][0]
        for sequence in (middle, 0, 0):
            for _ in kind.reach_back(feed, sequence):
                pass
            assert spans(feed, sequence) == [span for span in expected if span[1] > sequence]


def test_after_a_restore_the_gap_is_told():
    node, other = Node(), Node()
    for packed in batches(17, 30):
        other.execute(packed)
    feed = node.books.follow(1)
    node.exchange.restore(other.exchange.snapshot())
    node.catch_up()
    assert feed.since(0, ALL) is None
    assert feed.sequence == other.exchange.engine.book_sequence(1) > 0
    node.execute(batch(new(99, BUY, 1, 50, account=9)))
    node.catch_up()
    assert len(spans(feed, feed.sequence - 1)) == 1


def test_a_feed_and_a_history_keep_a_bounded_number_of_batches():
    node = Node(history_batches=3)
    node.catch_up()
    feed = node.books.follow(1)
    for name in range(1, 11):
        node.execute(batch(new(name, SELL, 1, 100)))
        node.catch_up()
    assert node.exchange.history.end - node.exchange.history.begin == 3
    assert len(spans(feed, 7)) == 3
    assert feed.since(6, ALL) is None


def test_what_a_feed_and_a_history_keep_is_bounded():
    node = Node(history_bytes=20_000)
    node.books = BookFeeds(node.exchange.engine, node.exchange.history, most_bytes=5_000)
    feed = node.books.follow(1)
    for name in range(1, 400):
        node.execute(batch(new(name, SELL, 1, 100)))
        node.catch_up()
    assert len(feed._spans) < 25
    assert feed.since(0, ALL) is None
    assert len(spans(feed, feed.start)) == len(feed._spans)
    assert len(feed.since(feed.start, 500)) == 2
    node.books._most_bytes = 10**6
    for _ in node.books.reach_back(feed, 0):
        pass
    assert 25 < len(feed._spans) < 50, "as far as the history goes"


def test_a_busy_feed_has_the_room_that_others_do_not_use():
    node = Node()
    node.books = BookFeeds(node.exchange.engine, node.exchange.history, most_bytes=10_000)
    first, second = node.books.follow(1), node.books.follow(2)

    def fill(*instruments):
        for name in range(node.index, node.index + 50):
            node.execute(batch(*(new(2 * name + each, SELL, 1, 100, instrument=each) for each in instruments)))
            node.catch_up()

    fill(1)
    assert 9_000 < first.size <= 10_000
    fill(1, 2)
    assert min(first.size, second.size) > 4_500
    assert first.size + second.size <= 10_000
    node.books.leave(first)
    node.books.follow(1)
    fill(2)
    assert 9_000 < second.size <= 10_000


@pytest.fixture
def picked(monkeypatch):
    """The numbers of the feeds for which records were picked, each time for a whole chunk."""
    calls = []

    class Splitter:
        def __init__(self, numbers):
            self._numbers = numbers
            self._splitter = RecordSplitter(numbers)
            self.counts = self._splitter.counts

        def reports(self, chunk, start):
            calls.append(self._numbers)
            return self._splitter.reports(chunk, start)

    monkeypatch.setattr(feeds_module, "RecordSplitter", Splitter)
    return calls


def test_the_reports_of_a_busy_account_are_picked_when_they_are_read(picked):
    node = Node()
    feed = node.accounts.follow(1)
    orders = [new(name, SELL, 1, 100) for name in range(1, 100)]
    rejected = orders[:5]  # for their names are taken
    node.execute(batch(*orders[:50], *rejected, new(1, SELL, 1, 100, account=2), *orders[50:]))
    node.catch_up()
    assert picked == []
    (told,) = spans(feed)
    assert picked == [[1]]
    assert [report[8] for report in REPORT.iter_unpack(told[-1])] == list(range(1, 100))


def test_a_feed_keeps_no_batch_of_which_it_has_little(picked):
    node = Node()
    feed = node.accounts.follow(1)
    node.execute(batch(new(1, SELL, 1, 100), *(new(name, SELL, 1, 100, account=2) for name in range(1, 100))))
    node.catch_up()
    assert picked == [[1]]
    assert feed.size < 500
    assert len(spans(feed)) == 1 == len(picked)


def test_a_reader_that_fell_behind_the_history_is_told_of_the_gap():
    node = Node()
    node.exchange.history.most_bytes = 5_000
    feed = node.books.follow(1)
    for name in range(1, 100):
        node.execute(batch(new(name, SELL, 1, 100)))
    node.catch_up()
    assert feed.since(0, ALL) is None
    assert feed.sequence == 99


def test_nothing_is_read_while_a_batch_is_half_executed():
    node = Node()
    node.execute(batch(*(new(name, SELL, 1, 100) for name in range(1, 1000))))
    node.catch_up()
    execution = node.exchange.begin(Entry(9, 1, data=batch(new(2000, BUY, 999, 100)), appended_at=1, level=1))
    assert not node.books.is_caught_up
    while execution.step() is None:
        assert list(node.books.catch_up()) == []
        assert not node.books.is_caught_up
    node.catch_up()


def test_the_owner_learns_of_an_order_that_ends_by_time():
    node = Node()
    feeds = node.books.follow(1), node.accounts.follow(1)
    node.execute(batch(terms(end=5), new(1, SELL, 3, 100, tif=TimeInForce.GTD)))
    node.execute(batch(new(2, SELL, 4, 100, account=2)))
    node.execute(batch())
    node.catch_up()
    (_, _, index, _, records), orders = spans(feeds[1])[-1], {}
    assert (index, REPORT.unpack(records)[0]) == (5, ExecType.EXPIRED)
    for *_, updates in spans(feeds[0]):
        book_of(updates, orders)
    assert depth_of(orders) == node.exchange.engine.depth(1, ALL) == ([], [(100, 4, 1)])
    assert [feed.sequence for feed in feeds] == [3, 2]


def test_feeds_that_begin_or_end_together_cost_no_more_than_one_split(monkeypatch):
    """A gateway follows thousands of accounts, and may disconnect."""
    sizes = []

    def splitter(numbers):
        sizes.append(len(numbers))
        return RecordSplitter(numbers)

    monkeypatch.setattr(feeds_module, "RecordSplitter", splitter)
    node = Node()
    feeds = []
    for account in range(1, 101):
        node.catch_up()
        feeds.append(node.accounts.follow(account))
        finished(node.accounts.reach_back(feeds[-1], 0))
    assert set(sizes) == {1}, "only what each feed needs for itself"
    sizes.clear()
    for _ in range(2):
        node.execute(batch(new(1, SELL, 1, 100, account=100)))
        node.catch_up()
    assert sizes == [100]
    for feed in feeds[:99]:
        node.accounts.leave(feed)
    assert sizes == [100]
    node.execute(batch(new(2, SELL, 1, 100, account=100)))
    node.catch_up()
    assert sizes == [100, 1]
    assert feeds[99].sequence == 2


def test_subscribers_near_either_end_do_not_look_through_the_whole_feed():
    node = Node()
    feed = node.books.follow(1)
    for name in range(1, 101):
        node.execute(batch(new(name, SELL, 1, 100)))
    node.catch_up()
    read = []

    class Spans(deque):
        def __iter__(self):
            return (read.append(span) or span for span in super().__iter__())

        def __reversed__(self):
            return (read.append(span) or span for span in super().__reversed__())

    feed._spans = Spans(feed._spans)
    for sequence in range(100):
        read.clear()
        (span,) = feed.since(sequence, 1)
        assert (span.previous, span.sequence) == (sequence, sequence + 1)
        assert len(read) <= 2 + min(sequence, 3 * (100 - sequence))
        assert [each.previous for each in feed.since(sequence, ALL)] == [*range(sequence, 100)]


def test_a_batch_that_many_accounts_hear_of_is_read_in_steps(monkeypatch):
    monkeypatch.setattr(feeds_module, "_SPANS", 10)
    node = Node()
    feeds = [node.accounts.follow(account) for account in range(1, 101)]
    node.execute(batch(*(new(1, SELL, 1, 100, account=account) for account in range(1, 101))))
    reading = node.accounts.catch_up()
    next(reading)
    assert sum(feed.sequence for feed in feeds) == 10
    reading.close()  # whoever has asked for it gives up
    assert not node.accounts.is_caught_up
    assert len(list(node.accounts.catch_up())) == 10
    assert [feed.sequence for feed in feeds] == [1] * 100, "none has heard of it twice"
    assert node.accounts.is_caught_up


# --- pages of past reports -----------------------------------------------------------------


def finished(work):
    """What a generator returns."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            return end.value


def pages(node, account, first, most, *, only_trades):
    """All pages from ``first`` on, each read anew, as requests do."""
    while True:
        feed = node.accounts.detached(account)
        finished(node.accounts.reach_back(feed, first - 1))
        page = finished(read_page(feed, first, most, only_trades=only_trades))
        yield page
        first = page.next
        if first > feed.sequence:
            return


@pytest.mark.parametrize("only_trades", [True, False])
@pytest.mark.parametrize("most", [1, 7, 10_000])
def test_pages_have_every_report_once(most, only_trades):
    node = Node()
    followed = node.accounts.follow(2)
    for packed in batches(19, 150):
        node.execute(packed)
    node.catch_up()
    reports = [
        (span.sequence, span.index, report)
        for span in followed.since(0, 2**62)
        for report in REPORT.iter_unpack(b"".join(span.records))
    ]
    wanted = [
        (number, index, report)
        for number, (_, index, report) in enumerate(reports, 1)
        if report[0] == ExecType.TRADE or not only_trades
    ]
    assert len(wanted) > 40
    for first in (1, 30):
        found = [*pages(node, 2, first, most, only_trades=only_trades)]
        assert all(len(page.executions) <= most for page in found)
        told = [(e.sequence, e.log_index, REPORT.unpack(e.report)) for page in found for e in page.executions]
        assert told == [each for each in wanted if each[0] >= first]


def test_a_page_may_end_within_a_batch_of_many_trades():
    node = Node()
    node.execute(batch(*(new(name, SELL, 1, 100) for name in range(1, 1001))))
    for account in range(2, 8):
        node.execute(batch(new(1, BUY, 100, 100, account=account)))
    node.catch_up()
    found = [*pages(node, 1, 1, 250, only_trades=True)]
    assert [len(page.executions) for page in found] == [250, 250, 100]
    assert [page.next for page in found] == [1251, 1501, 1601]


def test_reports_from_before_a_restore_are_missing():
    node, other = Node(), Node()
    other.execute(batch(new(1, SELL, 5, 100), new(2, BUY, 5, 100, account=2)))
    node.exchange.restore(other.exchange.snapshot())
    node.catch_up()
    feed = node.accounts.detached(1)
    finished(node.accounts.reach_back(feed, 0))
    assert (feed.start, finished(read_page(feed, 1, 9, only_trades=False))) == (2, ([], 3))
