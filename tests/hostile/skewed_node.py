"""``matchengine`` with a clock that jumps at each SIGURG: to a day ahead, to a day behind, and so on."""

import itertools
import runpy
import signal
import time

DAY_NS = 86_400 * 10**9
OFFSETS_NS = itertools.cycle((DAY_NS, -DAY_NS))
true_time_ns = time.time_ns


def jump(*_: object) -> None:
    offset_ns = next(OFFSETS_NS)
    time.time_ns = lambda: true_time_ns() + offset_ns
    time.time = lambda: time.time_ns() / 1e9


if __name__ == "__main__":
    signal.signal(signal.SIGURG, jump)
    runpy.run_module("matchengine.cli.main", run_name="__main__")
