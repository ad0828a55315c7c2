"""What users test a machine with fails at the first command after which no snapshot can hold the state."""

import pytest

from matchengine import Machine, RejectedError, UnstorableStateError
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.testing import CheckedMachine
from matchengine.testing.simulator import Plan, run

FAULTY = 1_000_003


class Names(Machine[int, str]):
    """The command ``FAULTY`` leaves None in a field for strings, which the next command mends."""

    last: str = ""

    def execute(self, number):
        self.last = None if abs(number) == FAULTY else str(number)
        if number < 0:
            raise RejectedError("negative")
        return f"{number}"


class Stamps(Machine[set[int], tuple[int, int, str, int, bool]]):
    def execute(self, command):
        entry = self.entry
        return entry.index, entry.appended_at, entry.client, entry.library_level, isinstance(command, set)


class Sieve(Machine[int, int]):
    """A restored set has a smaller table than one that has shrunk, and so another order."""

    recent: set[int] = set()

    def execute(self, number):
        self.recent = set(range(number, number + 200))
        for each in range(number, number + 200):
            if each % 41:
                self.recent.remove(each)
        return len(self.recent)


class Workload:
    queries = 1

    def __init__(self, machine):
        self.machine = machine

    def command(self, _chance, client, number, _known):
        return b"%d" % (client * 1_000_000 + number)

    def read(self, machine, _query):
        return machine.state_hash()


def test_a_command_is_executed_as_on_a_node():
    stamps = CheckedMachine(Stamps())
    assert stamps.apply([1], appended_at=5, client="me") == (1, 5, "me", NEWEST_LIBRARY_LEVEL, True)
    index, now_ns, *_ = stamps.apply({1})
    assert index == 2
    assert now_ns > 10**18
    with pytest.raises(TypeError, match="is not a command of Stamps"):
        stamps.apply("text")


@pytest.mark.parametrize("command", [FAULTY, -FAULTY])
def test_a_unit_test_fails_at_the_command_even_if_it_is_rejected(command):
    names = CheckedMachine(Names())
    assert names.apply(1) == "1"
    with pytest.raises(RejectedError, match="negative"):
        names.apply(-1)
    with pytest.raises(UnstorableStateError, match=r"\.last"):
        names.apply(command)


def test_the_simulator_fails_at_the_command_although_the_next_one_would_hide_it():
    failure = run(Plan(seed=1, steps=2000, nodes=3, faults=()), Workload(Names)).failure
    assert failure.invariant == "storable state"
    assert failure.text.startswith(f"after the command {FAULTY} in entry ")
    assert ".last" in failure.text


def test_the_simulator_takes_sets_in_any_order_as_equal():
    assert run(Plan(seed=1, steps=1500, nodes=3), Workload(Sieve)).failure is None
