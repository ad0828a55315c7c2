"""Every read of a journal against a search through all batches, with any segments, gaps and retention."""

import random
from itertools import groupby, product

import pytest
from exchange_tools import instrument_batch
from histories import ACCOUNTS, PATH, SECOND, between, content, history, outside, reports_of, search, time_at, written
from msgspec.structs import replace

from matchengine.errors import InputError
from matchengine.exchange.codec import CommandRecord, CommandType, OrdType, TimeInForce, pack_batch
from matchengine.exchange.full_reports import Liquidity, unpack_full_report, unpack_full_reports
from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import ExecType, Reason, Side
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal import catalog, cursors, queries, segment, trade_queries
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.pages import Page, Paging, ReportQuery, TradeQuery
from matchengine.venue.journal.records import MARK
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal.trade_queries import TickCandle

SEEDS = [
    *range(4),
    1162207982,  # another instrument has a newer order with the query's client id
    2624920371,  # an order has had the query's client id only in a gap before the query's time
    2624920538,  # an account's only report in a gap is a rejection
]


@pytest.fixture(autouse=True)
def _small_parts(monkeypatch):
    monkeypatch.setattr(segment, "BLOCK_BYTES", 600)
    monkeypatch.setattr(catalog, "MEMBERS", 3)
    for module in ("pages", "trade_queries"):
        monkeypatch.setattr(f"matchengine.venue.journal.{module}.MAX_SCAN_BYTES", 600_000)


class Case:
    """A journal that has lived through a history, and what it should have."""

    def __init__(self, seed):
        self.chance = chance = random.Random(seed)
        self.batches = batches = history(seed % 6)
        self.journal = self._lived(seed % 4)
        self.until = chance.choice((batches[-1].index, batches[-20].index))
        gaps = [(gap.after, gap.until) for gap in self.journal.view.gaps]
        assert bool(gaps) == (seed % 4 > 0)
        self.whole = between(batches, 0, self.until)
        self.kept = outside(self.whole, gaps)
        self.all_reports, self.kept_reports = reports_of(self.whole), reports_of(self.kept)

    def _lived(self, kind):
        """0: whole.  1: in too little memory.  2: with snapshots of others.  3: with these, and too little disk."""
        chance, fs = self.chance, SimulatedFileSystem()
        options = {
            "memory_bytes": chance.choice((0, 60_000)),
            "table_bytes": chance.choice((6000, 30_000)),
            "retention": Retention(max_bytes=45_000) if kind == 3 else None,
        }
        journal = Journal(120_000) if kind == 1 else Journal.open(fs, PATH, **options)
        entries = [(index, [*some]) for index, some in groupby(self.batches, lambda batch: batch.index)]
        installs = chance.sample(range(5, len(entries) - 5), 2) if kind > 1 else ()
        for place, (index, some) in enumerate(entries):
            if any(0 <= end - place < 5 for end in installs):
                if place in installs:
                    journal.stand_at(index, some[-1].time)
                continue
            for batch in some:
                journal.append(batch)
            if chance.random() < 0.2:
                journal.seal()
                journal.write()
                journal.tidy(0)
                if kind != 1 and chance.random() < 0.2:
                    journal = Journal.open(fs, PATH, **options)
        return journal

    def time(self):
        return self.chance.choice((0, 0, self.chance.choice(self.batches).time + self.chance.randint(0, 1)))

    def sequence(self, account):
        return max((report.sequence for report in self.all_reports if report.account == account), default=0)

    def report_query(self, **fields):
        pick, some = self.chance.choice, self.chance.choice(self.all_reports)
        account = pick((some.account, some.account, some.account, None, 77))
        by_id = pick(({}, {}, {"order_id": some.order_id}, {"cl_ord_id": some.cl_ord_id if account else 0}))
        instruments = pick((None, None, [1], [2], [1, 2]))
        return ReportQuery(
            account=account,
            sequence=self.sequence(account),
            instruments=instruments,
            is_spot=instruments is not None,
            from_time=self.time(),
            to_time=self.time(),
            first_order_id=pick((0, 0, pick(self.all_reports).order_id)),
            **by_id | fields,
        )

    def check_pages(self, read, query, expected, unpack, **options):
        """``expected`` makes the rows of the kept batches, or of all."""
        limit = self.chance.choice((1, 3, 20, 1000))
        of_all, of_kept = expected(is_whole=True), expected(is_whole=False)
        rows, after, is_complete = [], b"", True
        while True:
            page = search(self.journal, read, query, Paging(limit, after), self.until, **options)
            assert len(page.rows) <= limit
            assert not page.more or page.next != after
            rows += map(unpack, page.rows)
            after, is_complete = page.next, is_complete and not page.complete_since
            assert not is_complete or rows == of_all[: len(rows)], query
            if not page.more:
                break
        assert rows == of_kept, query
        assert not is_complete or rows == of_all, query
        assert is_complete or self.journal.view.gaps
        assert not search(self.journal, read, query, Paging(limit, after), self.until, **options).rows
        page = search(self.journal, read, query, Paging(limit, newest=True), self.until, **options)
        assert [*map(unpack, page.rows)] == of_kept[-limit:], query
        assert page.complete_since or [*map(unpack, page.rows)] == of_all[-limit:], query
        return rows


def is_in_time(query, time):
    return (not query.from_time or query.from_time <= time) and not 0 < query.to_time <= time


def named(reports, query):
    """The reports of the query's account, instruments and orders."""
    found = [report for report in reports if report.sequence and query.account in (None, report.account)]
    found = [report for report in found if query.instruments is None or report.instrument in query.instruments]
    order_id = query.order_id
    if query.cl_ord_id:
        order_id = next((r.order_id for r in reversed(found) if r.cl_ord_id == query.cl_ord_id and r.order_id), -1)
    return [report for report in found if order_id in (0, report.order_id) and report.order_id >= query.first_order_id]


def trades_of(reports, query):
    """(instrument, trade id, price, quantity, index, time, taker's side), from the first report of each."""
    firsts = {report.trade_id: report for report in reversed(reports) if report.exec_type == ExecType.TRADE}
    return [
        (
            *(each.instrument, each.trade_id, each.last_px, each.last_qty, each.index, each.exchange_time),
            0 if each.liquidity == Liquidity.AUCTION else each.side,
        )
        for _, each in sorted(firsts.items())
        if each.instrument in query.instruments and each.trade_id >= query.first_trade_id
    ]


def compare_reports_and_orders(seed):
    """Returns how much the queries have found."""
    case, count = Case(seed), 0
    for _ in range(25):
        some = case.chance.choice(case.all_reports)
        query = case.report_query(executions=case.chance.random() < 0.3, first_trade_id=some.trade_id // 2)

        def reports(*, is_whole, query=query):
            return [
                report
                for report in named(case.all_reports if is_whole else case.kept_reports, query)
                if is_in_time(query, report.exchange_time) and report.trade_id >= query.first_trade_id
                if report.exec_type == ExecType.TRADE or not query.executions
            ]

        count += len(case.check_pages(queries.reports, query, reports, unpack_full_report))
        query = case.report_query()

        def orders(*, is_whole, query=query):
            found = named(case.all_reports if is_whole else case.kept_reports, query)
            entered = {report.order_id for report in found if report.exec_type == ExecType.NEW}
            return [
                report
                for order_id, report in sorted({report.order_id: report for report in found}.items())
                if order_id in entered or query.order_id or query.cl_ord_id
                if is_in_time(query, report.entry_time)
            ]

        def traded(*, is_whole, orders=orders):
            return [report for report in orders(is_whole=is_whole) if report.cum_qty]

        count += len(case.check_pages(queries.orders, query, orders, unpack_full_report))
        count += len(case.check_pages(queries.orders, replace(query, executions=True), traded, unpack_full_report))
    return count


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.ci
def test_reports_and_orders_are_those_of_a_search(seed):
    assert compare_reports_and_orders(seed) > 20


@pytest.mark.ci
def test_a_whole_answer_from_memory_is_the_answer_of_the_whole_journal():
    def from_memory(case, read, query, paging):
        return queries.from_memory(
            case.journal.view, query, lambda view: queries.finish(read(view, query, paging, case.until))
        )

    answered = []
    for case in map(Case, range(8)):
        for _ in range(30):
            query = replace(case.report_query(executions=case.chance.random() < 0.3), from_time=0)
            paging = Paging(case.chance.choice((1, 3, 1000)), newest=case.chance.random() < 0.7)
            for read in (queries.reports, queries.orders):
                page = from_memory(case, read, query, paging)
                assert page in (None, search(case.journal, read, query, paging, case.until)), query
                answered.append(bool(page and page.rows))
    assert 20 < sum(answered) < len(answered)


@pytest.mark.parametrize("seed", SEEDS)
def test_last_reports_and_parties_are_those_of_a_search(seed):
    case = Case(seed)

    def check(page, expected):
        rows = [unpack_full_report(row) for row in page.rows]
        assert rows == expected(case.kept_reports)
        # The order that had the name of a rejected one may have got another, and only what is lost links the two.
        is_duplicate = any(row.reason == Reason.DUPLICATE_CL_ORD_ID for row in rows)
        # A rejection has no sequence number and no effect, so a gap that has only rejections counts as harmless.
        whole = expected(case.all_reports)
        is_lost_rejection = any(row.exec_type == ExecType.REJECTED and row not in case.kept_reports for row in whole)
        assert page.complete_since or is_duplicate or is_lost_rejection or rows == whole

    for some in case.chance.sample(case.all_reports, 40):

        def last(reports, order_id=some.order_id):
            return [report for report in reports if report.sequence and report.order_id == order_id][-1:]

        def by_name(reports, some=some):
            seen = [each for each in reports if (each.account, each.cl_ord_id) == (some.account, some.cl_ord_id)]
            order = [each for each in seen if each.sequence and each.order_id][-1:]
            candidates = [each for each in seen if each.exec_type == ExecType.REJECTED]
            candidates += last(reports, order[0].order_id) if order else ()
            return [each for each in reports if any(each is other for other in candidates)][-1:]

        if some.order_id:
            check(
                case.journal.read(queries.last_report, ReportQuery(account=None, order_id=some.order_id), case.until),
                last,
            )
        if some.cl_ord_id:
            query = ReportQuery(account=some.account, cl_ord_id=some.cl_ord_id)
            check(case.journal.read(queries.last_report, query, case.until), by_name)
        if some.trade_id:
            page = case.journal.read(queries.parties, some.trade_id, case.until)
            check(page, lambda reports, some=some: [each for each in reports if each.trade_id == some.trade_id])


def compare_trades_and_candles(seed):
    """Returns how much the queries have found."""
    case, count = Case(seed), 0
    for _ in range(20):
        pick = case.chance.choice
        number, interval, origin = pick((1, 2)), pick((1, 5, 86_400)) * SECOND, pick((0, 2 * SECOND, -SECOND))
        query = TradeQuery(
            instruments=[number],
            sequence=sum(report.instrument == number for report in case.all_reports if report.sequence),
            from_time=case.time(),
            to_time=case.time(),
            first_trade_id=pick((0, pick(case.all_reports).trade_id)),
        )

        def trades(*, is_whole, query=query):
            found = trades_of(case.all_reports if is_whole else case.kept_reports, query)
            return [trade for trade in found if is_in_time(query, trade[5])]

        def candles(*, is_whole, query=query, interval=interval, origin=origin):
            found = trades_of(case.all_reports if is_whole else case.kept_reports, query)
            stretches = groupby(found, lambda trade: (trade[5] - origin) // interval * interval + origin)
            return [candle_of(time, [*some]) for time, some in stretches if is_in_time(query, time)]

        count += len(case.check_pages(trade_queries.trades, query, trades, lambda row: (row[0], *TRADE.unpack(row[1]))))
        case.check_pages(trade_queries.candles, query, candles, lambda row: row, interval=interval, origin=origin)
    return count


@pytest.mark.parametrize("seed", SEEDS)
def test_trades_and_candles_are_those_of_a_search(seed):
    assert compare_trades_and_candles(seed) > 10


def test_the_short_search_for_the_latest_trades_finds_the_same_page_or_none():
    count = 0
    for case in map(Case, range(4)):
        ids = sorted({report.trade_id for report in case.all_reports})
        for number, first, limit in product((1, 2), (0, *ids[-3:]), (1, 3, 1000)):
            asked = TradeQuery(instruments=[number], first_trade_id=first), Paging(limit, newest=True), case.until
            if page := trade_queries.latest_trades(case.journal.view, *asked):
                assert page.rows == search(case.journal, trade_queries.trades, *asked).rows
                count += 1
    assert count


def candle_of(time, trades):
    prices, buys = [trade[2] for trade in trades], [trade for trade in trades if trade[6] == Side.BUY]
    return TickCandle(
        *(
            trades[0][0],
            time,
            prices[0],
            max(prices),
            min(prices),
            prices[-1],
            len(trades),
            trades[0][1],
            trades[-1][1],
        ),
        *(sum(trade[3] for trade in trades), sum(trade[2] * trade[3] for trade in trades)),
        *(sum(trade[3] for trade in buys), sum(trade[2] * trade[3] for trade in buys)),
    )


@pytest.mark.parametrize("seed", SEEDS)
def test_cursors_go_on_from_any_position_and_show_each_gap(seed):
    case = Case(seed)
    journal, end = case.journal, case.batches[-1].index
    gaps = [(gap.after, gap.until) for gap in journal.view.gaps]
    kept = outside(case.batches, gaps)
    assert content(journal, end) == (kept, gaps)
    reports = reports_of(kept)
    for account in ACCOUNTS:
        at = first = case.chance.randrange(case.sequence(account))
        found = []
        while (step := journal.read(cursors.reports_after, account, at, 1500)).records:
            assert cursors.reports_after(journal.view, account, at, 1500, in_memory=True) in (None, step)
            some = [*unpack_full_reports(step.records)]
            assert [report.sequence for report in some] == [*range(step.previous + 1, step.sequence + 1)]
            found, at = found + some, step.sequence
        assert found == [report for report in reports if report.account == account and report.sequence > first]
    for number in (1, 2):
        expected = [
            (*mark[1:], b"".join(each for each in updates_of(batch) if each[4] == number))
            for batch in kept
            for mark in MARK.iter_unpack(batch.marks)
            if mark[0] == number
        ]
        at = first = case.chance.choice(expected)[0]
        found = []
        while steps := journal.read(cursors.steps_after, number, at, 1500):
            assert [step.previous for step in steps[1:]] == [step.sequence for step in steps[:-1]]
            found += [(step.previous, step.sequence, step.index, step.time, step.records) for step in steps]
            at = steps[-1].sequence
        assert found == [step for step in expected if step[1] > first]
    for index in range(0, end + 1, 3):
        later = [report for report in reports if report.index > index and report.sequence]
        expected = {report.account for report in later}, {report.instrument for report in later} - {0}
        is_known = index >= journal.view.tables[0].summary.after
        assert cursors.changed(journal.view, index) == (expected if is_known else None)


def updates_of(batch):
    return [chunk[at : at + MARK.size] for chunk in batch.updates for at in range(0, len(chunk), MARK.size)]


@pytest.mark.parametrize("reader", [queries.orders, queries.reports])
def test_the_orders_and_fills_in_a_quiet_market_need_only_the_segments_of_that_market(reader, monkeypatch):
    batches = history(0, odd_share=0)
    journal = written(SimulatedFileSystem(), batches, sorted({batch.index for batch in batches}))
    opened = set()
    blocks = segment.JournalSegment.blocks

    def counted(part, *arguments, **options):
        opened.add(part)
        return blocks(part, *arguments, **options)

    monkeypatch.setattr(segment.JournalSegment, "blocks", counted)
    query = ReportQuery(account=1, instruments=[2], executions=reader is queries.reports)
    pages = []
    for is_spot in (False, True):
        opened.clear()
        pages.append(search(journal, reader, replace(query, is_spot=is_spot), Paging(newest=True), batches[-1].index))
        in_market = [any(each.instrument == 2 for each in reports_of(part.batches())) for part in opened]
        assert all(in_market) == is_spot
    assert pages[0].rows
    assert pages[0] == pages[1]


def test_a_token_holds_on_a_node_with_other_segments():
    batches = history(0)
    end = batches[-1].index
    nodes = [written(SimulatedFileSystem(), batches, [*range(step, end, step), end]) for step in (7, 31)]
    rows, page = [], Page([], more=True)
    while page.more:
        nodes.reverse()
        page = search(nodes[0], queries.reports, ReportQuery(account=None), Paging(5, page.next), end)
        rows += map(unpack_full_report, page.rows)
    assert rows == [report for report in reports_of(batches) if report.sequence]
    with pytest.raises(InputError, match="after: 3 bytes are not the field next of a page"):
        search(nodes[0], queries.reports, ReportQuery(account=1), Paging(5, b"abc"), end)


def test_an_answer_is_whole_if_nothing_of_it_can_lie_in_what_is_dropped():
    batches = history(0)
    end, reports = batches[-1].index, [report for report in reports_of(batches) if report.sequence]
    journal = written(SimulatedFileSystem(), batches, [40, 80, end])
    journal.drop(40, time_at(batches, 40))
    since = time_at(batches, 40) + 1
    early, late = reports[0], next(each for each in reversed(reports) if each.exec_type == ExecType.NEW)

    def lacks(read, paging=Paging(), **fields):  # noqa: B008
        return search(journal, read, ReportQuery(**{"account": late.account} | fields), paging, end).complete_since

    assert lacks(queries.reports) == lacks(queries.reports, from_time=since - 1) == since
    assert lacks(queries.reports, account=early.account, order_id=early.order_id) == since
    assert lacks(queries.orders, cl_ord_id=999) == since
    second = search(journal, queries.reports, ReportQuery(account=late.account), Paging(2), end).next
    assert not lacks(queries.reports, Paging(after=second))
    assert not lacks(queries.reports, Paging(2, newest=True))
    assert not lacks(queries.reports, from_time=since)
    assert not lacks(queries.reports, order_id=late.order_id)
    assert not lacks(queries.orders, order_id=late.order_id)
    assert not lacks(queries.orders, order_id=2**64 - 1)
    assert not lacks(queries.orders, first_order_id=late.order_id)
    assert not lacks(queries.reports, account=77, sequence=0)
    assert lacks(queries.reports, account=77, sequence=1) == since


@pytest.mark.parametrize("kept_as", ["table", "segment", "merged segment"])
def test_queries_say_that_they_lack_what_happened_at_machine_level_0(kept_as):
    def trade(name):
        how = (OrdType.LIMIT, TimeInForce.GTC, 0)
        orders = [CommandRecord(CommandType.NEW, side, *how, 1, side, 0, name, 0, 100, 1) for side in Side]
        return pack_batch(b"".join(order.pack() for order in orders))

    exchange = RecordedExchange()
    journal = exchange.keeper.journal = Journal.open(SimulatedFileSystem(), PATH)
    for index, (level, data) in enumerate([(0, instrument_batch(b"S")), (0, trade(1)), (7, trade(2))], 1):
        exchange.apply([Entry(index, 1, data=data, appended_at=index * SECOND, level=level)])
        if kept_as == "merged segment" or (kept_as, index) == ("segment", 3):
            journal.seal()
            journal.write()
    if kept_as == "merged segment":
        segment.JournalSegment.merge(journal._disk, journal.view.segments)
        journal = Journal.open(journal._disk.fs, PATH)
        assert len(journal.view.segments) == 1

    def ask(read, query, **options):
        page = search(journal, read, query, Paging(), 3, **options)
        return len(page.rows), page.complete_since

    since = 2 * SECOND + 1
    assert ask(queries.reports, ReportQuery(account=1, sequence=2, executions=True)) == (1, since)
    assert ask(queries.orders, ReportQuery(account=None)) == (2, since)
    assert ask(queries.orders, ReportQuery(account=1, sequence=2, cl_ord_id=1)) == (0, since)
    assert ask(trade_queries.trades, TradeQuery(instruments=[1], sequence=4)) == (1, since)
    assert ask(trade_queries.candles, TradeQuery(instruments=[1], sequence=4), interval=60 * SECOND) == (1, since)
    assert journal.read(queries.parties, 1, 3).complete_since == since
    assert ask(queries.reports, ReportQuery(account=1, cl_ord_id=2)) == (2, 0)
    assert ask(queries.reports, ReportQuery(account=1, from_time=since)) == (2, 0)
    assert ask(trade_queries.trades, TradeQuery(instruments=[1], first_trade_id=2)) == (1, 0)
    assert content(journal, 3)[1] == []


@pytest.mark.nightly
@pytest.mark.parametrize(
    "check",
    [
        compare_reports_and_orders,
        test_last_reports_and_parties_are_those_of_a_search,
        compare_trades_and_candles,
        test_cursors_go_on_from_any_position_and_show_each_gap,
    ],
)
def test_with_fresh_seeds(search, check):
    for seed in search(seconds=15, at_least=10):
        check(seed)
