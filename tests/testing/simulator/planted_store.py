"""Bugs in the store, in watches and in timers, which only the store's workload reaches."""

from planting import ELECTIONS, READING, F, Planted, always, crowded, edited, nothing, replaced, several, steady

from matchengine.replication.ingress import linearizable_read
from matchengine.replication.ingress.timers import Timers
from matchengine.replication.ingress.watches import Watches
from matchengine.store import Store
from matchengine.testing.simulator import simulated_process


async def read_at_once(node):
    return await linearizable_read.wait_readable(node, 0)


#: The simulator's own rules for reads see this bug first, so the test leaves them out.
STALE_READS = Planted("a node reads without asking the leader", "thesis 6.4", "linearizable keys",
                      replaced(linearizable_read, "read_index", read_at_once), READING, steps=4000,
                      habits=steady)  # fmt: skip

STORE = (
    # --- keys ---
    Planted("compare-and-set ignores the revision", "", "linearizable keys",
            replaced(Store, "_has_revision", always), (F.KILL,), steps=2000),
    STALE_READS,
    # --- locks and leases ---
    Planted("the newest waiter gets a lock first", "", "rising tokens",
            edited(Store._grant, {".append(lease_id)": ".insert(1, lease_id)"}),
            (F.KILL,), habits=steady, seed=3),
    Planted("a lease that waits for a lock passes its fence", "", "rising tokens",
            edited(Store._check_fence, {'!= "holds"': '== "ended"'}), (F.KILL,), habits=steady, seed=3),
    Planted("the store sets no timer for its leases", "", "expiring leases",
            edited(Store.next_expiry, {"self._as_leases().next_check(Expire())": "None"}), (F.KILL,), steps=2000),
    Planted("a leader does not ask its timers again after a command", "", "timers fire",
            edited(Timers._next_due, {"self._applied != node.applied": "self._applied < 0"}),
            (F.KILL,), steps=2000, seed=2),
    # --- watches ---
    Planted("a watch begins without a linearizable read", "", "ordered watches",
            edited(Watches.serve, {"await read_index(self._node)": "await wait_readable(self._node, 0)"}),
            ELECTIONS, habits=steady),
    Planted("a watched query is evaluated during a command", "", "ordered watches",
            several(edited(Watches.publish, {"await wait_readable(self._node, 0)": "self._node.applied"}),
                    # It needs a long command right behind the one that has woken the watches.
                    replaced(simulated_process, "_LONG_EVERY", 1)),
            (F.SLOW_DISK,), steps=3000, habits=crowded, seed=9),
    Planted("a result that changes while its watcher is busy is not sent", "", "ordered watches",
            edited(Watches.serve, {"sent = result": "sent = watched.result"}), (F.KILL,), habits=steady),
    Planted("a node confirms its watches without evaluating them again", "", "watchers get the newest result",
            replaced(Watches, "_evaluate_all", nothing), (F.KILL,), steps=2000),
)  # fmt: skip
