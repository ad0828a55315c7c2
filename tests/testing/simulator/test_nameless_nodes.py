"""Simulated clusters with nodes like HashiCorp Raft before 1.3.7.

Such a node announces its address but no id, and nothing at all in TimeoutNow.  It neither asks for pre-votes nor knows
the question.  tests/replication/raft/test_nameless_servers.py has the single rules.
"""

import pytest
from planted import plain
from planting import F, around, replaced, steady_short, with_habits

from matchengine.replication.raft import raft
from matchengine.replication.raft.messages import RequestPreVote, TimeoutNow
from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.simulated_network import Inbound, SimulatedNetwork
from tiers import nightly

#: No node takes the address of another, which is all that tells these nodes apart.
FAULTS = (
    *(F.LOSS, F.DUPLICATION, F.REORDERING, F.PARTITION),
    *(F.KILL, F.POWER, F.PAUSE, F.HANGING_DISK),
    *(F.MEMBERSHIP, F.TRANSFER, F.SNAPSHOT),
)
#: The nodes from n4 on join later, without a configuration.
OLD_NODES = {
    "one": lambda node: node == "n1",
    "majority": lambda node: node in ("n2", "n3"),
    "all": lambda node: True,
}


def simulate(patch, is_old, seed):
    def receive(original, inbound, network, call, receiver, names):
        if is_old(call.sender.id):
            _, address = names
            names = ("", "" if isinstance(call.request, TimeoutNow) else address)
        original(inbound, network, call, receiver, names)

    def send(original, network, sender, to, request, outcome):
        has_old_end = is_old(sender.id) or is_old(to.id)
        # An old candidate stands at once, whereas an old voter has to be reached before it can refuse the question.
        is_answered = is_old(sender.id) or network.reaches(sender.id, to.id)
        if isinstance(request, RequestPreVote) and has_old_end and is_answered:
            network.context.timeline.after(0, sender.enter, lambda: outcome.unanswered(too_old=True))
        else:
            original(network, sender, to, request, outcome)

    around(Inbound, "__init__", receive)(patch)
    around(SimulatedNetwork, "send", send)(patch)
    with_habits(plain)(patch)
    with_habits(steady_short)(patch)
    return run(Plan(seed, steps=4000, nodes=3, faults=FAULTS))


@pytest.mark.parametrize("seed", [1, *nightly([0, 2, 3, 4])])
@pytest.mark.parametrize("old", OLD_NODES)
def test_every_rule_holds_with_nodes_that_announce_no_id(monkeypatch, old, seed):
    assert simulate(monkeypatch, OLD_NODES[old], seed).failure is None


@pytest.mark.ci
def test_a_core_that_knows_no_node_by_its_address_is_noticed(monkeypatch):
    replaced(raft, "identified", lambda _core, received: received)(monkeypatch)
    failure = simulate(monkeypatch, OLD_NODES["all"], 0).failure
    assert str(failure).startswith("progress: a client gets no answers")
