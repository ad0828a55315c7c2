"""The batches of the journal as messages of bounded size, for one subscriber."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from matchengine.exchange.full_reports import SIZE_AT
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.util.answers import CHUNK_BYTES, pieces
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal.cursors import Batches, batches_after
from matchengine.venue.server.balances import wire_asset
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.subscribers import LOG, Subscribers

if TYPE_CHECKING:
    from matchengine.venue.journal.records import ExecutedBatch

_UPDATES_BYTES: Final = CHUNK_BYTES // BOOK_UPDATE.size * BOOK_UPDATE.size


async def send_batches(
    subscribers: Subscribers, request: pb.BatchesRequest, send: Callable[[pb.BatchesResponse], Awaitable[None]]
) -> None:
    """Send the entries behind ``request.after``, until the request's end or a gap."""
    node, engine, share = subscribers.node, subscribers.engine, subscribers.share
    after, named, named_assets, has_begun = request.after, 0, 0, False
    end = request.until if request.HasField("until") else None
    while end is None or after < end:
        # The first response comes at once, so that the client knows that this node serves it.
        if has_begun or node.applied < after:
            await subscribers.updates(LOG, after)
        until = node.applied if end is None else min(node.applied, end)
        found = await subscribers.read(share, batches_after, after, until, subscribers.read_bytes)
        instruments = [wire_instrument(engine, each) for each in engine.instruments[named:]]
        assets = [wire_asset(each) for each in engine.assets[named_assets:]]
        responses = batch_responses(
            found, request, pb.BatchesResponse(index=after, instruments=instruments, assets=assets)
        )
        while True:
            with share.working():
                response = next(responses, None)
            if response is None:
                break
            await subscribers.send(share, send, response)
        if found.complete_since:
            return
        after, has_begun = found.until, True
        named, named_assets = named + len(instruments), named_assets + len(assets)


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
    reports = (piece for chunk in batch.reports for piece in _whole_reports(chunk)) if request.reports else ()
    updates = pieces(batch.updates, _UPDATES_BYTES) if request.updates and batch.updates else ()
    for field, records in (("reports", reports), ("updates", updates)):
        for piece in records:
            if field in part:
                yield part | {"more": True}
                part = {}
            part[field] = piece
    if part:
        yield part


def _whole_reports(records: bytes) -> Iterator[bytes]:
    """Full reports in pieces of at most CHUNK_BYTES."""
    start = at = 0
    while len(records) - start > CHUNK_BYTES:
        end = at + (records[at + SIZE_AT] | records[at + SIZE_AT + 1] << 8)
        if end - start > CHUNK_BYTES:
            yield records[start:at]
            start = at
        at = end
    yield records[start:]
