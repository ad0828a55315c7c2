"""Counts executions by the bytes of their commands, although every node executes each, and commands may be equal."""

from collections import defaultdict

from matchengine.replication.raft.types import Entry, Index
from matchengine.testing.simulator.simulated_process import SimulatedProcess


class Executions:
    """An execution is known by the index of its entry, and by the number of equal commands before it in that entry."""

    def __init__(self) -> None:
        self._known: defaultdict[bytes, set[tuple[Index, int]]] = defaultdict(set)
        #: What each process has executed of the entry at an index.
        self._newest: dict[SimulatedProcess, tuple[Index, list[bytes]]] = {}

    def add(self, process: SimulatedProcess, entry: Entry) -> bool:
        """Note that ``process`` has executed a command; returns whether it is the first process to get there."""
        index, commands = self._newest.get(process, (0, []))
        if index != entry.index:
            commands = []
            self._newest[process] = entry.index, commands
        execution = (entry.index, commands.count(entry.data))
        commands.append(entry.data)
        known = self._known[entry.data]
        is_new = execution not in known
        known.add(execution)
        return is_new

    def count(self, command: bytes) -> int:
        """How often the log has had this command executed."""
        return len(self._known.get(command, ()))

    def first_index(self, command: bytes) -> Index:
        """The entry of the command's first execution."""
        return min(self._known[command])[0]
