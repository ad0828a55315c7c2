"""What a running venue tells its user."""

from collections.abc import Callable
from typing import Literal

import msgspec


class VenueEvent(msgspec.Struct, frozen=True, omit_defaults=True):
    """``starting`` tells how far the start is, and ``flow`` what has become of an order flow.

    A ``warning`` comes during the start.  ``restarted`` has the name of a ``process`` and its new ``pid``.
    """

    event: Literal["starting", "warning", "restarted", "flow"]
    text: str
    process: str = ""
    pid: int = 0


type OnEvent = Callable[[VenueEvent], None]
