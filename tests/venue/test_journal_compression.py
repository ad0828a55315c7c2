"""The compressed responses of a journal, and the repair from a node that sends them damaged or slowly."""

import asyncio

import grpc
import pytest

from matchengine.replication.storage.files import OsFileSystem
from matchengine.util.compression import compress
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue import journal_repair
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal_compression import MAX_EXPANDED_BYTES, UnreadableResponseError, compressed, expanded
from matchengine.venue.journal_repair import JournalRepair

WHOLE = pb.BatchesResponse(index=2, batches=[pb.JournalBatch(index=2, exchange_time=1, command=b"order" * 100)])


@pytest.mark.parametrize("plain", [WHOLE, pb.BatchesResponse(), pb.CheckpointResponse(data=b"state" * 100)])
def test_both_forms_of_a_response_are_read(plain):
    assert compressed(plain).compressed
    assert expanded(compressed(plain)) == expanded(plain) == plain


def test_a_response_that_no_reader_would_expand_is_sent_plain():
    large = pb.CheckpointResponse(data=bytes(MAX_EXPANDED_BYTES))
    assert compressed(large) is large
    with pytest.raises(UnreadableResponseError, match="above the limit"):
        expanded(pb.CheckpointResponse(compressed=compress(large.SerializeToString())))


@pytest.mark.parametrize("block", [b"\1", compressed(WHOLE).compressed[:-3], compress(b"\xff")])
def test_a_damaged_response_is_an_error(block):
    with pytest.raises(UnreadableResponseError):
        expanded(pb.BatchesResponse(compressed=block))


class Stream:
    def __init__(self, responses):
        self._responses = iter(responses)

    async def read(self):
        return next(self._responses, grpc.aio.EOF)

    def cancel(self):
        """Nothing runs."""


class Node:
    """Has the entries up to ``index``, and sends these responses for any range."""

    def __init__(self, *responses, index=2):
        self._responses = responses
        self._index = index

    async def Status(self, _request, **_options):
        return pb.JournalStatus(index=self._index, durable=self._index)

    async def Checkpoints(self, _request, **_options):
        return pb.CheckpointsResponse()

    def Batches(self, _request):
        return Stream(self._responses)


@pytest.fixture
def journal(tmp_path):
    lacking = Journal.open(OsFileSystem(), tmp_path / "journal")
    lacking.stand_at(2, 1)
    return lacking


async def test_after_a_damaged_response_the_next_node_is_asked_which_may_be_an_older_one(journal):
    nodes = {"damaged": Node(pb.BatchesResponse(compressed=b"\1")), "older": Node(WHOLE)}
    failures = await JournalRepair(journal, asyncio.to_thread).copy_from(nodes, 2)
    assert [*failures] == ["damaged"]
    assert not journal.view.missing


async def test_only_a_node_that_was_too_slow_gets_more_time_until_its_turn_succeeds(journal):
    timeouts_s = []

    async def read_slowly(call, timeout_s):
        """Batches take 100 s, and an empty response no time."""
        timeouts_s.append(timeout_s)
        async for response in journal_repair.responses_of(call):
            if response.batches and timeout_s < 100:
                raise TimeoutError
            yield response

    repair = JournalRepair(journal, asyncio.to_thread, read_slowly)
    nodes = {"slow": Node(pb.BatchesResponse(), compressed(WHOLE))}
    assert await repair.copy_from(nodes, 1) == {"slow": "it has sent nothing for 30 s"}
    assert await repair.copy_from({"other": Node(WHOLE)}, 1) == {"other": "it has sent nothing for 30 s"}
    assert await repair.copy_from(nodes, 1) == {"slow": "it has sent nothing for 60 s"}
    assert await repair.copy_from(nodes, 1) == {}
    assert not journal.view.missing
    journal.stand_at(4, 2)
    await repair.copy_from({"slow": Node(WHOLE, index=4)}, 1)
    assert timeouts_s == [30, 30, 60, 120, 30]
