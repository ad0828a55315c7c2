"""What a node has yet to copy from another is late, not lost."""

import pytest
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine import GapError, NoLeaderError
from matchengine.sync import ExchangeReader
from matchengine.v1.exchange_pb2 import Report
from matchengine.v1.journal_pb2 import BatchesResponse, JournalStatus, ReportPage


class Repairing(Node):
    """Repairs until its status is asked for the ``ends``-th time, and then has everything, unless that ``is_lost``."""

    def __init__(self, ends, *, is_lost=False):
        super().__init__({b"": ReportPage(complete_since=T)}, {0: [BatchesResponse(index=4, complete_since=T)]})
        self._ends, self._is_lost = ends, is_lost

    def Status(self, _request, _context):
        self._ends -= 1
        if self._ends > 0 or self._is_lost:
            return JournalStatus(is_on_disk=True, complete_since=T, is_repairing=self._ends > 0)
        self._pages, self._streams = {b"": ReportPage(reports=[Report()])}, {0: [BatchesResponse(index=9)]}
        return JournalStatus(is_on_disk=True)


@pytest.fixture(params=["query", "stream"])
def read(request):
    def read(node, timeout_s=60):
        with serving(node) as addresses, ExchangeReader(addresses, timeout_s=timeout_s) as reader:
            return reader.past_reports().reports if request.param == "query" else list(reader.drop_copy(until=9))

    return read


@pytest.mark.parametrize("ends", [1, 3])
def test_a_reader_waits_for_the_repair_also_if_that_ends_just_behind_the_answer(read, ends):
    assert len(read(Repairing(ends))) == 1


def test_what_no_member_has_is_a_gap(read):
    with pytest.raises(GapError, match="no longer kept"):
        read(Repairing(2, is_lost=True))


def test_a_repair_that_takes_too_long_is_not_called_a_gap(read):
    with pytest.raises(NoLeaderError, match="have yet to copy a part of the journal"):
        read(Repairing(10**9), timeout_s=0.2)
