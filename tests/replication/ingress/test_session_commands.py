"""Commands of a session with a callback: what is refused without an entry, and by whom."""

import pytest

from manual_scheduler import ManualScheduler
from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.ingress.grouped_commands import GroupedCommands
from matchengine.replication.ingress.session_requests import propose_checked
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import (
    SessionCommand,
    SessionMachine,
    SessionStatus,
    command_envelope,
    decode_answer,
    open_envelope,
)


class Node:
    """Fails every proposal and notes it."""

    def __init__(self, *, is_leader=True, machine_is_readable=True):
        self.is_leader = is_leader
        self.machine_is_readable = machine_is_readable
        self.proposed = []
        self.commands = GroupedCommands(self.propose, ManualScheduler(lambda send: send()))

    def propose(self, data, done):
        self.proposed.append(data)
        done(Failure(NotLeaderError()))


def propose(node, session_id, machine):
    results = []
    propose_checked(node, machine, SessionCommand(session_id, 3, 2, b"command"), results.append)
    (result,) = results
    return result


@pytest.fixture
def machine():
    machine = SessionMachine(object())
    machine.apply([Entry(1, 1, data=open_envelope())])
    return machine


def test_a_command_of_an_open_session_is_proposed(machine):
    node = Node()
    assert isinstance(propose(node, 1, machine), Failure)
    assert node.proposed == [command_envelope(1, 3, 2, b"command")]


def test_a_command_of_an_ended_session_needs_no_entry(machine):
    node = Node()
    assert decode_answer(propose(node, 9, machine).result).status is SessionStatus.UNKNOWN_SESSION
    assert node.proposed == []


@pytest.mark.parametrize("standing", [{"is_leader": False}, {"machine_is_readable": False}])
def test_a_node_that_cannot_judge_leaves_it_to_the_proposal(machine, standing):
    node = Node(**standing)
    assert isinstance(propose(node, 9, machine), Failure)
    assert len(node.proposed) == 1
