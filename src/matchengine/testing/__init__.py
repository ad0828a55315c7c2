"""For tests: a :class:`Venue` in the test's own process, the simulator, and the linearizability checker.

A :class:`CheckedMachine` runs a machine in a unit test.

:func:`redirect_ccxt`, :func:`redirect_python_binance` and :func:`redirect_binance_sdk` point a bot at any web gateway,
and need no extra.
"""

from typing import TYPE_CHECKING, Any

from matchengine.bot_testing.client_addresses import redirect_binance_sdk, redirect_ccxt, redirect_python_binance
from matchengine.testing.checked_machine import CheckedMachine
from matchengine.util.extras import needs_extra

if TYPE_CHECKING:
    from matchengine.bot_testing.venue import Venue

__all__ = ["CheckedMachine", "Venue", "redirect_binance_sdk", "redirect_ccxt", "redirect_python_binance"]


def __getattr__(name: str) -> Any:
    """Import the venue only when it is asked for: the simulator needs neither its gateways nor their packages."""
    if name != "Venue":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    with needs_extra("web"):
        from matchengine.bot_testing.venue import Venue  # noqa: PLC0415 - see above
    return Venue
