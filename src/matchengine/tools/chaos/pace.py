"""Fits the load of a run to its machine.

All clients of a run share one event loop.  If they ask more of it than it can do, their calls time out although the
cluster works, and each timeout costs new connections, so that the loop never catches up.

Clients notice only the lateness of their own loop, so they must run short of processor time before the nodes do.
A leader that runs short first spends its time on calls that have expired, and on the clients' searches for it.
"""

import asyncio
import contextlib
import os
import time
from pathlib import Path
from typing import Final

#: About the number of the loop's turns that a request with a new connection takes.
_TURNS: Final = 30
_MAX_EXTRA_S: Final = 4.0
#: This gives a node 2.4 times the share of a client.  Much more would let the nodes starve the clients.
_NICE: Final = -4


async def pace(seconds: float) -> None:
    """Wait between two requests of a client, and longer when the loop is late."""
    due_s = time.monotonic() + seconds
    await asyncio.sleep(seconds)
    late_s = time.monotonic() - due_s
    await asyncio.sleep(min(_TURNS * late_s, _MAX_EXTRA_S))


def give_precedence(pid: int) -> None:
    """Let a process that has just begun a session of its own run before others, if the system permits that."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, pid, _NICE)  # type: ignore[attr-defined, unused-ignore]
    # Linux may divide the processors among sessions first, and then only the session's nice value counts.
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(_NICE), encoding="ascii")
