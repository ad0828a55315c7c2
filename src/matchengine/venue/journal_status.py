"""The status of a journal as a message, and in words for the log of a node and for commands."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from matchengine.v1.journal_pb2 import IndexRange, JournalStatus
from matchengine.venue.journal.journal import Journal

#: For the log and the snapshots.  ``ops/alerts.yml`` has the same.
_RESERVE_BYTES: Final = 2 * 10**9
_RANGES_NAMED: Final = 3


def status_message(journal: Journal, index: int) -> JournalStatus:
    """What the journal has when ``index`` is applied; without the fields that only its node knows."""
    found = journal.status()
    return JournalStatus(
        complete_after=found.complete_after,
        complete_since=found.complete_since,
        missing=[IndexRange(after=gap.after, until=gap.until) for gap in found.missing],
        durable=found.durable,
        index=index,
        bytes=found.disk_bytes,
        dropped=journal.view.dropped,
    )


def completeness(status: JournalStatus) -> str:
    """From when on nothing is missing, rounded up to a second."""
    if not status.complete_since:
        return "complete"
    return f"complete since {datetime.fromtimestamp(-(-status.complete_since // 10**9), UTC):%Y-%m-%dT%H:%M:%SZ}"


def summary(status: JournalStatus) -> str:
    """Completeness and size."""
    if not status.is_on_disk:
        return f"journal off; memory is {completeness(status)}"
    limit = f" of {_mib(status.max_bytes)}" if status.max_bytes else ""
    return f"journal {completeness(status)}, {_mib(status.bytes)}{limit} MiB; {_mib(status.free_bytes)} MiB free"


def missing_entries(status: JournalStatus) -> str:
    """The missing ranges; empty if there are none."""
    ranges = [f"{each.after + 1} to {each.until}" for each in status.missing[:_RANGES_NAMED]]
    more = f", and {len(status.missing) - len(ranges)} more ranges" if len(status.missing) > len(ranges) else ""
    return f"entries {', '.join(ranges)}{more}" if ranges else ""


def lack_of_room(status: JournalStatus) -> str:
    """A warning if the disk is full before the retention deletes anything, or soon; otherwise empty."""
    needed = max(0, status.max_bytes - status.bytes) + _RESERVE_BYTES
    if not status.is_on_disk or status.free_bytes >= needed:
        return ""
    return (
        f"the disk has {_mib(status.free_bytes)} MiB free, and journal and log may need {_mib(needed)} more; "
        "make room, or lower --journal-size"
    )


def _mib(size: int) -> str:
    return f"{-(-size // 2**20):,}"
