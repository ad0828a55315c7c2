"""The rule that a snapshot can hold the state of a :class:`matchengine.Machine` after every command."""

from matchengine.errors import UnstorableStateError
from matchengine.replication.machines.machine import Machine
from matchengine.replication.raft.types import Entry
from matchengine.testing.checked_machine import require_snapshot
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess


class StorableState(Checker):
    """A node would notice such a state only at its next snapshot, and would then continue without one."""

    name = "storable state"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: All nodes have the same state after a command, so the first to execute it is enough.
        self._executions = Executions()

    def executed(self, process: SimulatedProcess, entry: Entry, _answer: bytes) -> None:
        """See :class:`Checker`."""
        if not isinstance(process.user, Machine) or not self._executions.add(process, entry):
            return
        try:
            self.context.program.run(require_snapshot, process.user)
        except UnstorableStateError as error:
            text = entry.data[:200].decode(errors="replace")
            self.broken(f"after the command {text} in entry {entry.index}: {error}")
