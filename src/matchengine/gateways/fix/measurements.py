"""Counts the messages of FIX clients for the metrics.  It works by rounds, so an executed order costs nothing."""

from collections.abc import Sequence
from typing import Final

from matchengine.exchange.types import Reason
from matchengine.gateways.fix import reports
from matchengine.gateways.measurements import DENIED, LATE, LIMITED, OK, REJECTED, RequestCounts

_OUTCOMES: Final = {reports.LATE: LATE, Reason.ACCOUNT_NOT_GRANTED.name: DENIED, Reason.TOO_FAST.name: LIMITED}


def count_round(counts: RequestCounts, size: int, refusals: Sequence[str], duration_ns: int) -> None:
    """Count ``size`` messages, of which some were refused for these reasons."""
    for reason in refusals:
        counts.outcomes[_OUTCOMES.get(reports.name_in(reason), REJECTED)] += 1
    # A request for trades may be refused after its own round, and a counter must never fall.
    counts.outcomes[OK] += max(0, size - len(refusals))
    counts.durations.add_many(duration_ns, size)
