"""For tests: a :class:`Venue` in the test's own process, the simulator, and the linearizability checker."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from matchengine.testing.venue import Venue

__all__ = ["Venue"]


def __getattr__(name: str) -> Any:
    """Import the venue only when it is asked for: the simulator needs neither its gateways nor their packages."""
    if name != "Venue":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    try:
        from matchengine.testing.venue import Venue  # noqa: PLC0415 - see above
    except ModuleNotFoundError as error:
        error.add_note("Venue needs the extra web: install matchengine[web]")
        raise
    return Venue
