"""The batches of the journal as messages of bounded size, for one subscriber."""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from matchengine.exchange.full_reports import MIN_FULL_BYTES, SIZE_AT
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.util.answers import CHUNK_BYTES, pieces
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal.cursors import Batches, batches_after
from matchengine.venue.server.packed_reports import named_in
from matchengine.venue.server.stream_definitions import StreamDefinitions
from matchengine.venue.server.subscribers import LOG, UPDATES_PER_SLICE, Subscribers
from matchengine.venue.typed_records import add_reports, full_rows

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import ExecutedBatch

_UPDATES_BYTES: Final = CHUNK_BYTES // BOOK_UPDATE.size * BOOK_UPDATE.size
#: The node applies nothing while it translates reports, so it translates only this many bytes at a time.
_TRANSLATED_BYTES: Final = UPDATES_PER_SLICE * MIN_FULL_BYTES

type StreamRequest = pb.BatchesRequest | pb.DropCopyRequest


async def send_batches(
    subscribers: Subscribers, request: pb.BatchesRequest, send: Callable[[pb.BatchesResponse], Awaitable[None]]
) -> None:
    """Send the requested entries as packed records."""
    definitions = StreamDefinitions(subscribers.engine)

    def responses_for(after: int, found: Batches) -> Iterator[pb.BatchesResponse]:
        first = pb.BatchesResponse(index=after)
        definitions.add_to(first, found.batches)
        yield from batch_responses(found, request, first)

    await _send_entries(subscribers, request, responses_for, send)


async def send_reports(
    subscribers: Subscribers, request: pb.DropCopyRequest, send: Callable[[pb.DropCopyResponse], Awaitable[None]]
) -> None:
    """Send the reports of the requested entries as messages."""
    await _send_entries(subscribers, request, partial(_report_responses, subscribers.engine), send)


async def _send_entries[M: (pb.BatchesResponse, pb.DropCopyResponse)](
    subscribers: Subscribers,
    request: StreamRequest,
    responses_for: Callable[[int, Batches], Iterator[M]],
    send: Callable[[M], Awaitable[None]],
) -> None:
    """Send the entries after ``request.after``, until the request's end or a gap."""
    node = subscribers.node
    share = subscribers.share
    after = request.after
    has_begun = False
    end = request.until if request.HasField("until") else None
    while end is None or after < end:
        # The first response comes at once, so that the client knows that this node serves it.
        if has_begun or node.applied < after:
            await subscribers.updates(LOG, after)
        until = node.applied if end is None else min(node.applied, end)
        found = await subscribers.read(share, batches_after, after, until, subscribers.read_bytes)
        responses = responses_for(after, found)
        while True:
            with share.working():
                response = next(responses, None)
            if response is None:
                break
            await subscribers.send(share, send, response)
        if found.complete_since:
            return
        after = found.until
        has_begun = True


def _report_responses(engine: MatchingEngine, after: int, found: Batches) -> Iterator[pb.DropCopyResponse]:
    """The reports that were found after a log index.  Only the last response advances the index."""
    if found.complete_since:
        # The index stays, so that a client that overlooks the gap does not skip it when it reconnects.
        yield pb.DropCopyResponse(index=after, gap_until=found.until, complete_since=found.complete_since)
        return
    chunks = (chunk for batch in found.batches for chunk in batch.reports)
    parts = (part for chunk in chunks for part in _whole_reports(chunk, _TRANSLATED_BYTES))
    response = pb.DropCopyResponse(index=after)
    size_bytes = 0
    for records in parts:
        if size_bytes + len(records) > _TRANSLATED_BYTES:
            response.more = True
            yield response
            response = pb.DropCopyResponse(index=after)
            size_bytes = 0
        add_reports(response.reports, full_rows(records, *named_in(engine, records)))
        size_bytes += len(records)
    response.index = found.until
    yield response


def batch_responses(
    found: Batches, request: pb.BatchesRequest, response: pb.BatchesResponse
) -> Iterator[pb.BatchesResponse]:
    """``response`` and further ones, with the batches that were found."""
    size = 0
    for batch in found.batches:
        for fields in _parts(batch, request):
            more = len(fields.get("reports", b"")) + len(fields.get("updates", b""))
            if size and size + more > CHUNK_BYTES:
                response.index = batch.index - 1
                yield response
                response, size = pb.BatchesResponse(), 0
            response.batches.add(index=batch.index, exchange_time=batch.time, **fields)
            size += more + len(fields.get("command", b""))
    response.index, response.complete_since = found.until, found.complete_since
    yield response


def _parts(batch: ExecutedBatch, request: pb.BatchesRequest) -> Iterator[dict[str, Any]]:
    """The fields of the messages that a batch takes; none if it has nothing that is asked for."""
    part: dict[str, Any] = {}
    if request.commands:
        part = {
            "command": batch.command,
            "level": batch.level,
            "appended_at": batch.appended_at,
            "client": batch.client,
        }
    if request.updates and batch.marks:
        part["marks"] = batch.marks
    chunks = batch.reports if request.reports else ()
    reports = (piece for chunk in chunks for piece in _whole_reports(chunk, CHUNK_BYTES))
    updates = pieces(batch.updates, _UPDATES_BYTES) if request.updates and batch.updates else ()
    for field, records in (("reports", reports), ("updates", updates)):
        for piece in records:
            if field in part:
                yield part | {"more": True}
                part = {}
            part[field] = piece
    if part:
        yield part


def _whole_reports(records: bytes, max_bytes: int) -> Iterator[bytes]:
    """Full reports in pieces of at most ``max_bytes``."""
    start = at = 0
    while len(records) - start > max_bytes:
        end = at + (records[at + SIZE_AT] | records[at + SIZE_AT + 1] << 8)
        if end - start > max_bytes:
            yield records[start:at]
            start = at
        at = end
    yield records[start:]
