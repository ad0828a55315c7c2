"""Extracts some of the commands from a batch of orders, and their reports from its answer.

A gateway's batch combines the requests of many clients.  If a few of those requests are late or are retries, they have
to be handled apart from the rest of the batch.

Rules of this file.  The results are replicated, so no public function raises an error, whatever bytes a client has
sent.  Commands are identified by their position in the batch, as in reports.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, compress

from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    REPORT_BYTES,
    answer_header,
    batch_header,
    command_types,
    pack_answer,
    pack_batch,
    report_commands,
)
from matchengine.exchange.gateway_sessions import pack_ordered_changes, split_session_orders
from matchengine.exchange.grants import pack_traders, unpack_traders
from matchengine.exchange.layout import KIND_ORDERS, KIND_SESSION_ORDERS, KIND_TRADERS, VERSION
from matchengine.exchange.levels import SCHEDULED_SESSIONS
from matchengine.exchange.types import CommandType


def only_commands(batch: bytes, wanted: Sequence[range]) -> bytes:
    """Cut a gateway's batch (KIND_TRADERS) down to the ``wanted`` commands.

    For any other input, returns b"", which the exchange rejects as a malformed batch.

    All text client ids are kept, which is harmless: the exchange only records them.
    """
    try:
        header = batch_header(batch)
        if (header.version, header.kind, header.reserved) != (VERSION, KIND_TRADERS, 0):
            return b""
        shares, orders = unpack_traders(batch)
        is_kept = _kept_records(orders, wanted)
        kept_before = list(accumulate(is_kept, initial=0))
        kept_orders = _only_records(orders, is_kept, kept_before)
    except ValueError:
        return b""
    kept_shares = []
    start = 0
    for trader, count in shares:
        kept_shares.append((trader, kept_before[start + count] - kept_before[start]))
        start += count
    return pack_traders(kept_shares, kept_orders)


def _kept_records(orders: bytes, wanted: Sequence[range]) -> list[bool]:
    """For each record, whether it is a wanted command, or a TERMS record that belongs to a wanted command."""
    count = batch_header(orders).count
    types = command_types(orders[BATCH_HEADER_BYTES : BATCH_HEADER_BYTES + count * COMMAND_BYTES])
    if len(types) != count:
        raise ValueError(f"batch: it does not have {count} records")
    positions = {position for each in wanted for position in each if position < count}
    is_kept = []
    position = 0
    for kind in types:
        is_kept.append(position in positions)
        position += kind != CommandType.TERMS
    return is_kept


def _only_records(orders: bytes, is_kept: list[bool], kept_before: list[int]) -> bytes:
    """Cut a batch of orders down to the kept records and their session changes.  All text client ids are kept."""
    kind = batch_header(orders).kind
    end = BATCH_HEADER_BYTES + len(is_kept) * COMMAND_BYTES
    rest = orders[end:]
    if kind == KIND_SESSION_ORDERS:
        _, changes, texts = split_session_orders(orders, len(is_kept), SCHEDULED_SESSIONS)
        kept_changes = [
            (kept_before[first], kept_before[first + count] - kept_before[first], change)
            for first, count, change in changes
            if any(is_kept[first : first + 1])
        ]
        rest = pack_ordered_changes(kept_changes) + texts
    starts = compress(range(BATCH_HEADER_BYTES, end, COMMAND_BYTES), is_kept)
    return pack_batch(b"".join([orders[start : start + COMMAND_BYTES] for start in starts]), kind) + rest


def partial_answers(answer: Sequence[bytes], wanted: Sequence[range], max_bytes: int) -> list[bytes | None]:
    """For each range of commands, an answer with only their reports; None if it would exceed ``max_bytes``.

    The ``answer`` is in chunks of whole reports, as the engine makes them.  Only the selected reports are copied, and
    their command positions count from the start of the range.  If ``answer`` is not of KIND_ORDERS, every item is None.
    """
    header = answer_header(answer[0])
    if header.kind != KIND_ORDERS:
        return [None] * len(wanted)
    views = [memoryview(chunk) for chunk in answer]
    views[0] = views[0][ANSWER_HEADER_BYTES:]
    chunks = [view for view in views if view]
    last_commands = [report_commands(chunk)[-1] for chunk in chunks]
    found: list[bytes | None] = []
    for commands in wanted:
        first = bisect_left(last_commands, commands.start)
        last = bisect_left(last_commands, commands.stop)
        parts = [_reports_about(chunk, commands) for chunk in chunks[first : last + 1]]
        fits = ANSWER_HEADER_BYTES + sum(map(len, parts)) <= max_bytes
        found.append(pack_answer(_renumbered(parts, commands.start), header.exchange_time) if fits else None)
    return found


def _reports_about(reports: memoryview, commands: range) -> memoryview:
    positions = report_commands(reports)
    start = bisect_left(positions, commands.start)
    stop = bisect_left(positions, commands.stop)
    return reports[start * REPORT_BYTES : stop * REPORT_BYTES]


def _renumbered(parts: Sequence[memoryview], first_command: int) -> bytes:
    """The reports, with their command positions renumbered so that ``first_command`` becomes 0."""
    reports = bytearray().join(parts)
    if reports:
        positions = report_commands(memoryview(reports))
        positions[:] = array("I", [position - first_command for position in positions])
    return bytes(reports)
