"""A program: executes one batch again and again, and lets another allocation fail each time.

python failing_allocations.py LIBRARY BUILD STRIDE, where LIBRARY is failing_allocator.c, compiled, and STRIDE is the
distance between the allocations that fail.  A failure has to end the process with a message, or to leave an engine that
has executed nothing or everything, or one that refuses every use.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from collections import Counter
from itertools import count

from exchange_tools import BUY, SELL, batch, cancel, listed, new
from kernel_builds import BUILDS

#: More orders, levels and reports than the arrays have room for at first, and trades with half of them.
ORDERS = 150
PACKED = batch(*(new(n, SELL, 2, 100 + n) for n in range(1, ORDERS + 1)), new(999, BUY, ORDERS, 1_000), cancel(ORDERS))
#: How the process of one failure ends.  Compiled code aborts with a message if it cannot even make a small object.
ENDS = {-signal.SIGABRT: "aborted", 10: "not reached", 11: "refuses", 12: "nothing executed", 13: "all executed"}


def end_of(allocator, engine, allocations, before, answer, after):
    """Execute the batch and let an allocation fail; returns a key of ENDS."""
    found = None
    try:
        allocator.fail_after(allocations)
        found = engine.execute(PACKED, 7)
    except MemoryError:
        pass
    try:
        is_reached = not allocator.fail_after(-1)
    except MemoryError:  # of this call
        is_reached = True
    if found is not None:
        found += b"".join(engine.take_full_reports())
        assert (found, engine.state_hash()) == (answer, after)
        return 13 if is_reached else 10
    if is_refused(engine.state_hash):
        assert all(map(is_refused, uses(engine)))
        return 11
    engine.check()
    if is_refused(engine.snapshot):
        # The books are sound, and the recorder may be behind them.
        assert is_refused(lambda: engine.execute(PACKED, 8))
        return 11
    engine.restore(engine.snapshot())
    return {before: 12, after: 13}[engine.state_hash()]


def is_refused(use):
    """Whether the engine says that it cannot be used any more."""
    try:
        use()
    except RuntimeError as error:
        return "not sound" in str(error)
    return False


def uses(engine):
    return [
        lambda: engine.execute(PACKED, 8),
        lambda: engine.depth(1, 1),
        lambda: engine.quote(1, BUY, 1),
        lambda: engine.order(1, 1),
        lambda: engine.order_by_id(1),
        engine.snapshot,
    ]


def main(library, name, stride):
    allocator = ctypes.PyDLL(library)
    engine, whole = (listed(BUILDS[name](is_recorded=True)) for _ in range(2))
    before, answer, after = whole.state_hash(), whole.execute(PACKED, 7), whole.state_hash()
    answer += b"".join(whole.take_full_reports())
    allocator.install()
    ends = Counter()
    for allocations in count(0, stride):
        process = os.fork()
        if not process:
            os._exit(end_of(allocator, engine, allocations, before, answer, after))
        status = os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])
        ends[ENDS.get(status, f"status {status} at allocation {allocations}")] += 1
        if status == 10:
            break
    print(dict(ends))
    return set(ends) <= set(ENDS.values()) and ends["refuses"] >= 20


if __name__ == "__main__":
    sys.exit(not main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
