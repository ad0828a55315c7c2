"""Which node's answer to a query counts, and what a gap makes of it."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine import GapError
from matchengine.sync import ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import CandlePage, JournalStatus, ReportPage
from matchengine.venue.client import reader as asynchronous
from matchengine.venue.client.journal_queries import no_longer_kept

DAY_NS = 86_400 * 10**9


def page(*sequences, **fields):
    return ReportPage(reports=[pb.Report(sequence=each) for each in sequences], **fields)


def sequences(found):
    return [report.sequence for report in found.reports]


def test_the_node_that_has_all_answers_whichever_is_asked_first():
    nodes = (Node({b"": page(3, complete_since=T)}), Node({b"": page(1, 2, 3)}))
    with serving(*nodes) as addresses, ExchangeReader(addresses) as reader:
        assert [sequences(reader.past_reports(since=5)) for _ in nodes] == [[1, 2, 3]] * 2


async def test_a_reader_of_an_account_may_name_the_node_that_is_asked_first():
    async def ask(addresses):
        async with asynchronous.ExchangeReader(addresses) as reader:
            readers = [reader.for_account(7, first=address) for address in (*addresses[::-1], "elsewhere:1")]
            return [sequences(await each.past_reports()) for each in readers]

    with serving(Node({b"": page(1)}), Node({b"": page(2)}), Node({b"": page(3)})) as addresses:
        assert await ask(addresses) == [[3], [2], [1], [2]]


def test_a_query_without_a_beginning_has_what_is_kept_by_the_node_that_keeps_most():
    nodes = (Node({b"": page(3, complete_since=T + 1)}), Node({b"": page(2, 3, complete_since=T)}))
    with serving(*nodes) as addresses, ExchangeReader(addresses) as reader:
        for _ in nodes:
            found = reader.past_orders(until=2 * T, symbol="ACME")
            assert (sequences(found), found.complete_since) == ([2, 3], T)


@pytest.mark.parametrize(
    "query",
    [{"since": 0}, {"order_id": 4}, {"cl_ord_id": "a"}, {"first_order_id": 1}, {"first_trade_id": 1}, {"after": b"x"}],
)
def test_a_query_with_a_beginning_or_an_id_is_whole_or_an_error(query):
    node = Node(dict.fromkeys((b"", b"x"), page(3, complete_since=T)))
    with serving(node) as addresses, ExchangeReader(addresses, account=7) as reader, pytest.raises(GapError) as error:
        reader.past_reports(**query)
    assert str(error.value).endswith("of account 7: no longer kept, complete since 2026-12-22T14:03:00Z")
    assert error.value.complete_since == T


def test_an_answer_that_is_empty_because_of_a_gap_is_an_error_also_behind_pages_without_rows():
    node = Node({b"": page(next=b"a", more=True, complete_since=T), b"a": page()})
    with serving(node) as addresses, ExchangeReader(addresses) as reader, pytest.raises(GapError):
        reader.past_reports()


@pytest.mark.parametrize("last", [[3], []])
async def test_pages_continue_after_a_gap_unless_the_query_names_a_beginning(last):
    pages = {b"": page(0, next=b"a", more=True), b"a": page(1, next=b"b", more=True)}
    with serving(Node(pages | {b"b": page(*last, complete_since=T, has_loss=True)})) as addresses:
        async with asynchronous.ExchangeReader(addresses) as reader:
            found = [(sequences(each), each.complete_since) async for each in reader.pages(reader.past_reports)]
            assert found == [([0], 0), ([1], 0), (last, T)]
            for query in ({"since": 1}, {"after": b"a"}):
                with pytest.raises(GapError, match="the journal has lost entries"):
                    _ = [each async for each in reader.pages(reader.past_reports, **query)]


def test_the_pages_of_a_blocking_reader_continue_after_a_gap_too():
    node = Node({b"": page(1, next=b"a", more=True), b"a": page(3, complete_since=T)})
    with serving(node) as addresses, ExchangeReader(addresses) as reader:
        assert [*map(sequences, reader.pages(reader.past_reports))] == [[1], [3]]


def test_all_pages_come_and_none_before_the_last_is_empty():
    node = Node({b"": page(1, next=b"a", more=True), b"a": page(next=b"b", more=True), b"b": page(2, next=b"c")})
    with serving(node) as addresses, ExchangeReader(addresses) as reader:
        assert [*map(sequences, reader.pages(reader.past_reports, symbol="ACME"))] == [[1], [2]]
    assert {query.symbol for query in node.asked} == {"ACME"}


def test_the_status_is_that_of_each_node():
    nodes = (Node(status=JournalStatus(index=4)), Node(status=JournalStatus(index=5)))
    with serving(*nodes) as addresses, ExchangeReader(addresses) as reader:
        assert {at: each.index for at, each in reader.journal_status().items()} == {addresses[0]: 4, addresses[1]: 5}


def test_times_keep_their_zone_and_their_microseconds():
    since = datetime(2026, 12, 22, 15, 3, 0, 1, timezone(timedelta(hours=1)))
    with serving(node := Node({b"": page()})) as addresses, ExchangeReader(addresses) as reader:
        reader.past_reports(since=since, until=datetime.max.replace(tzinfo=UTC), cl_ord_id=17)
        reader.past_reports(until=0)
    assert [(each.from_time, each.to_time, each.client_id) for each in node.asked] == [
        (T + 1000, 2**63 - 1, "17"),
        (0, 1, ""),
    ]


@pytest.mark.parametrize(
    ("interval", "origin", "wanted"),
    [
        ("5m", None, (300 * 10**9, 0)),
        (timedelta(weeks=1), None, (7 * DAY_NS, 4 * DAY_NS)),
        ("1d", -DAY_NS // 24, (DAY_NS, DAY_NS * 23 // 24)),
    ],
)
def test_candles_begin_at_the_origin_and_weeks_on_mondays(interval, origin, wanted):
    with serving(node := Node({b"": CandlePage()})) as addresses, ExchangeReader(addresses) as reader:
        reader.candles("ACME", interval, origin=origin)
    assert (node.asked[0].interval, node.asked[0].origin) == wanted


@pytest.mark.parametrize(
    ("arguments", "error", "words"),
    [
        ({"since": datetime(2026, 12, 22)}, ValueError, "since: 2026-12-22 00:00:00 has no time zone"),  # noqa: DTZ001
        ({"since": 1.5}, TypeError, "since: 1.5 is float"),
        ({"since": 9, "until": 8}, ValueError, "until: 8 is before since"),
        ({"limit": 10_001}, ValueError, "limit: 10001 is not from 0 to 10000"),
        ({"interval": "1M"}, ValueError, "interval: '1M' is not a number with one of"),
        ({"interval": 60}, ValueError, "interval: 60 ns are not a whole number of seconds"),
    ],
)
def test_wrong_arguments_are_refused_before_a_node_is_asked(arguments, error, words):
    with serving(node := Node()) as addresses, ExchangeReader(addresses) as reader, pytest.raises(error, match=words):
        reader.candles("ACME", **{"interval": "1m", **arguments})
    assert node.asked == []


def test_the_time_in_the_sentence_is_never_before_the_true_one():
    assert str(no_longer_kept("x", T + 1)) == "x: no longer kept, complete since 2026-12-22T14:03:00.001Z"
