"""A unit test runs a machine's timers as a node does, moves the clock, and chooses the feature level."""

import math
from collections.abc import Callable
from typing import ClassVar

import pytest

from matchengine import DivergedError, Machine, MachineError, RejectedError, query, timer
from matchengine.testing import CheckedMachine, checked_machine

SECOND_NS = 10**9
START_NS = 10**18


class Agenda(Machine[tuple[str, int] | str, int]):
    """A pair plans an item in so many seconds.  A name does the item, unless that is "stuck"."""

    due_ns: dict[str, int] = {}
    done: list[tuple[str, float, str]] = []

    def execute(self, command):
        now_ns = self.entry.appended_at
        if isinstance(command, tuple):
            self.due_ns[command[0]] = now_ns + command[1] * SECOND_NS
        elif command == "stuck":
            raise RejectedError("stuck")
        else:
            del self.due_ns[command]
            self.done.append((command, (now_ns - START_NS) / SECOND_NS, self.entry.client))
        return now_ns

    @timer
    def first(self):
        return min(((time_ns, name) for name, time_ns in self.due_ns.items()), default=None)

    @query
    def history(self) -> list[tuple[str, float, str]]:
        return self.done


def test_commands_of_timers_are_applied_at_their_times():
    agenda = CheckedMachine(Agenda(), now_ns=START_NS)
    for item in (("c", 60), ("a", 10), ("b", 30)):
        assert agenda.apply(item) == START_NS
    assert agenda.advance(9.5) == []
    assert agenda.advance(20.5) == ["a", "b"]
    assert agenda.query(Agenda.history) == [("a", 10, "timers"), ("b", 30, "timers")]
    assert agenda.apply(("d", 1)) == agenda.now_ns == START_NS + 30 * SECOND_NS


def test_the_clock_advances_from_the_last_command_and_then_stands_still():
    agenda = CheckedMachine(Agenda())
    agenda.apply(("a", 10), appended_at=START_NS)
    assert agenda.advance(10) == ["a"]
    assert agenda.apply(("b", 1)) == START_NS + 10 * SECOND_NS


def test_a_command_with_a_later_time_is_a_pause_after_which_timers_are_late():
    agenda = CheckedMachine(Agenda(), now_ns=START_NS)
    agenda.apply(("a", 10))
    agenda.apply(("b", 10), appended_at=START_NS + 100 * SECOND_NS)
    assert agenda.query(Agenda.history) == []
    agenda.advance(0)
    assert agenda.query(Agenda.history) == [("a", 100, "timers")]


def test_a_command_without_effect_is_repeated_once_a_second():
    agenda = CheckedMachine(Agenda(), now_ns=START_NS)
    agenda.apply(("stuck", 10))
    assert agenda.advance(12.5) == ["stuck"] * 3


def test_timers_see_the_fields_that_the_test_has_set():
    machine = Agenda()
    agenda = CheckedMachine(machine, now_ns=START_NS)
    machine.due_ns["a"] = START_NS
    assert agenda.advance(0) == ["a"]


@pytest.mark.parametrize("seconds", [-1, math.nan, math.inf])
def test_time_advances_only_forwards(seconds):
    with pytest.raises(ValueError, match=f"seconds: {seconds} is negative or not finite"):
        CheckedMachine(Agenda()).advance(seconds)


class Counter(Machine[int, None]):
    """After the first command, its timer does what a test says."""

    alarm: ClassVar[Callable]
    total: int = 0

    def execute(self, number):
        self.total += number

    @timer
    def due(self):
        return self.alarm() if self.total else None


@pytest.mark.parametrize(
    ("alarm", "text"),
    [
        (lambda _: (30 * 1e9, 1), "whole nanoseconds"),
        (lambda _: START_NS, "neither None nor a time"),
        (lambda _: (START_NS, "one"), "is not a command of Counter"),
        (lambda self: (self.entry.appended_at, 1), "LookupError"),
        (lambda _: min([]), "ValueError"),
    ],
)
def test_a_timer_that_would_never_fire_fails_the_command_before_it(monkeypatch, alarm, text):
    monkeypatch.setattr(Counter, "alarm", alarm, raising=False)
    counter = CheckedMachine(Counter())
    for _ in range(2):
        with pytest.raises(MachineError, match=rf"the timer Counter\.due fails.*{text}"):
            counter.apply(1)
    with pytest.raises(MachineError, match=text):
        CheckedMachine(Counter(total=1))


def test_a_timer_must_not_change_the_state(monkeypatch):
    monkeypatch.setattr(Counter, "alarm", lambda self: setattr(self, "total", 0), raising=False)
    with pytest.raises(DivergedError, match=r"the timer Counter\.due has changed Counter\.total"):
        CheckedMachine(Counter()).apply(1)


def test_timers_that_never_pause_fail_instead_of_hanging(monkeypatch):
    monkeypatch.setattr(Counter, "alarm", lambda self: (self.total, 1), raising=False)
    monkeypatch.setattr(checked_machine, "_MAX_COMMANDS_AT_ONCE", 20)
    with pytest.raises(MachineError, match="have sent 20 commands without a pause"):
        CheckedMachine(Counter(total=1)).advance(1)


class Versioned(Machine[None, int]):
    newest_level: ClassVar[int] = 2

    def execute(self, _command):
        return self.entry.level


def test_both_halves_of_an_upgrade_run_on_one_state():
    assert CheckedMachine(Versioned()).apply(None) == 2
    machine = CheckedMachine(Versioned(), level=0)
    assert machine.apply(None) == 0
    machine.raise_level(1)
    assert machine.apply(None) == 1
    for level in (0, 3):
        with pytest.raises(ValueError, match=f"level: {level} is not from 1 to 2"):
            machine.raise_level(level)
    machine.raise_level()
    assert machine.apply(None) == 2
