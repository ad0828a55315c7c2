"""Every planted bug is caught for its own reason, and no other failure passes for it."""

import pytest
from planted import PLANTED, check_caught
from planting import Planted, around, edited, nothing

from matchengine.replication.replica.applier import Applier
from matchengine.testing.simulator.invariants import CLEAR_STOP, PROGRESS, UNEXPECTED
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.testing.simulator.witness import Witness


@pytest.mark.ci
@pytest.mark.parametrize("planted", PLANTED, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted: Planted) -> None:
    check_caught(planted)


def bug(plant, caught_by, saying=""):
    return Planted("a bug", "", caught_by, plant, (), nodes=1, steps=300, seeds=1, saying=saying)


def rejected(reason):
    return pytest.raises(pytest.fail.Exception, match=reason)


@pytest.mark.parametrize(
    ("plant", "error"),
    [
        (edited(Applier._note, {"entries[-1].term": "entries[0].trem"}), "AttributeError.*trem"),
        (edited(Applier._note, {"entries[-1].term": "entreis[0].term"}), "NameError.*entreis"),
        (around(Applier, "_note", lambda _original, applier, *_: applier.trem), "AttributeError.*trem"),
        (around(Applier, "_note", lambda original, *_: original()), "TypeError.*missing"),
    ],
    ids=["edited attribute", "edited name", "wrapped attribute", "wrapped call"],
)
def test_a_slip_in_a_plant_fails_its_test(plant, error):
    """The slip would stop the node, which is just what this plant expects."""
    with rejected(f"itself is broken: {error}"):
        check_caught(bug(plant, CLEAR_STOP, "stops"))


def test_a_slip_fails_its_test_although_the_product_carries_on():
    """A snapshot that fails stops no node and breaks no rule."""
    plant = around(Witness, "snapshot", lambda _original, witness: witness.trem)
    with rejected("itself is broken: AttributeError"):
        check_caught(bug(plant, PROGRESS, "owes an operator a snapshot"))


def divide_by_zero(*_arguments):
    return 1 // 0


@pytest.mark.parametrize(
    ("plant", "rule"),
    [
        (around(Applier, "_note", divide_by_zero), CLEAR_STOP),
        (around(SimulatedProcess, "_ticked", divide_by_zero), UNEXPECTED),
    ],
    ids=["stops", "raises"],
)
def test_a_node_that_stops_or_raises_has_the_error_that_the_plant_names(plant, rule):
    check_caught(bug(plant, rule, "ZeroDivisionError"))
    with rejected("another complaint"):
        check_caught(bug(plant, rule, "IndexError"))
    with rejected("name the complaint"):
        check_caught(bug(plant, rule))
    with rejected("another rule"):
        check_caught(bug(plant, "durability"))


def test_a_plant_that_does_no_harm_fails_its_test():
    with rejected("saw nothing"):
        check_caught(bug(nothing, "durability"))
