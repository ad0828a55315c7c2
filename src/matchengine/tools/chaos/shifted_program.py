"""The command ``matchengine`` with clocks that a file shifts: ``python -P shifted_program.py FILE LOOP ARGUMENTS``.

Rules of this file.  It runs as a script and imports the package last, because modules keep the functions of ``time``.
The file has two integers of 64 bits, the nanoseconds that are added to the wall clock and to the monotonic clock.
"""

import mmap
import sys
import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path


def _shifted(read_ns: Callable[[], int], shifts_ns: memoryview, place: int) -> Callable[[], int]:
    def read_shifted_ns() -> int:
        while True:
            shift_ns = shifts_ns[place]
            now_ns = read_ns()
            # After a suspension between the two reads, their sum would be a time that the clock never showed.
            if shift_ns == shifts_ns[place]:
                return now_ns + shift_ns

    return read_shifted_ns


def _main() -> int:
    path = Path(sys.argv.pop(1))
    loop = sys.argv.pop(1)
    with path.open("r+b") as file:
        shifts_ns = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
    wall_ns = _shifted(time.time_ns, shifts_ns, 0)
    monotonic_ns = _shifted(time.monotonic_ns, shifts_ns, 1)
    vars(time).update(time_ns=wall_ns, time=lambda: wall_ns() / 1e9)
    vars(time).update(monotonic_ns=monotonic_ns, monotonic=lambda: monotonic_ns() / 1e9)
    # That module evades the patches of tests, but these clocks stand for the machine's.
    real_time = import_module("matchengine.util.real_time")
    vars(real_time).update(_TIME=time, monotonic=time.monotonic, monotonic_ns=monotonic_ns)
    if loop == "asyncio":
        sys.modules["uvloop"] = None  # type: ignore[assignment]
    return int(import_module("matchengine.cli.main").main())


if __name__ == "__main__":
    sys.exit(_main())
