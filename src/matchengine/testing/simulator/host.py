"""A simulated machine: its disk, and how its processes start and end."""

import re
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from pathlib import Path
from typing import Any, Protocol

from matchengine.errors import DataDirError, StorageError
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.types import Configuration, Entry, EntryType, Restored
from matchengine.replication.storage.storage import open_storage
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.invariants import CLEAR_STOP
from matchengine.testing.simulator.services import ServiceNetwork, SimulatedServices
from matchengine.testing.simulator.simulated_disk import SimulatedDisk
from matchengine.testing.simulator.simulated_process import ProcessObserver, SimulatedProcess
from matchengine.testing.simulator.version_1 import as_version_1
from matchengine.venue.journal_keeper import DIRECTORY, MODE_FILE


class End(Enum):
    """How a process ends: by itself or killed (the system goes on), or with the power."""

    KILLED = "killed"
    POWER = "power lost"


class HostObserver(ProcessObserver, Protocol):
    """Hears what happens to machines and their processes."""

    def ended(self, process: SimulatedProcess) -> None:
        """``process`` has ended."""
        ...

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """The node has stopped itself."""
        ...

    def wiped(self, host: SimulatedHost) -> None:
        """The server has an empty disk, on purpose."""
        ...


class SimulatedHost:
    """One machine with the server ``id`` on it; ``first`` is set for those that found the cluster.

    Its ``address`` may be that of a server that was removed.
    """

    def __init__(
        self,
        context: Context,
        observer: HostObserver,
        network: ServiceNetwork,
        server_id: str,
        first: Restored | None,
        address: str = "",
    ) -> None:
        self._context = context
        self._observer = observer
        self._network = network
        self.id = server_id
        self.address = address or f"{server_id}:1"
        self.disk = SimulatedDisk(context.stream("disk", server_id))
        self.disk.latency = context.disk_latency
        self.disk.work_latency = context.work_latency
        self.process: SimulatedProcess | None = None
        #: What the process offers to clients and other nodes.
        self.services: SimulatedServices | None = None
        self.paused = False
        self.resumed_at = 0
        self.backlog: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        #: Whether something was done to the disk that the node need not survive.
        self.is_damaged = False
        #: Why the directory was refused for good: an operator has to replace the node.
        self.damaged = ""
        self.down_until = 0
        #: Whether nobody may start it for now, not even after the last fault.
        self.is_kept_down = False
        #: How the next starts end, one after the other: each at such a call to the disk.
        self.upsets: deque[tuple[End, int]] = deque()
        self._was_older = False
        self._configurations: list[Configuration] = []
        self.tick_us = context.timing.tick_ms * 1000
        self.wall_offset_ns = 0
        self.starts = 0
        #: How often a process has started on the files of a version without a journal.
        self.old_starts = 0
        self.refuses = True
        self._end = End.KILLED
        self._tear = False
        self._first = first

    def now_ns(self) -> int:
        """See :class:`matchengine.replication.replica.contracts.Clock`."""
        return self._context.true_time_ns(self._context.timeline.now) + self.wall_offset_ns

    # --- beginning -------------------------------------------------------------------------

    def start(self) -> None:
        """Start the process, unless it runs, is kept down, or the directory is past help."""
        if self.process is not None or self.is_kept_down or self.damaged:
            return
        self.disk.repair_for_start()
        self._meet_old_files()
        if self.upsets:
            self._end, calls = self.upsets.popleft()
            self.disk.end_after(calls)
        self.starts += 1
        process = SimulatedProcess(self._context, self._observer, self._network, self)
        self.process = process
        self.paused = False
        self.backlog.clear()
        try:
            process.start(self._first)
        except PowerLoss:
            self.fell()
        except StorageError as error:
            self._refused(process, error)
        else:
            self.services = process.services = SimulatedServices(process, self._network)
            self._context.note(self.id, "starts")
            self._context.started(self.id)

    def _meet_old_files(self) -> None:
        """If the last version was an older one, give the files the form in which it has written them.

        A damaged log stays what it is: the old format tells damage from a torn write less well.
        """
        was_older, self._was_older = self._was_older, False
        if not was_older or self.is_damaged:
            return
        self.old_starts += 1
        self.disk.files.remove_directory(Path("/", self.id, DIRECTORY))
        self.disk.files.remove(Path("/", self.id, MODE_FILE))
        if self.disk.files.recast(Path("/", self.id), as_version_1):
            self._context.count("starts on old files")
            self._context.note(self.id, "finds files of version 1")

    def _refused(self, process: SimulatedProcess, error: StorageError) -> None:
        process.ended = True
        self.process = None
        self.disk.files.end_process()
        self._context.note(self.id, f"refuses to start: {error}")
        self._observer.refused(self, error)

    # --- ending ----------------------------------------------------------------------------

    def end_soon(self, end: End, calls: int, *, tear: bool = False) -> None:
        """The process ends at the boundary before one of its next calls to the disk; 0: at once."""
        if self.process is None:
            return
        self._end, self._tear = end, tear
        if calls:
            self.disk.end_after(calls)
        else:
            self.fell()

    def fell(self) -> None:
        """The process has ended."""
        self.configurations()
        process, self.process, self.services = self.process, None, None
        assert process is not None
        process.ended = True
        self.refuses = self._end is End.KILLED
        if self._end is End.POWER:
            self.disk.files.lose_power(self.disk.chance, tear=self._tear)
        else:
            self.disk.files.end_process()
        self._context.note(self.id, f"ends: {self._end.value}")
        self._end, self._tear = End.KILLED, False
        self._observer.ended(process)

    def lose_disk(self) -> None:
        """End the process and lose its disk."""
        self.end_soon(End.POWER, 0)
        self.is_damaged = True
        self.damaged = "the disk is lost"

    def lose_something(self) -> str:
        """Kill the process and remove a part of its files: a start must refuse them, or have all it acknowledged."""
        self.end_soon(End.KILLED, 0)
        description = self.disk.lose_something()
        self.is_damaged |= bool(description)
        return description

    def wipe(self, *, founds_again: bool = False) -> None:
        """The process ends, and the server has an empty disk.

        ``founds_again``: its command line still tells it to found a cluster.
        """
        self.end_soon(End.KILLED, 0)
        self.disk.files, self.disk.has_rot = SimulatedFileSystem(), False
        self.is_damaged, self.damaged = False, ""
        if not founds_again:
            self._first = None
        self._configurations = []
        self._observer.wiped(self)

    def roll_back(self) -> str:
        """Start an older version on files that a newer one has written: it must refuse them, and change nothing."""
        self.end_soon(End.KILLED, 0)
        node_file = Path("/", self.id, "node.json")
        before = self.disk.contents()
        newer = re.sub(rb'"format":\d+', b'"format":9', before[node_file])
        self.disk.overwrite(node_file, newer)
        self.disk.repair_for_start()
        try:
            open_storage(Path("/", self.id), self.id, fs=self.disk.files).close()
        except DataDirError as error:
            text = str(error)
        else:
            text = "nothing"
            self._context.fail(CLEAR_STOP, f"{self.id} takes files of a version that it cannot know")
        self.disk.files.end_process()
        self.disk.overwrite(node_file, before[node_file])
        if self.disk.contents() != before:
            self._context.fail(CLEAR_STOP, f"{self.id} has changed files of a version that it cannot know")
        return f"{self.id} with an older version: {text}"

    def upgrade(self, upsets: Iterable[tuple[End, int]]) -> None:
        """Treat the running version as an older one.  A newer one starts next, and ``upsets`` interrupt its starts."""
        self._was_older = True
        self.upsets = deque(upsets)

    def configurations(self) -> list[Configuration]:
        """Every configuration that this server's log holds or may bring back."""
        if self.process is not None and hasattr(self.process, "replica"):
            core = self.process.replica.core
            held = _configurations(core.log.slice(core.log.commit + 1, core.log.last_index))
            self._configurations = [core.membership.committed, core.membership.latest, *held]
        return self._configurations

    def lose_power(self) -> None:
        """Cut the power now, whether a process runs or not."""
        if self.process is not None:
            self.end_soon(End.POWER, 0)
        else:
            self.disk.files.lose_power(self.disk.chance)

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """The node has stopped itself."""
        if self.process is not process:
            return
        self._context.note(self.id, f"stops: {error}")
        self._observer.stopped(process, error)
        self._end = End.KILLED
        self.fell()

    def pause(self) -> None:
        """Pause the process; events for it wait."""
        self.paused = True

    def resume(self) -> None:
        """Continue the process, with the events that have waited."""
        if not self.paused:
            return
        self.paused = False
        self.resumed_at = self._context.timeline.now
        process, backlog = self.process, self.backlog
        while backlog and process is not None:
            action, args = backlog.popleft()
            self._context.timeline.after(0, process.enter, action, *args)

    @property
    def has_founded(self) -> bool:
        """Whether the command line of the node says that it founds the cluster."""
        return self._first is not None

    @property
    def is_troubled(self) -> bool:
        """Whether a fault of the disk keeps a process from starting for now."""
        return self.disk.is_troubled


def _configurations(entries: Sequence[Entry]) -> list[Configuration]:
    return [decode_configuration(entry.data) for entry in entries if entry.type is EntryType.CONFIGURATION]
