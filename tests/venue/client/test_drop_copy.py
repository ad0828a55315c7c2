"""A drop copy has each log entry once and whole, whichever nodes serve it."""

import msgspec
import pytest
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine import GapError, HistoryChangedError, NoLeaderError
from matchengine.exchange.full_reports import MIN_FULL_BYTES, SIZE_AT, unpack_full_report
from matchengine.sync import ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import BatchesResponse, JournalBatch

ACME = pb.Instrument(instrument=1, symbol="ACME", tick_size="0.05", lot_size="1")
EMPTY = unpack_full_report(bytes(SIZE_AT) + bytes([MIN_FULL_BYTES]) + bytes(MIN_FULL_BYTES - SIZE_AT - 1))


def batch(index, order_id):
    report = msgspec.structs.replace(EMPTY, instrument=1, order_id=order_id, price=3, index=index)
    return JournalBatch(index=index, reports=report.pack())


def response(index, *batches):
    return BatchesResponse(index=index, batches=batches, instruments=[ACME])


def copied(*nodes, timeout_s=10, **arguments):
    with serving(*nodes) as addresses, ExchangeReader(addresses, timeout_s=timeout_s) as reader:
        return list(reader.drop_copy(**arguments))


def test_a_part_of_an_entry_is_dropped_with_the_node_that_sent_it():
    first = Node(streams={0: [response(1, batch(1, 10), batch(2, 20)), response(1, batch(2, 21)), OSError("gone")]})
    second = Node(streams={1: [response(1, batch(2, 20)), response(3, batch(2, 21), batch(2, 22))]})
    found = copied(first, second, until=3)
    assert [(each.after, each.index, each.count) for each in found] == [(0, 1, 1), (1, 3, 3)]
    assert [(row.order_id, row.symbol, row.price) for row in found[1].rows()] == [
        (order_id, "ACME", "0.15") for order_id in (20, 21, 22)
    ]


def test_the_position_does_not_go_back_at_a_node_that_lags():
    node = Node(streams={5: [response(3), response(6, batch(6, 1))]})
    assert [(each.after, each.index) for each in copied(node, after=5, until=6)] == [(5, 5), (5, 6)]


def test_nothing_is_asked_for_an_empty_range():
    assert copied(node := Node(), after=4, until=4) == node.asked == []


def lacking(until):
    return Node(streams={0: [BatchesResponse(index=until, complete_since=T + until)], 4: [response(9, batch(5, 1))]})


def test_what_one_node_lacks_comes_from_another():
    (entries,) = copied(lacking(4), Node(streams={0: [response(9, batch(1, 1))]}), until=9)
    assert (entries.after, entries.count, entries.complete_since) == (0, 1, 0)


def test_what_all_nodes_lack_is_an_error_or_an_element_of_its_own():
    with pytest.raises(GapError, match="log entries after index 0: no longer kept, complete since 2026-12-22") as error:
        copied(lacking(4), until=9)
    assert error.value.complete_since == T + 4
    found = copied(lacking(4), lacking(4), until=9, gaps=True)
    assert [(each.after, each.index, each.complete_since) for each in found] == [(0, 4, T + 4), (4, 9, 0)]


class Outage:
    """A stream that fails until the client has warned twice, and then has ``responses``."""

    def __init__(self, caplog, index, *responses):
        self._caplog = caplog
        self._warning = f"the drop copy waits at log index {index}"
        self._responses = responses

    def __iter__(self):
        is_over = self._caplog.text.count(self._warning) >= 2
        return iter(self._responses if is_over else [OSError("no leader")])


@pytest.mark.ci
def test_retry_outlasts_outages_at_the_start_and_within_an_entry(caplog):
    streams = {
        4: Outage(caplog, 4, response(5, batch(5, 50), batch(6, 60)), OSError("gone")),
        5: Outage(caplog, 5, response(6, batch(6, 60), batch(6, 61))),
    }
    found = copied(Node(streams=streams), timeout_s=0.3, after=4, until=6, retry=True)
    assert [[row.order_id for row in entries.rows()] for entries in found] == [[50], [60, 61]]


def test_an_outage_is_an_error_without_retry():
    with pytest.raises(NoLeaderError):
        copied(Node(streams={0: [OSError("no leader")]}), timeout_s=0.05)


def test_retry_hides_neither_a_gap_nor_a_position_beyond_the_log():
    with pytest.raises(GapError):
        copied(lacking(4), retry=True)
    with pytest.raises(HistoryChangedError):
        copied(Node(), after=2**63, retry=True)
