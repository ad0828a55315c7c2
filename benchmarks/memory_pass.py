"""How a node's state machine grows: memory_pass.py SETTINGS < BATCHES

Standard input is as for engine_pass.py.  Prints as JSON by how many bytes the batches after the settings have enlarged
the resident memory and the snapshot.  The journal keeps little in memory, so the settings can fill it.
"""

import json
import sys

import psutil

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.replication.raft.types import Entry
from matchengine.venue.exchange_machine import RecordedExchange

_JOURNAL_BYTES = 2**20


def snapshot_bytes(exchange: RecordedExchange) -> int:
    return sum(map(len, exchange.snapshot()))


def main(settings: int) -> None:
    exchange = RecordedExchange(history_bytes=_JOURNAL_BYTES)
    process = psutil.Process()
    index = memory_before = snapshot_before = 0
    while size := int.from_bytes(sys.stdin.buffer.read(4), "little"):
        index += 1
        exchange.apply([Entry(index, 1, data=sys.stdin.buffer.read(size), level=NEWEST_LEVEL)])
        exchange.journal.reach(index)
        if index == settings:
            snapshot_before = snapshot_bytes(exchange)
            memory_before = process.memory_info().rss
    if len(exchange.engine.listed_assets()) != 1:
        sys.exit("some markets were not redeemed")
    # Before the snapshot, which copies the books.
    memory = process.memory_info().rss - memory_before
    print(json.dumps({"memory": memory, "snapshot": snapshot_bytes(exchange) - snapshot_before}))


if __name__ == "__main__":
    main(int(sys.argv[1]))
