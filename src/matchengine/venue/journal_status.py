"""The status of a journal as a message, and in words for the log of a node and for commands."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

from matchengine.exchange.types import MAX_INT64
from matchengine.v1.journal_pb2 import IndexRange, JournalStatus
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.ranges import Bounds, Ranges, difference, intersection

#: For the log and the snapshots.  ``ops/alerts.yml`` has the same.
_RESERVE_BYTES: Final = 2 * 10**9
_RANGES_NAMED: Final = 3


def status_message(journal: Journal, index: int) -> JournalStatus:
    """What the journal has when ``index`` is applied; without the fields that only its node knows."""
    view = journal.view
    status = JournalStatus(
        complete_after=view.gaps[-1].until if view.gaps else 0,
        complete_since=view.complete_since(view.gaps),
        missing=_messages(difference(view.missing, view.accepted)),
        accepted=_messages(intersection(view.missing, view.accepted)),
        unrecorded=_messages(intersection(view.missing, view.unrecorded)),
        without_checkpoint=_messages(view.without_checkpoint),
        durable=view.durable,
        index=index,
        bytes=view.disk_bytes,
        dropped=view.dropped,
    )
    if (retention := journal.retention) is not None:
        status.is_on_disk = True
        status.max_bytes = 0 if retention.max_bytes == MAX_INT64 else retention.max_bytes
        status.max_age = 0 if retention.max_age_ns == MAX_INT64 else retention.max_age_ns
    return status


def _messages(ranges: Iterable[Bounds]) -> list[IndexRange]:
    return [IndexRange(after=each.after, until=each.until) for each in ranges]


def lost(status: JournalStatus) -> Ranges:
    """The entries that were recorded and that no member has, unless an operator has accepted that."""
    return () if status.is_repairing else difference(status.missing, status.unrecorded)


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


def entries_text(ranges: Sequence[Bounds]) -> str:
    """The first and the last entry of the first few ranges; empty if there are none."""
    named = [f"{each.after + 1} to {each.until}" for each in ranges[:_RANGES_NAMED]]
    more = f", and {len(ranges) - len(named)} more ranges" if len(ranges) > len(named) else ""
    return f"entries {', '.join(named)}{more}" if named else ""


def gap_lines(status: JournalStatus) -> list[str]:
    """A sentence for each kind of entries that the journal lacks within its retention, or cannot execute again."""
    kinds: list[tuple[Sequence[Bounds], str]]
    if status.is_repairing:
        kinds = [(status.missing, "its journal lacks {}, and asks the other members for them")]
    else:
        never = intersection([*status.missing, *status.accepted], status.unrecorded)
        kinds = [
            (lost(status), "{} of its journal are lost: no member has them"),
            (difference(status.accepted, never), "{} of its journal are lost; an operator has accepted that"),
            (never, "its journal lacks {}, which no member has recorded"),
            (status.without_checkpoint, "its journal has no checkpoint from which {} can be audited"),
        ]
    return [text.format(entries_text(ranges)) for ranges, text in kinds if ranges]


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
