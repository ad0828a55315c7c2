"""Takes trial snapshots of a ``Machine`` after a node's first commands, and warns if its state cannot be stored.

The first real snapshot is taken only after thousands of commands, by which time the program may be in production.

Rules of this file.  A trial stores nothing, and never stops the node.  Commands wait during a trial, so the trials end
for good once the state is no longer small, or their time budget is used up.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from matchengine.errors import MatchEngineError, UnstorableStateError
from matchengine.replication.host.group import Group
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.machines.sizes import is_small
from matchengine.replication.sessions import SessionMachine

logger = logging.getLogger(__name__)

#: The delays from a new entry to its trial.  Each is twice the last, so a few trials cover the first minutes of use.
_PAUSES_S: Final = tuple(0.25 * 2**number for number in range(11))
#: The CPU time budget for all trials together.  Even a small state can be slow to snapshot, because of a
#: ``__post_init__`` or a constant table.
_MAX_TIME_S: Final = 0.5


class StateTrial:
    """The trials of the ``machine`` of ``group``."""

    def __init__(self, group: Group, machine: Machine[Any, Any]) -> None:
        self._group = group
        self._machine = machine
        self._tried_index = 0
        self._spent_s = 0.0
        self._has_ended = False
        codec_of(type(machine)).class_state.accept_settings()

    async def keep_trying(self) -> None:
        """Run the trials in the background, until they end or the task is cancelled."""
        for pause_s in _PAUSES_S:
            with suppress(MatchEngineError):  # the node is restoring a snapshot, or stopping
                await self._group.wait_beyond(self._tried_index)
                await asyncio.sleep(pause_s)
                # Reads wait too, because a query may add a key to a defaultdict for a moment.
                self._tried_index, _ = await self._group.examine_copy(self._try_in_pause)
            if self._has_ended:
                return
        self._has_ended = True

    def _try_in_pause(self) -> Callable[[], None]:
        self._try()
        return lambda: None

    def _try(self) -> None:
        began_s = time.thread_time()
        has_passed = False
        with suppress(Exception):  # the program's objects may raise anything, and a real snapshot will report that
            has_passed = is_small(self._machine) and self._takes_snapshot()
        self._spent_s += time.thread_time() - began_s
        self._has_ended = not has_passed or self._spent_s > _MAX_TIME_S

    def _takes_snapshot(self) -> bool:
        try:
            self._machine.snapshot()
        except UnstorableStateError as error:
            logger.warning(
                "node %(node)s has tried a snapshot, which failed: %(fault)s. With such a state the node serves, but "
                "makes no backup, and its log grows without end (docs/reference/machines.md, Snapshots)",
                {"node": self._group.config.id, "fault": str(error)},
            )
            return False
        return True


def state_trial_of(group: Group) -> StateTrial | None:
    """The trials for ``group``; None if the program has its own snapshot method, which may be slow or have effects."""
    sessions = group.machine
    if not isinstance(sessions, SessionMachine) or not isinstance(sessions.inner, Machine):
        return None
    has_checked_snapshots = codec_of(type(sessions.inner)).has_checked_snapshots
    return StateTrial(group, sessions.inner) if has_checked_snapshots else None
