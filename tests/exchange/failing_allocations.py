"""A program: makes one change again and again, and lets another allocation fail each time.

python failing_allocations.py LIBRARY BUILD CHANGE STRIDE, where LIBRARY is failing_allocator.c, compiled, and STRIDE is
the distance between the allocations that fail.  A failure has to leave an engine that has done nothing or everything.
After a batch, it may also refuse every use.
"""

import ctypes
import os
import sys
from collections import Counter
from itertools import count

from exchange_tools import BUY, SELL, batch, cancel, limits_batch, listed, new, rules_batch, terms, text_batch
from implementations import BUILDS

from matchengine.exchange.client_ids import number_of
from matchengine.exchange.layout import COMMAND
from matchengine.exchange.types import CommandType, Limit, OrdType, Peg, Rule, TimeInForce, Trail

TEXTS = [(account, f"text-{account}") for account in range(1, 71)]
#: More of everything than the tables have room for at first, and trades with half of it.
PACKED = text_batch(
    TEXTS,
    *(new(number_of(text), SELL, 2, 100 + account, account=account) for account, text in TEXTS),
    new(1, BUY, 1, 101),
    *(terms(display=1) + new(n, SELL, 3, 110, tif=TimeInForce.DAY) for n in range(10, 30)),
    *(terms(stop=n, trail=Trail.TICKS) + new(n, BUY, 1, 0, kind=OrdType.STOP) for n in range(30, 50)),
    *(terms(peg=Peg.FLOATING_PRIMARY, offset=n - 50) + new(n, SELL, 1, 0) for n in range(50, 70)),
    *(terms(end=50) + COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, n, *(5 * (0,))) for n in range(20)),
    new(999, BUY, 150, 1_000, account=99),
    cancel(29),
    COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, *(5 * (0,))) + terms(stop=5) + new(7, SELL, 1, 0, kind=3),
)
#: How the process of one failure ends.
ENDS = {10: "not reached", 11: "refuses", 12: "nothing done", 13: "all done"}


def prepared(build):
    engine = listed(build(is_recorded=True))
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    engine.execute(limits_batch(1, (Limit.MAX_POSITION, 1000), instrument=1), 0)
    return engine


def state(engine):
    return b"".join(engine.snapshot())


def end_of(allocator, allocations, engine, change, expected):
    """Make the change and let an allocation fail; returns a key of ENDS."""
    before, result, after = expected
    found = MemoryError
    try:
        allocator.fail_after(allocations)
        found = change(engine)
    except MemoryError:
        pass
    try:
        is_reached = not allocator.fail_after(-1)
    except MemoryError:  # of this call
        is_reached = True
    if found is not MemoryError:
        assert (found, state(engine)) == (result, after)
        return 13 if is_reached else 10
    if is_refused(engine.state_hash):
        assert is_refused(engine.snapshot)
        assert is_refused(lambda: engine.execute(PACKED, 8))
        # The books may be asked only if the batch has not reached them.
        assert all(is_refused(query) or not query() for query in queries(engine))
        engine.restore([before])
        assert change(engine) == result
        return 11
    engine.check()
    return {before: 12, after: 13}[state(engine)]


def is_refused(use):
    """Whether the engine says that it cannot be used any more."""
    try:
        use()
    except RuntimeError as error:
        return "not sound" in str(error)
    return False


def queries(engine):
    return [
        lambda: engine.depth(1, 1)[1],
        lambda: engine.quote(1, BUY, 1).amount,
        lambda: engine.order(1, 1),
        lambda: engine.order_by_id(1),
    ]


def main(library, name, what, stride):
    allocator = ctypes.PyDLL(library)
    engine, whole = prepared(BUILDS[name]), prepared(BUILDS[name])
    whole.execute(PACKED, 7)
    filled = state(whole)
    change = {
        "batch": lambda each: (each.execute(PACKED, 7), each.take_full_reports(), each.take_updates()),
        "snapshot": state,
        "restore": lambda each: each.restore([filled]),
    }[what]
    engine.execute(PACKED if what == "snapshot" else batch(), 7)
    whole.restore([before := state(engine)])
    expected = before, change(whole), state(whole)
    allocator.install()
    ends = Counter()
    for allocations in count(0, stride):
        process = os.fork()
        if not process:
            os._exit(end_of(allocator, allocations, engine, change, expected))
        status = os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])
        ends[ENDS.get(status, f"status {status} at allocation {allocations}")] += 1
        if status == 10:
            break
    print(dict(ends))
    return set(ends) <= set(ENDS.values()) and ends.total() > 3 and ("refuses" in ends) == (what == "batch")


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:4], int(sys.argv[4])))
