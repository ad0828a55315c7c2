"""Reads of a follower share questions to the leader, but none that was sent before they came."""

from manual_scheduler import ManualScheduler
from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.contracts.scheduler import MAX_WAIT_S
from matchengine.replication.ingress.linearizable_read import MAX_QUESTIONS, BatchedReads


class Follower:
    def __init__(self):
        self.questions, self.answers, self.due = [], {}, []
        self.scheduler = ManualScheduler(self.due.append)
        self.reads = BatchedReads(lambda address, done: self.questions.append((address, done)), self.scheduler)

    def read(self, address, *names):
        for name in names:
            self.read_together(address, name)

    def read_together(self, address, *names):
        for name in names:
            self.reads.add(address, lambda result, name=name: self.answers.setdefault(name, []).append(result))
        while self.due:
            self.due.pop(0)()

    def answer(self, number, result):
        self.questions[number][1](result)

    @property
    def asked(self):
        return [address for address, _ in self.questions]


def test_reads_that_come_during_a_question_share_the_next_one():
    follower = Follower()
    follower.read("a", 1, 2, 3)
    assert follower.asked == ["a"]
    follower.answer(0, 7)
    assert (follower.answers, follower.asked) == ({1: [7]}, ["a", "a"])
    follower.answer(1, 9)
    assert (follower.answers, follower.asked) == ({1: [7], 2: [9], 3: [9]}, ["a", "a"])
    follower.read("a", 4)
    assert len(follower.asked) == 3


def test_reads_of_one_turn_share_a_question():
    follower = Follower()
    follower.read_together("a", 1, 2, 3)
    follower.answer(0, 7)
    assert (follower.answers, follower.asked) == ({1: [7], 2: [7], 3: [7]}, ["a"])


def test_a_failure_is_told_only_to_the_reads_of_its_question():
    follower, failure = Follower(), Failure(NotLeaderError())
    follower.read("a", 1, 2)
    follower.answer(0, failure)
    follower.answer(1, 9)
    assert follower.answers == {1: [failure], 2: [9]}


def test_a_new_leader_is_asked_at_once_and_the_former_one_not_again():
    follower = Follower()
    follower.read("a", 1, 2)
    follower.read("b", 3, 4)
    follower.answer(0, 7)
    assert follower.asked == ["a", "b"]
    follower.answer(1, 8)
    follower.answer(2, 9)
    assert (follower.answers, follower.asked) == ({1: [7], 2: [8], 3: [8], 4: [9]}, ["a", "b", "b"])


def test_waiting_reads_fail_when_the_leader_changes_and_only_then():
    follower = Follower()
    follower.read("a", 1, 2)
    follower.reads.follow("a")
    assert follower.answers == {}
    follower.reads.follow("b")
    follower.answer(0, 7)
    (failure,) = follower.answers[2]
    assert isinstance(failure.error, NotLeaderError)
    assert follower.asked == ["a"]


def test_a_read_waits_for_a_distant_leaders_answer_only_briefly():
    follower = Follower()
    follower.read("a", 1, 2, 3)
    follower.scheduler.advance(MAX_WAIT_S / 2)
    assert follower.asked == ["a"]
    follower.scheduler.advance(MAX_WAIT_S / 2)
    follower.read("a", 4)
    follower.answer(1, 9)
    assert (follower.answers, follower.asked) == ({2: [9], 3: [9]}, ["a", "a"])
    follower.answer(0, 7)
    follower.answer(2, 11)
    assert follower.answers == {1: [7], 2: [9], 3: [9], 4: [11]}
    assert not follower.scheduler.timers


def test_a_silent_leader_gets_a_bounded_number_of_questions_and_another_when_one_fails():
    follower = Follower()
    for name in range(2 * MAX_QUESTIONS):
        follower.read("a", name)
        follower.scheduler.advance(2 * MAX_WAIT_S)
    assert len(follower.asked) == MAX_QUESTIONS
    follower.answer(0, Failure(NotLeaderError()))
    follower.scheduler.advance(0)
    follower.answer(MAX_QUESTIONS, 7)
    assert [*follower.answers] == [0, *range(MAX_QUESTIONS, 2 * MAX_QUESTIONS)]


def test_a_leader_that_was_lost_is_not_asked_when_the_wait_is_over():
    follower = Follower()
    follower.read("a", 1, 2)
    follower.reads.follow("")
    follower.scheduler.advance(MAX_WAIT_S)
    assert follower.asked == ["a"]
