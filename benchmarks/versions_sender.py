"""One side of ``versions.py``: versions_sender.py process|nodes FILE PASSES

For each line with a number, it executes so many batches from the file, and prints the seconds.  It imports only what
older versions have as well.
"""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.cluster import running_cluster
from matchengine.cli.loop import run
from matchengine.exchange.layout import BATCH_HEADER, INSTRUMENT, KIND_INSTRUMENT, VERSION
from matchengine.v1.machine_pb2 import SESSION_STATUS_OK
from matchengine.venue.client.exchange import ExchangeClient

try:
    from matchengine.exchange.matching_engine import MatchingEngine
except ImportError:
    from matchengine.exchange.engine import MatchingEngine


def pieces(file: Path) -> Iterator[list[bytes]]:
    """The batches of each piece; prints how long the caller took for them."""
    print("ready", flush=True)
    for line in sys.stdin:
        data = file.read_bytes()
        size = len(data) // int(line)
        batches = [data[at : at + size] for at in range(0, len(data), size)]
        began = time.perf_counter()
        yield batches
        print(time.perf_counter() - began, flush=True)


def in_process(file: Path, passes: int) -> None:
    gc.disable()
    engine = MatchingEngine()
    for number in range(passes + 1):
        definition = INSTRUMENT.pack(0, 0, 4, 0, 1, 1) + b"P%03d" % number
        engine.execute(BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + definition, 0)
    for batches in pieces(file):
        for batch in batches:
            engine.execute(batch, 0)


async def through_nodes(file: Path, passes: int) -> None:
    async with running_cluster() as cluster, ExchangeClient(cluster.addresses) as client:
        for number in range(passes):
            await client.add_instrument(f"PASS{number}", "1", "1")
        for batches in pieces(file):
            for batch in batches:
                last = await client.submit(batch)
            assert (await last).status == SESSION_STATUS_OK


if __name__ == "__main__":
    way, arguments = sys.argv[1], (Path(sys.argv[2]), int(sys.argv[3]))
    if way == "process":
        in_process(*arguments)
    else:
        run(through_nodes(*arguments))
