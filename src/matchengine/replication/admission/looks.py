"""Pauses between the regular looks of a node, which end together.

Waking an idle process costs more than most looks.  So all that are due in the same quarter of a second share a wake-up.
"""

from __future__ import annotations

import asyncio
from typing import Final

_GRID_S: Final = 0.25


def pause_s(longest_s: float, now_s: float) -> float:
    """The time from ``now_s`` to the last quarter of a second within ``longest_s``; a shorter pause is not changed."""
    return longest_s - (now_s + longest_s) % _GRID_S if longest_s >= _GRID_S else longest_s


async def next_look(longest_s: float) -> None:
    """Sleep for ``longest_s`` at most."""
    await asyncio.sleep(pause_s(longest_s, asyncio.get_running_loop().time()))
