"""When a session takes a message to have been sent, whatever the client's clock shows."""

import pytest

from fix_client import encode
from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.times import format_time

START = 1_800_000_000 * SECOND


class Client:
    """Has logged on at the time ``at``.  Times are in seconds of the gateway's clock, which its own is ``ahead`` of."""

    def __init__(self, ahead=0, *, at=0, has_whole_seconds=False):
        self.ahead = ahead
        self._has_whole_seconds = has_whole_seconds
        self.session = FixSession("X", "ALICE", DICTIONARY)
        assert self.session.log_on(self._message("A", at, (98, 0), (108, 30)), ns(at))

    def stamp(self, at):
        text = format_time(ns(at + self.ahead))
        return text.partition(".")[0] if self._has_whole_seconds else text

    def _message(self, kind, at, *fields):
        (message,) = Decoder().feed(encode(kind, self.session.next_in, self.stamp(at), *fields))
        return message

    def age(self, at, *fields, delay=0):
        """How old the session finds a request when it arrives."""
        cancel = self._message("F", at, *fields, (41, "a"), (11, "b"), (55, "ACME"), (54, 1), (60, self.stamp(at)))
        (taken,) = self.session.receive(cancel, ns(at + delay))
        return (ns(at + delay) - taken.first_sent) / SECOND

    def answer_question(self, at, *, delay=0):
        question = self.session.next_out
        self.session.ask_whether_read(ns(at))
        self.session.receive(self._message("0", at, (112, question)), ns(at + delay))


def ns(seconds):
    return START + round(seconds * SECOND)


def about(seconds):
    return pytest.approx(seconds, abs=0.1)


def test_the_wait_of_a_logon_for_the_cluster_lengthens_no_window():
    def message(kind, number, at, *fields):
        return encode(kind, number, format_time(ns(at)), *fields)

    connection = FixConnection(["ALICE"], ns(0))
    connection.receive(message("A", 1, 1, (98, 0), (108, 30)), ns(1))
    connection.begin(FixSession("X", "ALICE", DICTIONARY), ns(5))
    cancel = message("F", 2, 6, (41, "a"), (11, "b"), (55, "ACME"), (54, 1), (60, format_time(ns(6))))
    (taken,) = connection.receive(cancel, ns(9))
    assert (ns(9) - taken.first_sent) / SECOND == about(3)


@pytest.mark.parametrize("ahead", [-100, 0, 119])
def test_only_a_delay_makes_a_message_old(ahead):
    client = Client(ahead)
    assert client.age(1) == about(0)
    assert client.age(2, delay=15) == about(15)
    assert client.age(3, delay=14) == about(14)
    assert client.age(20) == about(0)


def test_a_resent_message_is_as_old_as_its_first_attempt():
    client = Client(-50)
    assert client.age(1, (43, "Y"), (122, client.stamp(-600))) == about(601)


@pytest.mark.parametrize("logon", [0, 0.5, 0.999])
@pytest.mark.parametrize("sent", [1, 1.5, 1.999])
def test_whole_seconds_shorten_no_window_and_add_at_most_two_seconds(logon, sent):
    assert Client(at=logon, has_whole_seconds=True).age(sent) == 0
    assert 13 - 0.1 < Client(at=logon, has_whole_seconds=True).age(sent, delay=15) <= 15


@pytest.mark.parametrize("rate", [-0.0009, 0.01])
def test_a_clock_may_drift(rate):
    client = Client()
    for at in range(30, 10_000, 30):
        client.ahead = at * rate
        assert client.age(at) == about(0)


def test_a_clock_that_was_set_back_is_learned_from_the_next_answer():
    client = Client()
    client.ahead = -60
    assert client.age(1) == about(60)
    client.answer_question(2)
    assert client.age(3) == about(0)


def test_a_delayed_answer_does_not_pass_for_a_clock_that_was_set_back():
    client = Client()
    client.answer_question(1, delay=30)
    assert client.age(2, delay=29) == about(29)
