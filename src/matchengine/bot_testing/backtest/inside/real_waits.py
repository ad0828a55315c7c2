"""Waits for descriptors in real time, with the functions that ``select`` had before the bot got the market's clock."""

from __future__ import annotations

import select
from select import select as real_select
from typing import Final

_real_poll: Final = getattr(select, "poll", None)
#: Windows has no ``poll``.
POLL_IN: Final[int] = getattr(select, "POLLIN", 0)


def really_readable(descriptors: list[int], timeout_s: float | None) -> list[int]:
    """The descriptors that have something to read, after waiting up to ``timeout_s`` of real time for one."""
    if _real_poll is None:
        return real_select(descriptors, [], [], timeout_s)[0]
    poll = _real_poll()  # `select` takes no descriptor above 1023
    for each in descriptors:
        poll.register(each, POLL_IN)
    return [each for each, _ in poll.poll(None if timeout_s is None else timeout_s * 1000)]
