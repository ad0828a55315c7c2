"""Which commands of timers a node applies, and when."""

from itertools import count

import pytest
from msgspec.structs import astuple

from matchengine import Entry, Machine, SessionRefusedError, UnknownOutcomeError, timer
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.timers import Timers
from matchengine.replication.machines.timers import REPEAT_NS, Alarms, timers_of
from matchengine.replication.sessions import SessionLimits, SessionMachine, command_envelope


class Agenda(Machine[str, None]):
    """A command removes the item of its name, unless that is "stuck"."""

    items: dict[str, int] = {}
    done: list[str] = []

    def execute(self, name: str) -> None:
        self.done.append(name)
        if name != "stuck":
            del self.items[name]

    @timer
    def first(self) -> tuple[int, str] | None:
        return min(((time_ns, name) for name, time_ns in self.items.items()), default=None)

    @timer
    def last(self) -> tuple[int, str] | None:
        return max(((time_ns, name) for name, time_ns in self.items.items()), default=None)


class Node:
    """A leader that applies each entry at once."""

    is_leader = machine_is_readable = True

    def __init__(self, items, **options):
        self.agenda = Agenda(items)
        self.machine = SessionMachine(self.agenda, **options)
        self.applied = self.now_ns = 0
        alarms = Alarms(timers_of(self.agenda), self.machine.context, pytest.fail)
        self.timers = Timers(self, self.machine, alarms, lambda: self.now_ns, count(1).__next__)

    async def propose_envelope(self, envelope):
        self.applied += 1
        return Outcome(self.applied, *self.machine.apply([Entry(self.applied, 1, data=envelope)]))

    def propose_command(self, command):
        return self.propose_envelope(command_envelope(*astuple(command)[:4]))

    async def read_index(self):
        return self.applied

    async def done_at(self, now_ns):
        self.now_ns = now_ns
        await self.timers.poll()
        return self.agenda.done


async def test_commands_are_applied_when_they_are_due_in_the_order_of_their_times():
    node = Node({"b": 20, "a": 10, "c": 30})
    assert (await node.done_at(9), node.applied) == ([], 0)
    assert await node.done_at(20) == ["a", "b"]
    assert await node.done_at(30) == ["a", "b", "c"]


@pytest.mark.parametrize("standing", ["is_leader", "machine_is_readable"])
async def test_only_a_leader_with_a_readable_machine_proposes(standing):
    node = Node({"a": 10})
    setattr(node, standing, False)
    assert (await node.done_at(10), node.applied) == ([], 0)


async def test_a_command_without_effect_is_repeated_slowly_and_delays_no_other_timer():
    node = Node({"stuck": 10, "b": 20})
    assert await node.done_at(20) == ["stuck", "b"]
    assert await node.done_at(19 + REPEAT_NS) == ["stuck", "b"]
    assert await node.done_at(20 + REPEAT_NS) == ["stuck", "b", "stuck"]


async def test_a_command_that_was_lost_is_sent_again():
    async def lose(_command):
        raise UnknownOutcomeError("leadership was lost")

    node = Node({"a": 10})
    node.propose_command = lose
    with pytest.raises(UnknownOutcomeError):
        await node.done_at(10)
    del node.propose_command
    assert await node.done_at(10 + REPEAT_NS) == ["a"]


async def test_a_cluster_without_room_for_a_session_says_so():
    with pytest.raises(SessionRefusedError, match="too many sessions"):
        await Node({"a": 10}, limits=SessionLimits(sessions=0)).done_at(10)
