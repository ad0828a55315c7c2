"""The timers with which batches wait for company, on an event loop or in the simulator."""

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

#: How long after one batch the next one follows without a response.  On a local network the response comes sooner, so
#: batches grow as large as they can.  At a distance, waiting for it would cost a second round trip.
MAX_WAIT_S: Final = 0.005


class Timer(Protocol):
    """An action that is due later."""

    def cancel(self) -> None:
        """Drop the action."""
        ...


class Scheduler(NamedTuple):
    """An event loop's ``call_soon``, ``call_later`` and ``time``.

    ``soon`` calls an action when the node has read what has arrived by now.
    """

    soon: Callable[[Callable[[], None]], object]
    later: Callable[[float, Callable[[], None]], Timer]
    now_s: Callable[[], float]
