"""Bugs in a client's way from node to node: in the choice of a node, in giving up, and in believing a gap."""

from planting import F, Planted, edited, like

from matchengine.replication.client.reads.route import ReadRoute as Route
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.testing.simulator.invariants import GAPS, NEXT_NODE, STATED_CAUSE, TIMEOUTS
from matchengine.testing.simulator.timeline import MS, SECOND

OUTAGES = (F.PARTITION, F.KILL, F.PAUSE)
#: Few commands, so that a run has much time for faults.
routed = like(has_routed_clients=True, think_us=2 * SECOND, burst=4, fault_gap_us=500 * MS, grows=False, learners=0)


def forgetful(world) -> None:
    routed(world)
    world.think_us = 400 * MS
    world.policy = SnapshotPolicy(entries=4)
    world.limits |= {"trailing_entries": 0, "max_trailing_bytes": 0}


def bug(name, caught_by, function, changes, seed=0):
    habits = forgetful if caught_by == GAPS else routed
    return Planted(name, "", caught_by, edited(function, changes), OUTAGES, steps=4000, habits=habits, seed=seed)


ROUTES = (
    # --- the next node ---
    bug("a failure hides a cancellation, and the read is tried again", NEXT_NODE,
        Route.failed, {"if is_cancelled:": "if False:"}, seed=4),
    bug("a new round asks a node that still has the read", NEXT_NODE,
        Route.begin_round, {" and each not in self._asked": ""}),
    bug("a quiet stream waits for a heartbeat that comes after its timeout", NEXT_NODE,
        Route.quiet_s, {"if 2 * heartbeat_s <= self.timeout_s": "if True"}),
    bug("a quiet stream stays although only another node has answered", NEXT_NODE,
        Route.vouched, {"return witness == address": "return True"}),
    # --- giving up ---
    bug("each failure lets the timeout begin again", TIMEOUTS,
        Route.failed, {"self._has_failure = True": "self._has_failure = True; self._heard_s += 0.1"}, seed=1),
    bug("the timeout of a stream counts from its beginning", TIMEOUTS,
        Route.heard, {"self._begin_timeout(now_s)": "self._begin_timeout(self._heard_s)"}, seed=8),
    bug("a quiet stream fails although its node answers probes", TIMEOUTS,
        Route.vouched, {"min(now_s, self._responded_s + max_silence_s)": "self._heard_s"}, seed=1),
    bug("a node is said to hang because the timeout falls into its retry", STATED_CAUSE,
        Route.hanging, {" if self._is_slow.get(address, True)": ""}, seed=2),
    bug("a node whose retry hangs is not said to hang", STATED_CAUSE,
        Route.slow, {"self._is_slow[address] = True": "pass"}, seed=4),
    bug("the reason of failures is dropped if the timeout falls into a retry", STATED_CAUSE,
        Route.must_explain_failures, {"self._has_failure or bool(self.stated_reason()) or ": ""}, seed=2),
    bug("a node that is down hides what a running node has said", STATED_CAUSE,
        Route.failed, {"reason or self._reason": "reason"}, seed=3),
    # --- gaps ---
    bug("the gap of the first node is believed", GAPS,
        Route.has_asked_all, {"return all(": "return True or all("}),
    bug("one failure of a node lets a stream skip what that node has", GAPS,
        Route.has_asked_all, {">= self._max_failures": ">= 1"}, seed=6),
    bug("failures from before a gap count against a node", GAPS,
        Route.lacks, {"self._failures.clear()": "pass"}, seed=1),
    bug("a node that is down keeps the others from reporting a gap", GAPS,
        Route.has_asked_all, {">= self._max_failures": ">= 10**9"}, seed=8),
    bug("the last node is believed, not the one that keeps most", GAPS,
        Route.judge_gap, {"gap.keeps_most(address)": "address"}),
    bug("what nodes have said about one gap counts for the next", GAPS,
        Route.reached, {"self._gap = None": "pass"}, seed=5),
)  # fmt: skip
