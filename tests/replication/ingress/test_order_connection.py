"""One connection for binary order entry, without a socket: order, bounds, slices and failures."""

import random
import struct

import pytest

from matchengine.errors import NotLeaderError, UnknownOutcomeError
from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.ingress.order_connection import (
    CONNECTION_LIMITS,
    MAX_FAREWELL_S,
    MAX_IDLE_S,
    MAX_STUCK_S,
    ConnectionWatchdog,
    OrderConnection,
)
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    Close,
    ErrorCode,
    ErrorFrame,
    FrameReader,
    KeepAlive,
    Open,
    Orders,
    ReportsFrame,
    Resume,
    SessionReply,
    decode_response,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.replication.sessions import SessionStatus, encode_answer
from matchengine.util.answers import from_chunks

OK = SessionStatus.OK


class Bench:
    """A connection between a node and a transport that note everything.

    The node answers when it is told to, or at once if ``is_quick``.  The transport takes ``room`` frames, then the
    client has to read.
    """

    def __init__(self, *, is_quick=False):
        self.is_quick = is_quick
        self.failing = 0
        self.proposed = []
        self.asked = []
        self.waiting = []
        self.written = b""
        self.room = 10**9
        self.is_reading = True
        self.is_finished = False
        self.later = []
        self.connection = OrderConnection(self, self)

    # --- the node --------------------------------------------------------------------------

    def check(self, session_id, orders):
        if orders.batch == b"bad":
            raise InvalidArgumentError("batch: is bad")

    def propose(self, session_id, orders, done):
        self.proposed.append((session_id, orders.sequence))
        if orders.sequence == self.failing:
            done(Failure(UnknownOutcomeError("leadership lost")))
        elif self.is_quick:
            done(answer(orders.sequence))
        else:
            self.waiting.append((orders.sequence, done))

    def ask(self, request, session_id, caller, done):
        self.asked.append((request, session_id))
        self.waiting.append((request, done))

    def describe(self, error):
        return ErrorFrame(ErrorCode.INVALID, "", str(error))

    def settle(self, number, result=None):
        """Answer the request that has waited for so long."""
        sequence, done = self.waiting.pop(number)
        done(answer(sequence) if result is None else result)

    # --- the transport ---------------------------------------------------------------------

    def write(self, data):
        assert not self.is_finished
        self.written += data
        self.room -= 1
        if self.room == 0:
            self.connection.pause_writing()

    def pause_reading(self):
        assert self.is_reading
        self.is_reading = False

    def resume_reading(self):
        assert not self.is_reading
        self.is_reading = True

    def finish(self):
        self.is_finished = True

    def soon(self, action):
        self.later.append(action)

    def crash(self, error):
        self.crashed = error

    def turn(self):
        """Let the event loop turn until nothing waits for that."""
        while self.later:
            self.later.pop(0)()

    # --- the client ------------------------------------------------------------------------

    def send(self, *requests):
        self.connection.received(b"".join(request.encode() for request in requests))

    def open(self):
        self.send(Open("me"))
        self.settle(0, SessionReply(5, OK))
        assert self.read() == [SessionReply(5, OK)]
        return self

    def read(self):
        """What has been written since the last call."""
        reader = FrameReader(MAX_RESPONSE_LENGTH)
        reader.feed(self.written)
        self.written = b""
        found = []
        while (frame := reader.next()) is not None:
            found.append(decode_response(*frame))
        return found


def answer(sequence, payload=b"done"):
    return Outcome(100 + sequence, encode_answer(OK, 100 + sequence, payload))


def reports(*sequences):
    return [ReportsFrame(sequence, OK, 100 + sequence, 0, 0, False, b"done") for sequence in sequences]


def orders(*sequences, batch=b"batch"):
    return [Orders(sequence, sequence - 1, 0, batch) for sequence in sequences]


@pytest.fixture
def bench():
    return Bench().open()


# --- order ---------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", range(20))
def test_answers_come_in_the_order_of_the_requests_whatever_the_order_of_the_results(bench, seed):
    bench.send(*orders(*range(1, 21)))
    assert bench.proposed == [(5, sequence) for sequence in range(1, 21)]
    rng, got = random.Random(seed), []
    while bench.waiting:
        bench.settle(rng.randrange(len(bench.waiting)))
        got += bench.read()
    assert got == reports(*range(1, 21))


def test_a_keep_alive_is_answered_in_its_turn(bench):
    bench.send(*orders(1), KeepAlive(), *orders(2))
    assert bench.asked[-1] == (KeepAlive(), 5)
    bench.settle(1, SessionReply(5, OK))
    bench.settle(1)
    assert bench.read() == []
    bench.settle(0)
    assert bench.read() == [*reports(1), SessionReply(5, OK), *reports(2)]


def test_answers_that_are_there_at_once_are_in_order_too():
    bench = Bench(is_quick=True).open()
    bench.send(*orders(*range(1, 5001)))
    bench.turn()
    assert bench.read() == reports(*range(1, 5001))
    assert bench.is_reading


# --- sessions ------------------------------------------------------------------------------


def test_orders_may_follow_a_resume_and_wait_for_it():
    bench = Bench()
    bench.send(Resume(9), *orders(1, 2))
    assert (bench.proposed, bench.is_reading) == ([], False)
    bench.settle(0, SessionReply(9, OK))
    assert (bench.proposed, bench.is_reading) == ([(9, 1), (9, 2)], True)


def test_a_session_that_cannot_be_resumed_leaves_the_connection_for_another():
    bench = Bench()
    bench.send(Resume(9))
    bench.settle(0, SessionReply(9, SessionStatus.EXPIRED))
    assert bench.read() == [SessionReply(9, SessionStatus.EXPIRED)]
    bench.open().send(*orders(1))
    assert bench.proposed == [(5, 1)]


def test_a_closed_session_takes_no_orders(bench):
    bench.send(Close(), *orders(1))
    assert bench.asked[-1] == (Close(), 5)
    bench.settle(0, SessionReply(5, OK))
    closed, error = bench.read()
    assert closed == SessionReply(5, OK)
    assert error.text == "ORDERS: this connection has no session; open or resume one first"
    assert bench.proposed == []


def test_a_session_that_was_ended_by_others_can_be_closed_and_another_opened(bench):
    bench.send(Close())
    bench.settle(0, SessionReply(5, SessionStatus.EVICTED))
    assert bench.read() == [SessionReply(5, SessionStatus.EVICTED)]
    bench.open().send(*orders(1))
    assert bench.proposed == [(5, 1)]


@pytest.mark.parametrize(
    ("request_", "name"), [(*orders(1), "ORDERS"), (KeepAlive(), "KEEP_ALIVE"), (Close(), "CLOSE")]
)
def test_a_request_needs_a_session(request_, name):
    bench = Bench()
    bench.send(request_)
    (error,) = bench.read()
    assert error.text == f"{name}: this connection has no session; open or resume one first"
    assert bench.is_finished
    assert (bench.proposed, bench.asked) == ([], [])


@pytest.mark.parametrize(("request_", "name"), [(Open(""), "OPEN"), (Resume(7), "RESUME")])
def test_a_connection_has_one_session(bench, request_, name):
    bench.send(request_)
    (error,) = bench.read()
    assert error.text == f"{name}: this connection has a session already; close it first"


# --- failures ------------------------------------------------------------------------------


def test_a_malformed_frame_is_answered_after_the_earlier_orders_and_ends_the_connection(bench):
    bench.send(*orders(1, 2))
    bench.connection.received(struct.pack("<IB", 1, 77) + orders(3)[0].encode())
    bench.send(*orders(3))
    assert bench.read() == []
    bench.settle(0)
    bench.settle(0)
    *answers, error = bench.read()
    assert answers == reports(1, 2)
    assert error.text.startswith("type: 77 is not one")
    assert bench.is_finished
    bench.send(*orders(3))
    assert bench.proposed == [(5, 1), (5, 2)]


def test_refused_orders_are_not_proposed(bench):
    bench.send(*orders(1, batch=b"bad"), *orders(2))
    assert [error.text for error in bench.read()] == ["batch: is bad"]
    assert bench.proposed == []


def test_the_first_failure_is_the_last_answer(bench):
    bench.send(*orders(1, 2, 3))
    bench.settle(2)
    bench.settle(1, Failure(UnknownOutcomeError("leadership lost")))
    bench.settle(0)
    assert bench.read() == [*reports(1), ErrorFrame(1, "", "leadership lost")]
    assert bench.is_finished
    bench.connection.fail(NotLeaderError())
    assert bench.read() == []


def test_nothing_is_proposed_behind_a_failure_that_comes_at_once():
    bench = Bench(is_quick=True).open()
    bench.failing = 2
    bench.send(*orders(1, 2, 3))
    assert bench.read() == [*reports(1), ErrorFrame(1, "", "leadership lost")]
    assert bench.proposed == [(5, 1), (5, 2)]


def test_nothing_more_is_proposed_once_the_node_has_ended_the_connection(bench):
    bench.send(*orders(*range(1, 101)))
    bench.connection.fail(NotLeaderError())
    while bench.waiting:
        bench.settle(0)
    *answers, error = bench.read()
    assert answers == reports(*range(1, CONNECTION_LIMITS.unanswered + 1))
    assert len(bench.proposed) == CONNECTION_LIMITS.unanswered
    assert error.text == str(NotLeaderError())


def test_a_fault_at_one_client_does_not_reach_the_node(bench):
    def write(_data):
        raise RuntimeError("the transport is broken")

    bench.send(*orders(1, 2))
    bench.write = write
    bench.settle(0)
    bench.settle(0)
    assert str(bench.crashed) == "the transport is broken"
    assert bench.connection.is_over


def test_results_after_the_end_of_the_connection_are_dropped(bench):
    bench.send(*orders(1, 2))
    bench.connection.lost()
    bench.settle(1)
    bench.settle(0)
    bench.connection.fail(NotLeaderError())
    assert bench.read() == []


# --- bounds --------------------------------------------------------------------------------


def test_no_more_than_so_many_orders_are_unanswered(bench):
    bench.send(*orders(*range(1, 1001)))
    assert (len(bench.proposed), bench.is_reading) == (CONNECTION_LIMITS.unanswered, False)
    bench.settle(0)
    assert (len(bench.proposed), bench.is_reading) == (CONNECTION_LIMITS.unanswered + 1, False)
    while bench.waiting:
        bench.settle(0)
        assert len(bench.waiting) <= CONNECTION_LIMITS.unanswered
    assert (len(bench.proposed), bench.is_reading) == (1000, True)
    assert bench.read() == reports(*range(1, 1001))


def test_orders_that_come_one_by_one_have_the_same_bounds(bench):
    sent = orders(*range(1, 2 * CONNECTION_LIMITS.unanswered))
    for request in sent:
        bench.send(request)
    assert (len(bench.proposed), bench.is_reading) == (CONNECTION_LIMITS.unanswered, False)
    together = Bench().open()
    together.send(*sent)
    assert bench.connection.memory._node.used == together.connection.memory._node.used
    while bench.waiting:
        bench.settle(0)
    assert bench.read() == reports(*range(1, len(sent) + 1))


def test_a_read_that_looks_like_a_frame_may_be_the_rest_of_another(bench):
    (inner,) = orders(9)
    frame = Orders(1, 0, 0, inner.encode()).encode()
    bench.connection.received(frame.removesuffix(inner.encode()))
    bench.connection.received(inner.encode())
    assert bench.proposed == [(5, 1)]


def test_no_more_than_so_many_bytes_are_unanswered(bench):
    batch = bytes(60_000)
    bench.send(*orders(*range(1, 31), batch=batch))
    assert len(bench.proposed) == CONNECTION_LIMITS.unanswered_bytes // len(batch) + 1
    assert not bench.is_reading
    while bench.waiting:
        bench.settle(0)
    assert len(bench.proposed) == 30


def test_no_more_than_so_many_orders_are_taken_in_one_turn():
    """Those of a full or ended session, for example, are answered at once."""
    bench = Bench(is_quick=True).open()
    bench.send(*orders(*range(1, 2 * CONNECTION_LIMITS.unanswered + 2)))
    seen = []
    while bench.later:
        seen.append((len(bench.proposed), bench.is_reading))
        bench.later.pop(0)()
    assert seen == [(CONNECTION_LIMITS.unanswered, False), (2 * CONNECTION_LIMITS.unanswered, False)]
    assert bench.is_reading
    assert bench.read() == reports(*range(1, 2 * CONNECTION_LIMITS.unanswered + 2))


def test_a_client_that_does_not_read_gets_no_more_answers_and_sends_no_more_orders(bench):
    bench.room = 1
    bench.is_quick = True
    bench.send(*orders(*range(1, 1001)))
    bench.turn()
    assert bench.read() == reports(1)
    assert (len(bench.proposed), bench.is_reading) == (1 + CONNECTION_LIMITS.unanswered, False)
    bench.room = -1
    bench.connection.resume_writing()
    bench.turn()
    assert bench.read() == reports(*range(2, 1001))
    assert bench.is_reading


# --- slices --------------------------------------------------------------------------------

LARGE = random.Random(1).randbytes(3 * SLICE_BYTES + 10)


def large(sequence):
    """An answer in chunks that are cut elsewhere than the slices."""
    chunks = (encode_answer(OK, 7), LARGE[:1000], LARGE[1000:700_000], LARGE[700_000:])
    return Outcome(sequence, from_chunks(chunks))


def test_a_large_answer_is_written_slice_by_slice(bench):
    bench.send(*orders(1, 2))
    bench.settle(1)
    bench.settle(0, large(1))
    got = bench.read()
    while bench.later:
        assert len(got) <= 4
        bench.later.pop()()
        got += bench.read()
    assert [(part.position, part.more) for part in got[:4]] == [(n * SLICE_BYTES, n < 3) for n in range(4)]
    assert b"".join(part.packed for part in got[:4]) == LARGE
    assert got[4:] == reports(2)


def test_there_is_one_slice_a_turn_whatever_happens_meanwhile(bench):
    bench.send(*orders(1, 2))
    bench.settle(0, large(1))
    bench.settle(0)
    bench.connection.pause_writing()
    bench.connection.resume_writing()
    assert [part.position for part in bench.read()] == [0]
    assert len(bench.later) == 1


def test_a_slice_is_made_when_the_client_has_read_the_last_one(bench):
    bench.room = 1
    bench.send(*orders(1))
    bench.settle(0, large(1))
    got = []
    for _ in range(4):
        assert len(got) < 4
        while bench.later:
            bench.later.pop()()
        got += bench.read()
        bench.room = 1
        bench.connection.resume_writing()
    assert b"".join(part.packed for part in got) == LARGE
    assert len(got) == 4


def test_an_answer_goes_on_at_a_position(bench):
    bench.send(Orders(1, 0, len(LARGE) - 5, b"batch"))
    bench.settle(0, large(1))
    assert bench.read() == [ReportsFrame(1, OK, 7, 0, len(LARGE) - 5, False, LARGE[-5:])]


def test_a_position_after_the_end_is_refused(bench):
    bench.send(Orders(1, 0, 5, b"batch"))
    bench.settle(0)
    assert [error.text for error in bench.read()] == ["position: 5 is after the end of the answer, at 4"]
    assert bench.is_finished


# --- time ----------------------------------------------------------------------------------


def test_a_connection_without_a_session_is_told_and_ended():
    bench = Bench()
    watchdog = ConnectionWatchdog(bench.connection, 100.0)
    assert watchdog.check(100 + MAX_IDLE_S - 1, 0, has_open_session=False) == ""
    assert bench.read() == []
    assert watchdog.check(100 + MAX_IDLE_S, 0, has_open_session=False) == ""
    assert [error.text for error in bench.read()] == ["no session was open for 10 s"]
    ended = 100 + MAX_IDLE_S + 1
    assert watchdog.check(ended, 0, has_open_session=False) == ""
    assert watchdog.check(ended + MAX_FAREWELL_S, 0, has_open_session=False).startswith("its client has not closed it")


def test_a_connection_may_be_silent_as_long_as_its_session_is_open(bench):
    watchdog = ConnectionWatchdog(bench.connection, 0.0)
    for now in range(0, 10_000, 7):
        assert watchdog.check(now, 0, has_open_session=True) == ""
    assert watchdog.check(now + MAX_IDLE_S, 0, has_open_session=False) == ""
    assert bench.is_finished


def test_a_client_that_waits_for_its_session_is_not_idle():
    bench = Bench()
    watchdog = ConnectionWatchdog(bench.connection, 0.0)
    bench.send(Open("slow"))
    assert watchdog.check(2 * MAX_IDLE_S, 0, has_open_session=False) == ""
    bench.settle(0, SessionReply(7, SessionStatus.OK))
    assert bench.connection.session_id == 7
    assert not bench.is_finished


def test_a_client_that_does_not_read_is_dropped_and_a_slow_one_is_not(bench):
    watchdog = ConnectionWatchdog(bench.connection, 0.0)
    for now in range(100):
        assert watchdog.check(now, 1000 - now, has_open_session=True) == ""
    assert watchdog.check(99 + MAX_STUCK_S - 1, 901, has_open_session=True) == ""
    said = watchdog.check(99 + MAX_STUCK_S, 901, has_open_session=True)
    assert said == "its client has read nothing for 10 s, and 901 bytes wait for it"
