"""What a gateway measures for its metrics.

Rules of this file.  The outcomes are a fixed set, so no client can add a value to a label.
"""

from typing import Final, NamedTuple

from matchengine.util.histogram import Histogram

OK: Final = "ok"
REJECTED: Final = "rejected"
DENIED: Final = "denied"
LIMITED: Final = "limited"
LATE: Final = "late"
OVERLOADED: Final = "overloaded"
FAILED: Final = "failed"


class RequestCounts:
    """The finished requests of a gateway, by outcome and by duration."""

    def __init__(self) -> None:
        # Prometheus sees the first increase only of a counter that it has seen at 0.
        self.outcomes = dict.fromkeys((OK, REJECTED, DENIED, LIMITED, LATE, OVERLOADED, FAILED), 0)
        self.durations = Histogram()

    def add(self, outcome: str, duration_ns: int) -> None:
        """Count one request."""
        self.outcomes[outcome] += 1
        self.durations.add(duration_ns)

    def add_overloaded(self) -> None:
        """Count a request that was refused at once, because the gateway has too many connections."""
        self.outcomes[OVERLOADED] += 1


class GatewayFigures(NamedTuple):
    """A gateway at one moment; :mod:`.metrics` explains the figures.  None stands for a figure that it lacks."""

    requests: RequestCounts
    sessions: int
    pending_requests: int
    #: In seconds since the epoch, by label.
    certificate_ends: dict[str, float]
    oldest_pending_s: float | None = None
