"""Bugs in how a node that has lost its disk finds out what it owes, and in how it keeps to that."""

from planting import F, Planted, always, edited, like, long_logs, replaced, steady

from matchengine.replication.raft import voting
from matchengine.replication.raft.candidacy import Candidacy
from matchengine.replication.raft.core import Core
from matchengine.replication.raft.debt import Debt
from matchengine.replication.raft.log import RaftLog
from matchengine.replication.raft.recall import PeerReport, Recall
from matchengine.replication.replica.recall_loop import RecallLoop
from matchengine.testing.simulator import simulated_process
from matchengine.testing.simulator.timeline import MS
from matchengine.testing.simulator.world import World

WIPES = (F.AMNESIA,)
#: Few commands leave more of the steps for faults.
forgetful = like(fault_gap_us=300 * MS, think_us=400 * MS, burst=2, client_count=2, learners=0)
without_the_rule = replaced(simulated_process, "in_doubt", lambda restored: restored)


def slow_catch_up(world: World) -> None:
    """A wiped node gets the whole log, entry by entry."""
    long_logs(world)
    forgetful(world)
    world.limits["max_append_entries"] = 1


grown = like(slow_catch_up, grows=True)
among_strangers = like(forgetful, has_strangers=True)

DEBTS = (
    Planted("an empty node takes part at once", "", "kept promises",
            without_the_rule, WIPES, habits=forgetful),
    Planted("a node in debt votes for a log that is behind its debt", "", "kept promises",
            edited(voting._deserves_vote, {"< core.debt": "< Position(0, 0)"}),
            WIPES, habits=slow_catch_up, saying="votes for .* with a log that lacks", seed=27),
    Planted("a node in debt stands for election", "", "leader completeness",
            edited(Candidacy.is_electable, {" and has_paid_debt": ""}),
            WIPES, habits=grown, seed=7),
    Planted("the vote of the recalled term is not spent", "", "kept promises",
            edited(Debt.recalled, {"SPENT_VOTE": "''"}), WIPES, habits=forgetful, saying="could vote again"),
    Planted("a node that starts in debt trusts the members in its own log", "", "kept promises",
            edited(RecallLoop.begin, {"== UNKNOWN_DEBT": "!= NO_DEBT"}),
            WIPES, habits=grown, saying="neither holds nor owes", seed=3),
    Planted("a restart ends the debt", "", "kept promises",
            edited(Core.__init__, {"restored.hard_state.debt": "restored.hard_state.debt if not restored.entries[1:] "
                                                               "else HardState().debt"}),
            WIPES, habits=slow_catch_up, seed=21),
    Planted("one witness is enough", "", "kept promises",
            edited(Recall.conclusion, {
                "has_previous_witnesses and is_quorum(witnesses, self._others_in(best.configuration))": "witnesses",
            }),
            WIPES, habits=forgetful, saying="neither holds nor owes", seed=7),
    Planted("a node without data counts as a witness", "", "kept promises",
            replaced(PeerReport, "is_witness", property(lambda _report: True)),
            WIPES, 5, habits=forgetful, saying="neither holds nor owes", seed=29),
    Planted("the members in another node's catching-up log are trusted", "", "kept promises",
            edited(Recall.conclusion, {" and self._is_vouched_for(best)": ""}),
            WIPES, 5, habits=grown, saying="neither holds nor owes"),
    Planted("an empty node believes the report of any caller", "", "own cluster",
            replaced(Recall, "_is_of_own_cluster", always), WIPES, habits=among_strangers),
    Planted("the held calls of another cluster are handled", "", "own cluster",
            edited(Debt.strangers_named, {"event.addresses": "frozenset()"}), WIPES, habits=among_strangers),
    Planted("all entries found at a start count as applied", "", "clear stop",
            edited(RaftLog.__init__, {"= restored.applied.index": "= self.last_index"}),
            (F.SUCCESSION, F.KILL), habits=steady, saying="is committed here with another term", seed=16),
)  # fmt: skip
