"""What a gateway stores about a session: never less than a next gateway needs, and never more than the client has."""

import asyncio
from types import SimpleNamespace

import pytest

from fix_client import encode
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.session_log import SessionLostError
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.trader import FixTrader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow

START = 1_800_000_000 * SECOND


class Log:
    """Keeps one session; another gateway may take it."""

    def __init__(self):
        self.stored = pb.GatewaySession(name="X/ALICE", epoch=3, next_in=5, next_out=70, answered=4, reported=2)

    async def store(self, session):
        if session.epoch == self.stored.epoch:
            self.stored = session
        return session is self.stored


@pytest.fixture
def log():
    return Log()


@pytest.fixture
async def trader(log):
    """ALICE has logged on with number 5, and has been asked for number 4."""
    session = FixSession("X", "ALICE", DICTIONARY, next_in=5, next_out=70, answered=4)
    reader = SimpleNamespace(account=1, trader="")
    settings = SessionSettings(1, recv_window_s=0)
    trader = FixTrader(session, None, reader, None, log, log.stored, 3, lambda: None, settings)
    await trader.store(reserves=True)
    say(trader, "A", 5, (98, 0), (108, 30))
    return trader


def say(trader, kind, number, *fields):
    (message,) = Decoder().feed(encode(kind, number, format_time(START), *fields))
    session = trader.session
    return session.receive(message, START) if session.is_connected else session.log_on(message, START)


async def tell(trader, count):
    first, state = trader.feed.position + 1, {"ord_status": "0", "leaves_qty": "1", "exchange_time": START}
    told = [ReportRow(exec_type="D", sequence=sequence, **state) for sequence in range(first, first + count)]
    await trader.feed._publish(told)


async def test_numbers_are_reserved_before_they_are_used(trader, log):
    assert trader.may_send()
    while trader.may_send():
        assert trader.session.next_out <= log.stored.next_out
        trader.session.send("0", [], START)
    await trader.store()
    assert trader.may_send()
    say(trader, "5", 6)
    await trader.store()
    assert log.stored.next_out == trader.session.next_out


async def test_reports_count_as_read_when_the_client_has_said_so(trader, log):
    await tell(trader, 2)
    told = Decoder().feed(bytes(trader.session.output))[-2:]
    assert [(message.get(17), message.get(97)) for message in told] == [(f"0-3-{START}", "Y"), (f"0-4-{START}", "")]
    trader.tick(START)
    question = Decoder().feed(bytes(trader.session.output))[-1]
    await tell(trader, 1)
    for answer, read in (("TEST", 2), (question.get(112), 4)):
        say(trader, "0", trader.session.next_in, (112, answer))
        trader.tick(START)
        await trader.store()
        assert (log.stored.reported, log.stored.answered) == (read, 4)


async def test_a_logout_does_not_say_what_the_client_has_read(trader, log):
    """It may have been sent at the same time as that of the gateway, before the client has read anything."""
    await tell(trader, 1)
    trader.tick(START)
    trader.session.log_out("the gateway stops", START)
    say(trader, "5", trader.session.next_in)
    assert not trader.session.is_connected
    trader.tick(START)
    await trader.store()
    assert log.stored.reported == 2


async def test_a_question_is_asked_anew_on_a_new_connection(trader):
    await tell(trader, 1)
    for _ in range(2):
        trader.session.output.clear()
        trader.logged_on(None)
        trader.tick(START)
        trader.tick(START)
        assert [message.type for message in Decoder().feed(bytes(trader.session.output))] == ["1"]


async def test_a_session_that_another_gateway_has_claimed_is_lost(trader, log):
    log.stored = pb.GatewaySession(name="X/ALICE", epoch=4)
    with pytest.raises(SessionLostError):
        await trader.store()
    assert log.stored.next_in == 0


async def test_the_timer_of_the_orders_does_not_wait_for_answers(trader, log):
    """A node may take a long time to tell what a rejection has to wait for."""
    sent = []

    async def execute(commands, _window):
        sent.extend(commands)
        return [ReportRow(exec_type="9", reason="UNKNOWN_ORDER")] if commands[0].HasField("cancel") else []

    async def last_report():
        await asyncio.Event().wait()

    trader._exchange = SimpleNamespace(execute=execute)
    vars(trader._reader).update(last_report=last_report)
    # An order that the session knows is cancelled without a look at it.
    trader.feed.orders.update(ReportRow(order_id=1, text_id="a", symbol="ACME", side=1, leaves_qty="1"))
    trader.receive(*say(trader, "F", 6, (41, "a"), (11, "b"), (55, "ACME"), (54, 1), (60, format_time(START))))
    tasks = [asyncio.create_task(each) for each in (trader.trade(), trader.renew())]
    for _ in range(20):
        await asyncio.sleep(0)
    for task in tasks:
        task.cancel()
    assert [command.session.next_in for command in sent] == [7, 7]


async def test_what_a_trading_client_has_read_goes_to_the_log_with_its_orders(trader):
    """A change of its own would hold up the next order."""

    async def execute(_commands, _window):
        return []

    trader._exchange = SimpleNamespace(execute=execute)
    await trader.store()
    await tell(trader, 1)
    trader.tick(START)
    question = Decoder().feed(bytes(trader.session.output))[-1]
    say(trader, "0", trader.session.next_in, (112, question.get(112)))
    await trader._submit([pb.Command()])
    trader.tick(START)
    assert not trader._must_store.is_set()
    # No further order has come.
    trader.tick(START)
    assert trader._must_store.is_set()


async def test_the_time_of_a_reset_is_stored(trader, log):
    say(trader, "A", 1, (98, 0), (108, 30), (141, "Y"))
    await trader.store()
    assert (log.stored.next_in, log.stored.began) == (2, START + 1)


def sent_since(trader, kind):
    """The messages of a type since the last call."""
    messages = Decoder().feed(bytes(trader.session.output))
    trader.session.output.clear()
    return [message for message in messages if message.type == kind]


@pytest.mark.parametrize("answered", [0, 1])
async def test_an_unanswered_question_is_repeated_and_either_answer_counts(trader, log, answered):
    await tell(trader, 1)
    for second in range(5):
        trader.tick(START + second * SECOND)
    questions = sent_since(trader, "1")
    assert len(questions) == 2
    say(trader, "0", 6, (112, questions[answered].get(112)))
    trader.tick(START + 5 * SECOND)
    await trader.store()
    assert log.stored.reported == 3


async def test_a_resend_request_for_processed_messages_is_repeated_until_it_is_answered(trader):
    say(trader, "0", 6)
    trader.session.tick(START + 10 * SECOND)
    assert [each.get(7) for each in sent_since(trader, "2")] == ["4", "4"]
    say(trader, "4", 4, (43, "Y"), (122, format_time(START)), (123, "Y"), (36, 7))
    trader.session.tick(START + 20 * SECOND)
    assert not sent_since(trader, "2")


async def test_a_resend_request_is_not_repeated_while_its_answer_arrives_or_waits_to_be_read(trader):
    session = trader.session
    say(trader, "0", 50)
    session.output.clear()
    session.tick(START + 10 * SECOND, is_reading=False)
    (resent,) = Decoder().feed(encode("0", 6, format_time(START), (43, "Y"), (122, format_time(START))))
    session.receive(resent, START + 19 * SECOND)
    session.tick(START + 28 * SECOND)
    assert not sent_since(trader, "2")
    session.tick(START + 29 * SECOND)
    assert sent_since(trader, "2")
