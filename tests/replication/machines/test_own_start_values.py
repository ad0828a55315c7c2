"""Each machine has its own start values, and a snapshot omits only those that have not changed."""

from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest

from matchengine import Entry, Machine, UnstorableStateError
from matchengine.replication.host.program_digest import program_digest
from matchengine.replication.sessions import SessionMachine


@dataclass
class Plan:
    seats: list[int]


class Sealed(msgspec.Struct, frozen=True):
    seats: list[int]


def hall(kind, start, change=None, **options):
    class Hall(Machine[int, None], **options):
        value: kind = start

        def execute(self, command):
            change(self.value)

    return Hall


def run(machine):
    machine.apply([Entry(1, 1, data=b"1")])
    return machine


STARTS = {
    "defaultdict": (dict[str, float], lambda: defaultdict(int), lambda value: value["ann"]),
    "Counter": (dict[str, int], lambda: Counter(a=1), lambda value: value.update("a")),
    "OrderedDict": (dict[str, int], lambda: OrderedDict(a=1, b=2), lambda value: value.move_to_end("a")),
    "dataclass": (Plan, lambda: Plan([]), lambda value: value.seats.append(1)),
    "in a frozen struct": (Sealed, lambda: Sealed([]), lambda value: value.seats.append(1)),
    "in a tuple": (tuple[list[int]], lambda: ([],), lambda value: value[0].append(1)),
}


@pytest.mark.parametrize("omit_defaults", [False, True])
@pytest.mark.parametrize(("kind", "start", "change"), STARTS.values(), ids=STARTS)
def test_a_change_reaches_the_snapshot_and_the_hash_but_no_other_machine(kind, start, change, omit_defaults):
    machine_class = hall(kind, start(), change, omit_defaults=omit_defaults)
    other = machine_class()
    changed = run(machine_class())
    assert repr(other.value) == repr(machine_class().value) == repr(start())
    snapshot = b"".join(changed.snapshot())
    assert b'"value"' in snapshot
    other.restore([snapshot])
    assert repr(other.value) == repr(changed.value) != repr(start())
    assert other.state_hash() == changed.state_hash()


@pytest.mark.parametrize(("kind", "start"), [each[:2] for each in STARTS.values()], ids=STARTS)
def test_an_unchanged_start_value_is_omitted_as_a_rolling_upgrade_needs(kind, start):
    class Earlier(Machine[int, None]):
        def execute(self, command):
            pass

    machine = hall(kind, start(), omit_defaults=True)()
    assert list(machine.snapshot()) == [b"{}"]
    assert machine.state_hash() == Earlier().state_hash()


def test_a_version_that_hashes_a_changed_start_value_is_told_from_one_that_never_did():
    by_factory = hall(dict[str, int], msgspec.field(default_factory=Counter), omit_defaults=True)
    by_value = hall(dict[str, int], Counter(), omit_defaults=True)
    assert program_digest(SessionMachine(by_value())) != program_digest(SessionMachine(by_factory()))


def test_post_init_of_any_base_runs_once_and_sees_the_copy():
    class Seated:
        __slots__ = ()

        def __post_init__(self):
            self.value.append("host")

    class Inheriting(hall(Any, deque()), Seated):
        pass

    class Extending(Inheriting):
        def __post_init__(self):
            super().__post_init__()
            self.value.append("guest")

    assert [list(kind().value) for kind in (Inheriting, Extending, Inheriting)] == [
        ["host"],
        ["host", "guest"],
        ["host"],
    ]


def test_an_argument_is_not_copied_and_two_fields_still_share_one_start_value():
    start = Plan([])

    class Twice(hall(Plan, start)):
        again: Plan = start

    machine = Twice()
    assert machine.value is machine.again is not start
    given = Plan([])
    assert Twice(given).value is given


CLOSED = Plan([0])
PLANS = {"small": Plan([1])}


def is_closed(plan):
    return plan is CLOSED


@pytest.mark.parametrize("constant", [CLOSED, PLANS["small"]])
def test_a_constant_that_commands_may_recognize_keeps_its_identity(constant):
    assert hall(Plan, constant)().value is constant
    assert hall(Any, defaultdict(list, first=constant))().value["first"] is constant


def test_a_snapshot_does_not_omit_the_change_of_such_a_constant(monkeypatch):
    monkeypatch.setattr(PLANS["small"], "seats", [1])
    machine = hall(Plan, PLANS["small"], lambda plan: plan.seats.append(2), omit_defaults=True)()
    with pytest.raises(UnstorableStateError, match=r"shared default of Hall\.value.* default_factory"):
        run(machine).snapshot()
