"""The rules of a session, one by one, on simulated time.  QuickFIX's scripts go further, where they are at hand."""

from types import SimpleNamespace

import pytest

from fix_client import encode
from matchengine.gateways.fix import fix_session as session_module
from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.trader import FixTrader
from matchengine.v1 import exchange_pb2 as pb

START = 1_800_000_000 * SECOND
CANCEL_ALL = [(11, "x"), (530, 7), (60, format_time(START))]


class Line:
    """A client's connection; answers are texts such as ``"A 1"``: type and number, then the fields asked for."""

    def __init__(self, session=None, *, logs_on=True, interval=30):
        self.session = session or FixSession("EXCHANGE", "CLIENT", DICTIONARY)
        self.connection = FixConnection(["CLIENT"], START)
        self.now = START
        if logs_on:
            assert self.say("A", self.session.next_in, (98, 0), (108, interval)) == [f"A {self.session.next_out - 1}"]

    def say(self, kind, number, *fields, shown=(), client="CLIENT", flags=()):
        message = encode(kind, number, format_time(self.now), *flags, *fields, sender=client, target="EXCHANGE")
        self.got = self.connection.receive(message, self.now)
        if self.connection.comp_id and self.connection.session is None:
            self.got = self.connection.begin(self.session, self.now)
        return self.answers(shown)

    def repeat(self, kind, number, *fields):
        return self.say(kind, number, *fields, flags=[(43, "Y"), (122, format_time(START))])

    def wait(self, seconds):
        found = []
        for _ in range(seconds):
            self.now += SECOND
            self.connection.tick(self.now)
            found += self.answers()
        return found

    def answers(self, shown=()):
        found = Decoder().feed(bytes(self.session.output))
        self.session.output.clear()
        return [" ".join([each.type, each.get(34), *filter(None, map(each.get, shown))]) for each in found]

    @property
    def is_over(self):
        return bool(self.connection.reason)


def test_a_connection_begins_with_a_logon_of_a_known_client():
    assert Line(logs_on=False).say("A", 1, (98, 0), (108, 30), shown=[49, 56, 108]) == ["A 1 EXCHANGE CLIENT 30"]
    for kind, client in (("0", "CLIENT"), ("A", "STRANGER")):
        line = Line(logs_on=False)
        assert line.say(kind, 1, (98, 0), (108, 30), client=client) == []
        assert line.is_over


@pytest.mark.parametrize(
    ("text", "reason"),
    [(20_000 * "x", "is above the limit of 16384 bytes"), ("a\x01b", "a field is not TAG=VALUE")],
    ids=["too long", "without a tag"],
)
def test_a_message_that_would_never_be_readable_is_rejected_and_costs_only_itself(text, reason):
    line = Line()
    (answer,) = line.say("q", 2, *CANCEL_ALL, (58, text), shown=[45, 372, 373, 58])
    assert answer.startswith("3 2 2 q 99 ")
    assert reason in answer
    assert line.got == []
    assert line.say("q", 3, *CANCEL_ALL) == []
    assert [message.number for message in line.got] == [3]


def test_a_long_logon_is_refused_with_the_limit():
    line = Line(logs_on=False)
    line.say("A", 1, (98, 0), (108, 30), (553, 20_000 * "x"))
    assert "above the limit of 16384 bytes" in line.connection.reason


@pytest.mark.parametrize(
    ("sent_again", "requests", "cause"),
    [(b"", 6, "send it again, or a gap fill"), (b"8=FIX.4.4|9=5|35=0|10=000|", 2, "CheckSum(10) is wrong")],
    ids=["nothing", "garbled"],
)
def test_a_gap_that_is_never_filled_ends_the_session_with_its_cause(sent_again, requests, cause):
    line = Line(interval=1000)
    answers = line.say("q", 3, *CANCEL_ALL)
    for _ in range(requests):
        line.connection.receive(sent_again.replace(b"|", b"\x01"), line.now)
        line.now += 10 * SECOND
        line.connection.tick(line.now)
        answers += line.answers([58])
    assert [answer[0] for answer in answers] == [*requests * "2", "5"]
    line.wait(2)
    assert line.connection.reason.startswith(f"message 2 is missing after {requests} ResendRequests; ")
    assert line.connection.reason.endswith(cause)
    assert answers[-1].endswith(line.connection.reason)


def test_a_gap_that_is_filled_slowly_ends_no_session():
    line = Line(interval=1000)
    line.say("q", 5, *CANCEL_ALL)
    for number in range(2, 5):
        line.wait(35)
        line.repeat("q", number, *CANCEL_ALL)
    assert [message.number for message in line.got] == [4, 5]


def test_a_client_is_logged_on_only_once():
    first = Line()
    second = Line(first.session, logs_on=False)
    assert second.say("A", 2, (98, 0), (108, 30)) == []
    assert (second.is_over, first.is_over) == (True, False)


def test_who_does_not_log_on_is_disconnected():
    line = Line(logs_on=False)
    line.wait(9)
    assert not line.is_over
    line.wait(1)
    assert line.is_over


def test_a_silent_client_is_asked_and_then_disconnected():
    line = Line()
    assert line.wait(30) == ["0 2"]
    assert line.wait(6) == ["1 3"]
    assert line.say("0", 2, (112, "TEST")) == []
    assert line.wait(36) == ["0 4", "1 5"]
    line.wait(36)
    assert (line.is_over, line.connection.reason) == (True, "no answer to a TestRequest")


def test_a_client_is_asked_also_if_the_clock_was_set_forward():
    line = Line()
    line.now += 3_600 * SECOND
    assert line.wait(1) == ["1 2"]
    assert line.say("0", 2, (112, "TEST")) == []
    assert line.wait(30) == ["0 3"]


def test_a_client_without_heartbeats_is_asked_now_and_then():
    """It could have lost its connection without a sign, and could not log on again."""
    line = Line(interval=0)
    assert line.wait(36) == ["1 2"]
    assert line.say("0", 2, (112, "TEST")) == []
    assert line.wait(71) == ["1 3"]
    assert not line.is_over
    line.wait(1)
    assert line.is_over


def test_a_test_request_is_answered():
    assert Line().say("1", 2, (112, "now"), shown=[112]) == ["0 2 now"]


def test_messages_wait_until_those_before_them_are_here():
    line = Line()
    assert line.say("q", 4, *CANCEL_ALL, shown=[7, 16]) == ["2 2 2 0"]
    assert line.say("q", 5, *CANCEL_ALL) == []
    assert line.got == []
    assert line.repeat("4", 2, (123, "Y"), (36, 3)) == []
    assert line.repeat("q", 3, *CANCEL_ALL) == []
    assert [message.get(34) for message in line.got] == ["3", "4", "5"]


def test_a_repeated_message_has_no_effect():
    line = Line()
    line.say("q", 2, *CANCEL_ALL)
    assert len(line.got) == 1
    assert line.repeat("q", 2, *CANCEL_ALL) == []
    assert (line.got, line.is_over) == ([], False)


def test_a_number_that_is_too_low_ends_the_connection():
    line = Line()
    assert line.say("0", 1, shown=[58]) == ["5 2 MsgSeqNum too low, expecting 2 but received 1"]
    assert line.is_over


def test_only_messages_of_the_application_are_sent_again():
    line = Line()
    line.wait(30)
    for name in ("first", "second"):
        line.session.send("8", [(17, name)], line.now, is_kept=True)
    line.say("1", 2, (112, "x"))
    found = line.say("2", 3, (7, 1), (16, 0), shown=[43, 17, 36])
    assert found == ["4 1 Y 3", "8 3 Y first", "8 4 Y second", "4 5 Y 6"]


@pytest.mark.parametrize(
    ("expected", "answers"),
    [(2, ["A 3", "8 2 trade", "4 3 4"]), (3, ["A 3"]), (4, ["5 3"]), (0, ["A 3", "4 1 2", "8 2 trade", "4 3 4"])],
    ids=["lower", "next", "higher", "zero"],
)
def test_a_logon_may_name_the_number_that_the_client_expects(expected, answers):
    line = Line()
    line.session.disconnected("gone")
    line.session.send("8", [(17, "trade")], line.now, is_kept=True)
    later = Line(line.session, logs_on=False)
    assert later.say("A", 2, (98, 0), (108, 30), (789, expected), shown=[17, 36]) == answers
    assert later.is_over == (expected == 4)


def test_the_number_that_the_client_expects_does_not_count_after_a_reset():
    assert Line(logs_on=False).say("A", 1, (98, 0), (108, 30), (141, "Y"), (789, 2)) == ["A 1"]


def test_a_reject_is_sent_again():
    """The client may have lost its connection before it came, and would wait for an answer to its order for ever."""
    line = Line()
    line.say("D", 2, (11, "x"))
    assert line.say("2", 3, (7, 1), (16, 0), shown=[43, 45, 371]) == ["4 1 Y", "3 2 Y 2 55"]


def test_messages_that_were_sent_while_the_client_was_away_can_be_had():
    line = Line()
    line.session.disconnected("gone")
    line.session.send("8", [(17, "trade")], line.now, is_kept=True)
    later = Line(line.session)
    assert later.say("2", 3, (7, 2), (16, 2), shown=[17]) == ["8 2 trade"]


def test_another_process_asks_for_what_may_have_no_answer():
    """Messages 3 to 5 were processed elsewhere; the client has 6 and 7 as well, and logs on with 8."""
    line = Line(FixSession("EXCHANGE", "CLIENT", DICTIONARY, next_in=6, next_out=50, answered=3), logs_on=False)
    assert line.say("A", 8, (98, 0), (108, 30), shown=[7, 16]) == ["A 50", "2 51 3 0"]
    for number, kind, fields, got in [
        (3, "q", CANCEL_ALL, [("3", True)]),
        (3, "q", CANCEL_ALL, []),
        (4, "0", [], []),
        (5, "q", CANCEL_ALL, [("5", True)]),
        (6, "q", CANCEL_ALL, [("6", False)]),
        (7, "q", CANCEL_ALL, [("7", False)]),
    ]:
        assert line.repeat(kind, number, *fields) == []
        assert [(message.get(34), message.is_known) for message in line.got] == got
    assert line.session.next_in == 9


def test_another_process_answers_messages_that_nobody_can_execute():
    line = Line(FixSession("EXCHANGE", "CLIENT", DICTIONARY, next_in=5, next_out=50, answered=3), logs_on=False)
    line.say("A", 5, (98, 0), (108, 30))
    assert line.repeat("E", 3) == ["j 52"]
    assert line.repeat("D", 4, (11, "x")) == ["3 53"]
    assert line.repeat("E", 3) == []


@pytest.mark.parametrize(("first", "end"), [(3, 6), (3, 8), (6, 8)])
def test_a_gap_may_go_on_behind_what_was_processed_elsewhere(first, end):
    line = Line(FixSession("EXCHANGE", "CLIENT", DICTIONARY, next_in=6, next_out=50, answered=3), logs_on=False)
    line.say("A", 8, (98, 0), (108, 30))
    line.repeat("4", first, (123, "Y"), (36, end))
    assert line.session.next_in == (9 if end == 8 else 6)


def test_a_gap_cannot_end_before_it_begins():
    line = Line(FixSession("EXCHANGE", "CLIENT", DICTIONARY, next_in=6, next_out=50, answered=3), logs_on=False)
    line.say("A", 6, (98, 0), (108, 30))
    line.repeat("4", 3, (123, "Y"), (36, -5))
    assert line.session.unanswered == 4


async def test_a_message_that_comes_again_is_unanswered_also_behind_a_later_one():
    numbers = {"next_in": 6, "next_out": 50, "answered": 5}
    line = Line(FixSession("EXCHANGE", "CLIENT", DICTIONARY, **numbers), logs_on=False)
    log = Log()
    reader = SimpleNamespace(account=1)
    trader = FixTrader(
        line.session,
        None,
        reader,
        None,
        log,
        pb.GatewaySession(epoch=1, **numbers),
        0,
        lambda: None,
        SessionSettings(1),
    )
    line.say("A", 6, (98, 0), (108, 30))
    line.say("q", 7, *CANCEL_ALL)
    trader.receive(*line.got)
    line.repeat("q", 5, *CANCEL_ALL)
    trader.receive(*line.got)
    line.session.send("8", [(17, "trade")], line.now, is_kept=True)
    trader.tick(line.now)
    question = line.answers([112])[-1]
    line.say("0", 8, (112, question.split()[-1]))
    trader.tick(line.now)
    await trader.store()
    assert log.stored.answered == 5


class Log:
    """Takes the place of the exchange's log, and notes the numbers."""

    async def store(self, numbers):
        self.stored = numbers
        return True


def test_the_client_says_what_it_has_read():
    line = Line()
    line.session.send("8", [(17, "trade")], line.now, is_kept=True)
    line.session.ask_whether_read(line.now)
    assert line.answers([112]) == ["8 2", "1 3 3"]
    assert (line.session.last_kept, line.session.read) == (2, 1)
    for answer, read in [("TEST", 1), ("99", 1), ("3", 3), ("2", 3)]:
        line.say("0", line.session.next_in, (112, answer))
        assert line.session.read == read


def test_a_client_can_begin_again():
    line = Line()
    line.session.send("8", [(17, "trade")], line.now, is_kept=True)
    line.session.disconnected("gone")
    later = Line(line.session, logs_on=False)
    assert later.say("A", 1, (98, 0), (108, 30), (141, "Y"), shown=[141]) == ["A 1 Y"]
    assert later.say("2", 2, (7, 1), (16, 0), shown=[36]) == ["4 1 2"]


@pytest.mark.parametrize(
    ("kind", "fields", "reason"),
    [
        ("D", [(11, "x")], "1 55"),
        ("D", [(11, "x"), (55, 65 * "A")], "5 55"),
        ("0", [(5000, "x")], "0 5000"),
        ("0", [(40, 1)], "2 40"),
        ("q", [*CANCEL_ALL, (58, "")], "4 58"),
        ("q", [(11, "x"), (530, 8), (60, format_time(START))], "5 530"),
        ("q", [(11, "x"), (530, 7), (60, "20260631-00:00:00")], "6 60"),
        ("q", [*CANCEL_ALL, (11, "y")], "13 11"),
        ("q", [*CANCEL_ALL, (43, "N")], "14 43"),
        ("D", [(11, "x"), (453, 2), (448, "a")], "16 453"),
        ("*", [], "11"),
    ],
)
def test_a_message_with_a_mistake_is_rejected_and_counted(kind, fields, reason):
    line = Line()
    assert line.say(kind, 2, *fields, shown=[373, 371]) == [f"3 2 {reason}"]
    assert line.got == []
    assert line.say("1", 3, (112, "next")) == ["0 3"]


@pytest.mark.parametrize(
    ("kind", "fields"), [("E", [(115, 9_999 * "x")]), (9_999 * "x", []), ("D", [(115, 9_999 * "x")])]
)
def test_an_answer_that_is_kept_is_short(kind, fields):
    line = Line()
    assert line.say(kind, 2, *fields)[0][:3] in ("3 2", "j 2")
    assert line.session.last_kept == 2
    assert sum(map(len, line.say("2", 3, (7, 2), (16, 2), shown=[58, 128, 372]))) < 200


def test_a_business_message_reject_has_no_answer():
    line = Line()
    assert line.say("j", 2, (45, 3), (372, "r"), (380, 3)) == []
    assert line.say("1", 3, (112, "next")) == ["0 2"]


@pytest.mark.ci
def test_a_client_that_asks_for_too_much_is_disconnected():
    line = Line()
    for _ in range(2_000):
        line.session.send("8", [(58, "x" * 1_000)], line.now, is_kept=True)
    line.answers()
    request = encode("2", 2, format_time(START), (7, 1), (16, 0), sender="CLIENT", target="EXCHANGE")
    line.connection.receive(request * 100, line.now)
    assert line.is_over
    assert len(line.session.output) < 20 * 2**20


def test_of_long_messages_fewer_are_kept():
    """A client that asks for them again is disconnected if they are more than it may leave unread."""
    line = Line()
    for _ in range(1000):  # the messages 2 to 1001, of 8 KiB each
        line.session.send("y", [(58, "x" * 8188)], line.now, is_kept=True)
    line.session.output.clear()
    assert line.say("2", 2, (7, 2), (16, 0))[:2] == ["4 2", "y 490"]
    assert line.session.lacks_some


def test_a_client_that_asks_for_what_is_not_kept_any_more_is_told_anew(monkeypatch):
    """Unless it has read it: many clients ask for more than they have missed."""
    monkeypatch.setattr(session_module, "MAX_KEPT", 2)
    line = Line()
    for number in range(5):  # the messages 2 to 6
        line.session.send("8", [(17, number)], line.now, is_kept=True)
    line.answers()
    assert line.say("2", 2, (7, 5), (16, 0)) == ["8 5", "8 6"]
    assert not line.session.lacks_some
    assert line.say("2", 3, (7, 2), (16, 0)) == ["4 2", "8 5", "8 6"]
    assert line.session.lacks_some
    line.session.lacks_some = False
    line.say("0", 4, (112, 5))
    line.say("2", 5, (7, 2), (16, 0))
    assert not line.session.lacks_some


def test_messages_that_were_sent_together_are_sent_again_singly_and_forgotten_in_rows(monkeypatch):
    monkeypatch.setattr(session_module, "MAX_KEPT", 4)
    monkeypatch.setattr(session_module, "_MAX_IN_ROW", 3)
    line = Line()
    line.session.send_packed("8", [f"17=\xe4{number}\x01" for number in range(2, 10)], line.now, is_kept=True)
    assert line.answers(shown=[17]) == [f"8 {number} \xe4{number}" for number in range(2, 10)]
    assert (line.session.forgotten, line.session.last_kept) == (4, 9)
    assert line.say("2", 2, (7, 6), (16, 8), shown=[17, 43]) == ["8 6 \xe46 Y", "8 7 \xe47 Y", "8 8 \xe48 Y"]
    assert line.say("2", 3, (7, 7), (16, 5)) == []
    assert line.say("2", 4, (7, 3), (16, 5), shown=[17, 36]) == ["4 3 5", "8 5 \xe45"]


def test_the_bytes_of_whole_rows_count_and_a_reset_frees_their_room(monkeypatch):
    monkeypatch.setattr(session_module, "_MAX_KEPT_BYTES", 20)
    line = Line()
    for _ in range(3):
        line.session.send_packed("8", ["17=a\x01"] * 2, line.now, is_kept=True)
    assert line.session.forgotten == 3
    monkeypatch.setattr(session_module, "MAX_KEPT", 4)
    line.session.disconnected("gone")
    Line(line.session, logs_on=False).say("A", 1, (98, 0), (108, 30), (141, "Y"))
    line.session.send_packed("8", ["17=a\x01"] * 2, line.now, is_kept=True)
    assert line.session.forgotten < 2


@pytest.mark.parametrize(
    ("reset", "answers"),
    [(("4", 2, (36, 9)), ["j 3 4"]), (("A", 1, (98, 0), (108, 30), (141, "Y")), ["A 1", "j 2 4"])],
    ids=["SequenceReset", "Logon"],
)
def test_a_waiting_message_that_a_reset_skips_is_rejected(reset, answers):
    line = Line()
    line.say("q", 4, *CANCEL_ALL)
    assert line.say(*reset, shown=[45]) == answers
    assert line.got == []


def test_the_reason_of_a_logout_is_kept_for_the_log():
    line = Line()
    assert line.say("5", 2, (58, "MsgSeqNum too low" + "!" * 1000)) == ["5 2"]
    assert line.connection.reason.startswith("logged out; the client says: MsgSeqNum too low")
    assert len(line.connection.reason) < 400


def test_the_first_rejections_by_the_client_are_kept_for_the_log():
    line = Line()
    line.say("j", 2, (45, 7), (372, "8"), (380, 3), (58, "not wanted"))
    for number in range(3, 30):
        line.say("3", number, (45, 1), (371, 851), (58, "Invalid tag number"))
    assert line.session.complaints == [
        "45=7 372=8 380=3 58=not wanted",
        *["45=1 371=851 58=Invalid tag number"] * 9,
    ]


def test_a_second_logon_resets_nothing_unless_its_number_is_1():
    line = Line()
    line.say("q", 2, *CANCEL_ALL)
    assert line.say("A", 3, (98, 0), (108, 30), (141, "Y")) == ["5 2"]
    assert line.session.next_in == 3


def test_after_a_reset_only_what_was_first_sent_later_is_executed():
    line = Line()
    line.say("A", 1, (98, 0), (108, 30), (141, "Y"))
    line.now += SECOND
    for number, first_sent, is_known in ((2, START - SECOND, True), (3, START, True), (4, START + SECOND, False)):
        line.say("q", number, *CANCEL_ALL, flags=[(43, "Y"), (122, format_time(first_sent))])
        assert [message.is_known for message in line.got] == [is_known]
