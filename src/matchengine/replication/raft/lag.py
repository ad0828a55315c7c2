"""Deferred replication: work for which no commit waits is put off while small appends follow each other closely.

An append, its sync and its answer cost the same for one entry as for many.  So:

* voters that a majority does not need get their entries together;
* a new commit index waits for the next entries, which carry it;
* a follower acknowledges new entries before it applies older ones.

Rules of this file.  Nothing is put off for more than ``max_lag_ticks``, and no more than ``max_lag_bytes`` of entries.
To the other servers this looks like a slow network or state machine, so safety does not depend on it.
"""

from __future__ import annotations

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.progress import Progress


def mark_spares(voters: list[Progress], needed: int) -> None:
    """Sort the followers by their logs, and mark those after the ``needed`` ones as spare.

    Of two with the same log, the one that acknowledged it first stays in front.  A spare one takes the place of a
    slower or silent one with its next acknowledgement.
    """
    voters.sort(key=lambda progress: -progress.match)
    for place, progress in enumerate(voters):
        progress.is_spare = place >= needed


def entries_can_wait(core: Core, progress: Progress) -> bool:
    """Whether the entries that this follower has not been sent can wait for more."""
    return (
        progress.is_spare
        and core.now - progress.last_append < core.config.max_lag_ticks
        and core.log.size(progress.next - 1, core.log.last_index) <= core.config.max_lag_bytes
    )


def commit_interval(core: Core, progress: Progress) -> int:
    """The ticks after the last append from which a new commit index is sent alone."""
    interval, lag = core.ticks.commit_interval, core.config.max_lag_ticks
    return max(interval, lag) if progress.append_gap <= lag else interval


def apply_can_wait(core: Core, waited: int) -> bool:
    """Whether a follower has an acknowledgement to give first, although committed entries have ``waited`` for ticks."""
    log = core.log
    return (
        waited < core.config.max_lag_ticks
        and (log.durable < log.last_index or bool(core.outbox.responses))
        and log.size(log.handed, log.commit) <= core.config.max_lag_bytes
    )
