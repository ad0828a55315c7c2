"""The identity that a forced membership gets, and how a snapshot keeps the earlier ones."""

import pytest

from matchengine.replication.contracts.levels import SUCCESSION, Levels
from matchengine.replication.raft.types import Configuration, Entry, Server
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.envelopes import raise_levels_envelope
from matchengine.replication.sessions.lineage import Lineage
from matchengine.venue.exchange_machine import RecordedExchange

OLD = Lineage(7)


def members(names):
    return Configuration(tuple(Server(name, f"{name}:1") for name in names))


def machine_at(level):
    machine = SessionMachine(RecordedExchange(1))
    machine.apply([Entry(2, 2, data=raise_levels_envelope(Levels(level, 0), 7))])
    return machine


def test_survivors_with_the_same_members_agree_wherever_their_logs_end():
    assert OLD.successor(100, members("ab")).identity == OLD.successor(120, members("ba")).identity != OLD.identity


def test_other_members_or_another_cluster_give_another_identity():
    successors = [OLD.successor(9, members("a")), OLD.successor(9, members("b")), Lineage(8).successor(9, members("a"))]
    assert len({each.identity for each in successors}) == 3


def test_a_recovery_that_is_repeated_after_a_crash_changes_nothing():
    once = OLD.successor(9, members("ab"))
    assert once.successor(9, members("ab")) == once


def test_a_survivor_that_has_tried_another_file_first_agrees_with_the_others():
    tried = OLD.successor(9, members("abc"))
    second = tried.successor(9, members("ab"))
    assert second.identity == OLD.successor(9, members("ab")).identity
    assert second.predecessors == (OLD.identity, tried.identity)


def test_a_later_recovery_with_the_same_members_is_a_new_history():
    first = OLD.successor(9, members("a"))
    second = first.successor(10, members("a"))
    assert second.identity not in (OLD.identity, first.identity)
    assert second.predecessors == (OLD.identity, first.identity)


def test_a_snapshot_keeps_the_lineage():
    machine, restored = machine_at(SUCCESSION), SessionMachine(RecordedExchange(1))
    old = machine.cluster_id
    machine.become_successor(9, members("a"))
    restored.restore(machine.snapshot())
    restored.become_successor(9, members("a"))
    assert (restored.cluster_id, restored.predecessors) == (machine.cluster_id, (old,))


def test_a_restored_backup_has_no_predecessors():
    machine = machine_at(SUCCESSION)
    machine.become_successor(9, members("a"))
    machine.renew_identity(9, 12345)
    assert machine.predecessors == ()


@pytest.mark.parametrize("level", [3, SUCCESSION - 1])
def test_below_the_level_a_recovery_changes_no_byte(level):
    machine = machine_at(level)
    before = b"".join(machine.snapshot())
    machine.become_successor(9, members("a"))
    assert b"".join(machine.snapshot()) == before
