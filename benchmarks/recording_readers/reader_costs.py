"""Measures the programs beside this file, each of which runs in its own environment: PROGRAM WARM_UP FILE"""

import io
import json
import re
import sys
import time
from collections import deque
from contextlib import redirect_stdout
from pathlib import Path


def print_costs(read):
    """Print as JSON the CPU seconds to a table and to a book, the peak of memory, and the last best prices.

    ``read(path)`` yields once it has a table, and then yields the best prices of its book.
    """
    # hftbacktest prints its progress.
    with redirect_stdout(io.StringIO()):
        costs = _costs_of(read, *sys.argv[1:])
    print(json.dumps(costs))


def _costs_of(read, warm_up, path):
    # This pays for late imports, and for what hftbacktest compiles at its first call.
    deque(read(warm_up), maxlen=0)
    # Linux then measures the peak anew.
    Path("/proc/self/clear_refs").write_text("5")
    before_bytes = _memory_bytes("VmRSS")
    began_s = time.process_time()
    steps = read(path)
    next(steps)
    table_s = time.process_time() - began_s
    best_prices = next(steps)
    return {
        "table_s": table_s,
        "book_s": time.process_time() - began_s,
        "peak_bytes": _memory_bytes("VmHWM") - before_bytes,
        "best_prices": [*map(float, best_prices)],
    }


def _memory_bytes(field):
    return int(re.search(rf"{field}:\s*(\d+) kB", Path("/proc/self/status").read_text())[1]) * 1024
