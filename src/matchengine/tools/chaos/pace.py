"""Fits the load of a run to its machine.

All clients of a run share one event loop.  If they ask more of it than it can do, their calls time out although the
cluster works, and each timeout costs new connections, so that the loop never catches up.
"""

import asyncio
import time
from typing import Final

#: About the number of the loop's turns that a request with a new connection takes.
_TURNS: Final = 30
_MAX_EXTRA_S: Final = 4.0


async def pace(seconds: float) -> None:
    """Wait between two requests of a client, and longer when the loop is late."""
    due_s = time.monotonic() + seconds
    await asyncio.sleep(seconds)
    late_s = time.monotonic() - due_s
    await asyncio.sleep(min(_TURNS * late_s, _MAX_EXTRA_S))
