"""The clocks of one host, which faults shift."""

import mmap
import sys
from pathlib import Path
from typing import Final

_SCRIPT: Final = Path(__file__).with_name("shifted_program.py")
_FILE_BYTES: Final = 16
_WALL: Final = 0
_MONOTONIC: Final = 1


class HostClocks:
    """``program`` is the command ``matchengine`` with these clocks, whose shifts are in the file ``path``.

    A program that ``may_be_suspended`` runs on asyncio's own event loop, because uvloop's timers would not stand.
    """

    def __init__(self, path: Path, *, may_be_suspended: bool) -> None:
        loop = "asyncio" if may_be_suspended else "any"
        self.program = (sys.executable, "-P", str(_SCRIPT), str(path), loop)
        path.write_bytes(bytes(_FILE_BYTES))
        with path.open("r+b") as file:
            self._shifts_ns = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")

    def set_wall_clock(self, ahead_s: float) -> None:
        """Let the wall clock be so far ahead of the true time."""
        self._shifts_ns[_WALL] = int(ahead_s * 1e9)

    def omit(self, stopped_s: float) -> None:
        """Take a time out of the monotonic clock.  The program is stopped, and has been for at least so long."""
        self._shifts_ns[_MONOTONIC] -= int(stopped_s * 1e9)
