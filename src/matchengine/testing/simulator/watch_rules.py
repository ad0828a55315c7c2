"""The rule for the updates of watches; that a watcher ends with the newest result is checked by the simulation."""

from matchengine.replication.ingress.watches import Update
from matchengine.replication.machines.ordering import state_json
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.watchers import SimulatedWatcher


class OrderedWatches(Checker):
    """A watch begins with a linearizable read, never goes back, and has the query's result at each index it names."""

    name = "ordered watches"

    def watched(self, watcher: SimulatedWatcher, update: Update) -> None:
        """See :class:`Checker`."""
        told = f"{watcher.node} updates {watcher.id} as of {update.applied}"
        if update.applied < watcher.applied:
            self.broken(f"{told}, after it had a result as of {watcher.applied}")
        if update.applied < watcher.known:
            self.broken(f"{told}, when {watcher.known} was known")
        answer, right = update.answer or watcher.answer, state_json(self.oracle.read(update.applied, watcher.query))
        if answer != right:
            self.broken(f"{told} with {answer!r}, rightly {right!r}")
