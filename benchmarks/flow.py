"""Repeats a recorded flow on one cluster, with a new instrument and account for every pass."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.snapshot import ORDER, ExchangeSnapshotReader
from matchengine.tools.replay.flash import load_flash
from matchengine.tools.replay.workload import ReplayWorkload, cancel
from matchengine.v1.exchange_pb2 import SubmitResponse
from matchengine.v1.machine_pb2 import SESSION_STATUS_OK
from matchengine.venue.client.exchange import ExchangeClient

BATCH = 1000
_INSTRUMENT_OFFSET = 4
_ACCOUNT_OFFSET = 8


def load_normal(data: Path) -> bytes | None:
    """The packed commands of the published flow; says so and returns None where the file is missing."""
    workload = _load(data)
    return None if workload is None else workload.commands


def load_normal_closed(data: Path) -> bytes | None:
    """As :func:`load_normal`, and at the end every order that the flow leaves open is cancelled."""
    workload = _load(data)
    return None if workload is None else workload.commands + _cancels(workload)


def _load(data: Path) -> ReplayWorkload | None:
    path = data / "flash" / "normal.bin.xz"
    if path.exists():
        return load_flash(path).workload
    print(f"skipped: {path} is missing")
    return None


def _cancels(workload: ReplayWorkload) -> bytes:
    engine = MatchingEngine()
    engine.execute(workload.instrument_batch(), 0)
    for start in range(0, workload.messages, BATCH):
        engine.execute(workload.batch(start, min(start + BATCH, workload.messages)), 0)
    reader = ExchangeSnapshotReader(engine.snapshot())
    if reader.level:
        deque(reader.books(), 0)
        deque(reader.accounts(), 0)
    blocks = (block for _, block, _ in reader.orders())
    return b"".join(cancel(cl_ord_id - 1) for block in blocks for _, cl_ord_id, *_ in ORDER.iter_unpack(block))


def batches_of_pass(commands: bytes, number: int) -> Iterator[bytes]:
    """All batches of pass ``number``, on the instrument and account of that number (below 65,536)."""
    patched = bytearray(commands)
    count = len(commands) // COMMAND.size
    for offset in (_INSTRUMENT_OFFSET, _ACCOUNT_OFFSET):
        for byte in range(4):
            patched[offset + byte :: COMMAND.size] = bytes([number >> 8 * byte & 255]) * count
    for start in range(0, count, BATCH):
        body = bytes(patched[start * COMMAND.size : (start + BATCH) * COMMAND.size])
        yield BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, len(body) // COMMAND.size) + body


def pieces_of_passes(commands: bytes, passes: int, size: int) -> Iterator[list[bytes]]:
    """Pieces of ``size`` full batches, of so many passes from number 2 on; the rest of each pass is left out."""
    for number in range(2, passes + 2):
        batches = list(batches_of_pass(commands, number))
        for end in range(size, len(batches), size):
            yield batches[end - size : end]


async def send_pass(client: ExchangeClient, commands: bytes, number: int) -> int:
    """List the instrument of a pass and send it; returns the number of messages."""
    await list_pass(client, number)
    return await send_listed_pass(client, commands, number)


async def list_pass(client: ExchangeClient, number: int) -> str:
    """The symbol of the instrument of pass ``number``, which is now listed."""
    symbol = f"PASS{number}"
    created = await client.add_instrument(symbol, "1", "1")
    if created.instrument != number:
        raise SystemExit(f"pass {number}: instrument {created.instrument} {created.reason}")
    return symbol


async def send_listed_pass(client: ExchangeClient, commands: bytes, number: int) -> int:
    """Send one pass and wait for its last answer; returns the number of messages."""
    await send_batches(client, batches_of_pass(commands, number))
    return len(commands) // COMMAND.size


async def send_batches(client: ExchangeClient, batches: Iterable[bytes]) -> None:
    """Send the batches and wait for the last answer."""
    last: asyncio.Future[SubmitResponse] | None = None
    for batch in batches:
        last = await client.submit(batch)
    if last is not None and (await last).status != SESSION_STATUS_OK:
        raise SystemExit(f"the last batch has the status {last.result().status}")
