"""Commands wait for room in the log, and are refused only when their time is up."""

from functools import partial
from math import inf, nan

import pytest

from matchengine.replication.ingress.turns import LOG_WORK_S, ROUND_WORK_S, Turns, Verdict, Waiting
from matchengine.replication.sessions.work import WorkCost

GO, TOO_LATE, DROPPED = Verdict


class Leader:
    """Its log is full with one command, and has one at first."""

    def __init__(self):
        self.now_s = 0.0
        self.cost = WorkCost(lambda: self.now_s)
        self.cost.mean_s = LOG_WORK_S
        self.turns = Turns(self.cost, lambda: self.now_s)
        self.turns.units_ahead = 1
        self.verdicts = []

    def join(self, client, sequence, left_s=inf, size_bytes=0):
        decide = partial(self._decide, f"{client}{sequence}")
        self.turns.join(Waiting(client, sequence, size_bytes, self.turns.answer_by_s(left_s), decide))

    def _decide(self, name, verdict):
        self.verdicts.append((name, verdict))
        self.turns.units_ahead += verdict is GO

    def execute(self, count):
        for _ in range(count):
            self.now_s += LOG_WORK_S
            self.turns.units_ahead -= 1
            self.turns.advance()


def test_clients_take_turns():
    leader = Leader()
    for client, sequence in ("a", 1), ("a", 2), ("a", 3), ("b", 1):
        leader.join(client, sequence)
    leader.execute(4)
    assert leader.verdicts == [("a1", GO), ("b1", GO), ("a2", GO), ("a3", GO)]
    assert not leader.turns.lines


def test_room_for_one_command_gives_a_whole_round_its_turns():
    leader = Leader()
    leader.cost.mean_s = ROUND_WORK_S / 4
    leader.turns.units_ahead = round(LOG_WORK_S / leader.cost.mean_s)
    for client in "abcdef":
        leader.join(client, 1)
    leader.execute(1)
    assert leader.verdicts == [(f"{client}1", GO) for client in "abcd"]
    leader.execute(3)
    assert len(leader.verdicts) == 4


@pytest.mark.parametrize("left_s", [inf, nan])
def test_a_refusal_keeps_the_order_of_its_session_and_spares_a_command_without_a_time(left_s):
    leader = Leader()
    leader.join("a", 1, left_s)
    leader.join("a", 2, -1)
    leader.join("a", 3, 10)
    assert not leader.verdicts
    leader.execute(2)
    assert leader.verdicts == [("a1", GO), ("a2", TOO_LATE), ("a3", GO)]


def test_the_refusal_of_a_command_without_a_session_waits_for_no_other():
    leader = Leader()
    leader.join("a", 0)
    leader.join("a", 0, -1)
    assert leader.verdicts == [("a0", TOO_LATE)]
    leader.execute(1)
    assert leader.verdicts[1:] == [("a0", GO)]
    assert not leader.turns.lines


def test_a_command_that_is_sent_again_takes_the_place_of_its_first_copy():
    leader = Leader()
    for client, sequence in ("a", 1), ("a", 2), ("b", 1), ("a", 1):
        leader.join(client, sequence)
    leader.execute(2)
    assert leader.verdicts == [("a1", DROPPED), ("a2", DROPPED), ("a1", GO), ("b1", GO)]


def test_the_memory_of_waiting_commands_is_bounded():
    leader = Leader()
    for sequence in (1, 2):
        leader.join("a", sequence, size_bytes=40 * 2**20)
    leader.execute(1)
    leader.join("a", 2, size_bytes=40 * 2**20)
    leader.execute(1)
    assert leader.verdicts == [("a2", DROPPED), ("a1", GO), ("a2", GO)]


def test_one_slow_command_refuses_nothing():
    leader = Leader()
    leader.cost.add(0, -0.001)
    leader.cost.add(0, -60)
    leader.join("a", 1, 1)
    leader.execute(1)
    assert leader.verdicts == [("a1", GO)]
