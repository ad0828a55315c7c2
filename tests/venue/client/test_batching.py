"""Concurrent callers of one exchange client share log entries, and each gets its own reports or its own error."""

import asyncio
from collections import Counter
from itertools import product

import pytest

from matchengine import sync
from matchengine.errors import (
    DeadlineError,
    NotSentError,
    RefusedError,
    SessionExpiredError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication.client.commands.session import WINDOW, SessionState
from matchengine.replication.sessions import close_envelope
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client.callers import MAX_BATCHED
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.server import order_entry
from shifted_loop import on_shifted_loop

NOWHERE = "127.0.0.1:1"


class ScriptedSession:
    """Takes the place of a client's session; the test gives the answers."""

    def __init__(self):
        self.batches = []
        self.state = SessionState.OPEN
        self.streams = 1

    def begin_call(self):
        pass

    async def submit_when_ready(self, prepare):
        self.batches.append(ScriptedBatch(*prepare()))
        return self.batches[-1].answer


class ScriptedBatch:
    def __init__(self, commands, heard):
        self.commands = commands
        self.heard = heard
        self.answer = asyncio.get_running_loop().create_future()

    @property
    def accounts(self):
        return [command.account for command in self.commands]

    def report(self, *positions, more=False):
        """Give one slice of the answer, with a report for each of these commands; returns it."""
        response = pb.SubmitResponse(more=more, reports=[pb.Report(command=position) for position in positions])
        self.heard(response)
        if not more:
            self.answer.set_result(response)
        return response

    def complete(self):
        self.report(*range(len(self.commands)))


@pytest.fixture
async def loop():
    return asyncio.get_running_loop()


@pytest.fixture
def session():
    return ScriptedSession()


@pytest.fixture
async def client(session, loop):
    """A client with a scripted session; it must leave no timer behind."""
    client = ExchangeClient(NOWHERE, timeout_s=10)
    client.session = session
    yield client
    for batch in session.batches:
        if not batch.answer.done():
            batch.complete()
    await loop.passes(0)
    assert client._batcher._timer is None
    await client.channels.close()


def call(client, account, count=1):
    """A caller with ``count`` commands of this account."""
    return asyncio.create_task(client.send([pb.Command(account=account)] * count))


def positions(reports):
    return [report.command for report in reports]


# --- batches -------------------------------------------------------------------------------


@on_shifted_loop
async def test_what_waits_in_one_turn_is_one_batch_and_what_waits_longer_is_the_next(client, session, loop):
    tasks = []
    for accounts in (range(100), (100,), (101,), (102, 103)):
        tasks += [call(client, account) for account in accounts]
        await loop.passes(0)
    first, second = session.batches
    assert first.accounts == list(range(100))
    assert second.accounts == [100]
    second.complete()
    await loop.passes(0)
    assert session.batches[2].accounts == [101, 102, 103]
    assert [task.done() for task in tasks] == 100 * [False] + [True] + 3 * [False]


@on_shifted_loop
async def test_a_batch_follows_five_milliseconds_after_the_last_one_until_the_window_is_full(client, session, loop):
    tasks = []
    for account in range(200):
        tasks.append(call(client, account))
        await loop.passes(0)
        await loop.passes(0.003)
        waiting = account + 1 - sum(len(batch.accounts) for batch in session.batches)
        assert waiting <= 2 or len(session.batches) == WINDOW
    assert len(session.batches) == WINDOW
    session.batches[0].complete()
    await loop.passes(0)
    assert [account for batch in session.batches for account in batch.accounts] == list(range(200))


@on_shifted_loop
async def test_calls_behind_a_batch_with_request_ids_share_the_next_batch(client, session, loop):
    """Batches that queued behind it would each take a round trip."""
    async with client._sending:
        tasks = [call(client, 0)]
        for account in range(1, 20):
            await loop.passes(0.01)
            tasks.append(call(client, account))
    await loop.passes(0)
    session.batches[0].complete()
    await loop.passes(0)
    assert [batch.accounts for batch in session.batches] == [[0], [*range(1, 20)]]


@on_shifted_loop
async def test_full_batches_do_not_wait_for_answers(client, session, loop):
    tasks = [call(client, account, MAX_BATCHED) for account in range(10)] + [call(client, 10)]
    await loop.passes(0)
    assert [batch.accounts[0] for batch in session.batches] == list(range(8))
    for batch in session.batches[:7]:
        batch.complete()
    await loop.passes(0)
    assert [batch.accounts[0] for batch in session.batches[8:]] == [8, 9]
    assert sum(task.done() for task in tasks) == 7
    for batch in session.batches[7:]:
        batch.complete()
    await loop.passes(0)
    assert session.batches[10].accounts == [10]


@on_shifted_loop
async def test_callers_that_were_answered_together_send_together_again(client, session, loop):
    async def trade(account):
        for _ in range(3):
            await client.send([pb.Command(account=account)])

    tasks = [asyncio.create_task(trade(account)) for account in range(10)]
    for number in range(3):
        await loop.passes(0)
        assert len(session.batches) == number + 1
        assert session.batches[number].accounts == list(range(10))
        session.batches[number].complete()
    await asyncio.gather(*tasks)


@on_shifted_loop
async def test_the_commands_of_a_call_stay_together_and_a_batch_fits_an_entry(client, session, loop):
    most = [call(client, 1, MAX_BATCHED - 9), call(client, 2, 10), call(client, 3, 2 * MAX_BATCHED + 1)]
    await loop.passes(0)
    first, second, _ = session.batches
    assert first.accounts == [1] * (MAX_BATCHED - 9)
    assert second.accounts == [2] * 10
    for number in range(5):
        session.batches[number].complete()
        await loop.passes(0)
    assert [len(batch.commands) for batch in session.batches[2:]] == [MAX_BATCHED, MAX_BATCHED, 1]
    assert positions(await most[2]) == list(range(2 * MAX_BATCHED + 1))


# --- reports -------------------------------------------------------------------------------


@on_shifted_loop
async def test_each_caller_gets_its_reports_as_soon_as_a_later_one_has_come(client, session, loop):
    """The third caller's command is a sweep, and the last has no report at all."""
    tasks = [call(client, account, count) for account, count in ((1, 1), (2, 3), (3, 1), (4, 1), (5, 1))]
    await loop.passes(0)
    (batch,) = session.batches
    seen = []
    for slice_ in ((0, 0, 1, 2), (2, 3), (4, 4, 4), (4, 4, 5)):
        batch.report(*slice_, more=slice_ != (4, 4, 5))
        await loop.passes(0)
        seen.append([task.done() for task in tasks])
    assert seen == [[True] + 4 * [False]] * 2 + [[True, True, False, False, False], 5 * [True]]
    assert [positions(await task) for task in tasks] == [[0, 0], [0, 1, 1, 2], 5 * [0], [0], []]


@on_shifted_loop
async def test_a_report_that_is_kept_does_not_keep_those_of_other_callers(client, session, loop):
    tasks = [call(client, 1), call(client, 2)]
    await loop.passes(0)
    shared = session.batches[0].report(0, 1)
    (report,) = await tasks[1]
    report.symbol = "MINE"
    assert shared.reports[1] == pb.Report(command=1)


# --- errors --------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [1, MAX_BATCHED + 1])
@on_shifted_loop
async def test_a_bad_command_is_refused_to_its_caller_alone_before_anything_is_sent(client, session, loop, count):
    good = call(client, 1)
    with pytest.raises(TypeError, match="batch: expected bytes or commands, got list of NewOrder"):
        await client.send([pb.Command()] * (count - 1) + [pb.NewOrder()])
    await loop.passes(0)
    assert [batch.accounts for batch in session.batches] == [[1]]
    session.batches[0].complete()
    assert positions(await good) == [0]
    assert await client.send([]) == []


@on_shifted_loop
async def test_a_caller_that_gives_up_harms_no_other(client, session, loop):
    """What is in flight is executed; what still waits is not sent any more."""
    tasks = []
    for accounts in ((1, 2, 3), (4,), (5, 6)):
        tasks += [call(client, account) for account in accounts]
        await loop.passes(0)
    tasks[1].cancel()
    tasks[4].cancel()
    await loop.passes(0)
    session.batches[0].report(0, 1, more=True)
    session.batches[0].report(1, 2)
    session.batches[1].complete()
    await loop.passes(0)
    assert [batch.accounts for batch in session.batches] == [[1, 2, 3], [4], [6]]
    session.batches[2].complete()
    for task in tasks:
        if not task.cancelled():
            assert positions(await task) == [0]


@on_shifted_loop
async def test_the_reports_for_a_caller_that_gave_up_are_not_collected(client, session, loop):
    task = call(client, 1)
    await loop.passes(0)
    task.cancel()
    await loop.passes(0)
    (batch,) = session.batches
    (caller,) = batch.heard.args[0].callers
    batch.report(0, 0, 0, more=True)
    assert not caller.reports


@on_shifted_loop
async def test_the_time_allowed_is_that_of_each_caller_and_starts_again_with_its_reports(client, session, loop):
    client._batcher._max_in_flight = 2
    tasks = [call(client, 1), call(client, 2)]
    await loop.passes(0)
    await loop.passes(6)
    tasks.append(call(client, 3))
    await loop.passes(0)
    tasks.append(call(client, 4))
    await loop.passes(0)
    await loop.passes(3)
    session.batches[0].report(0, more=True)
    await loop.passes(2)
    assert [task.done() for task in tasks] == [False, True, False, False], "the first had reports 2 s ago"
    await loop.passes(6)
    assert [task.done() for task in tasks] == [False, True, True, True]
    await loop.passes(3)
    with pytest.raises(NotSentError, match="no answer within 10 s; the command was not sent"):
        await tasks.pop()
    for task in tasks:
        with pytest.raises(UnknownOutcomeError, match="no answer within 10 s; the command may still take effect"):
            await task
    assert not client._batcher._waiting, "the fourth is not sent any more"
    last = call(client, 5)
    session.batches[0].report(0, 1)
    await loop.passes(0)
    session.batches[2].complete()
    assert positions(await last) == [0]


@on_shifted_loop
async def test_the_end_of_the_session_reaches_all_callers(client, session, loop):
    tasks = []
    for accounts in ((1, 2), (3,), (4,)):
        tasks += [call(client, account) for account in accounts]
        await loop.passes(0)

    async def refuse(*_, **__):
        raise StoppedError("closed")

    session.submit_when_ready = refuse
    session.batches[0].report(0, 1, more=True)
    for batch in session.batches:
        batch.answer.set_exception(StoppedError("closed"))
    await loop.passes(0)
    assert positions(await tasks.pop(0)) == [0]
    for task in tasks:
        with pytest.raises(StoppedError, match="closed"):
            await task


def test_another_event_loop_is_refused_at_once_whatever_was_in_flight():
    client = ExchangeClient(NOWHERE)

    async def leave():
        client._batcher._session = ScriptedSession()
        for account in range(3):
            call(client, account)
            for _ in range(5):
                await asyncio.sleep(0)
        client._batcher._session = client.session
        client.session._loop = asyncio.get_running_loop()

    async def come_back():
        with pytest.raises(RefusedError, match="opened in another event loop"):
            await client.cancel(1)

    asyncio.run(leave())
    asyncio.run(come_back())


# --- sequences of failures -----------------------------------------------------------------

FATES = ("answered", "no leader", "response lost", "late", "session expired")


class FailingSession(ScriptedSession):
    """Gives each batch the next of ``fates``, and counts the executed commands of each account."""

    def __init__(self, fates):
        super().__init__()
        self.executions = Counter()
        self._fates = iter(fates)

    async def submit_when_ready(self, prepare):
        loop = asyncio.get_running_loop()
        fate = next(self._fates, "answered")
        if fate == "no leader":
            await loop.takes(15)
        prepared = prepare()
        if prepared is None:
            return None
        batch = ScriptedBatch(*prepared)
        if fate != "late":
            self.executions.update(batch.accounts)
        # A delay of 15 s is beyond the client's timeout, so the responses to later batches overtake this one.
        loop.call_later(15 if fate == "response lost" else 1, self._answer, batch, fate)
        return batch.answer

    def _answer(self, batch, fate):
        if fate == "session expired":
            batch.answer.set_exception(SessionExpiredError())
        elif fate == "late":
            batch.heard(pb.SubmitResponse(status=SESSION_STATUS_LATE))
            batch.answer.set_result(None)
        else:
            batch.complete()


def possible_executions(outcome, count):
    """What the outcome of a call with ``count`` commands promises its caller."""
    if isinstance(outcome, NotSentError | DeadlineError):
        return [0]
    if isinstance(outcome, UnknownOutcomeError | SessionExpiredError):
        return range(count + 1)
    assert positions(outcome) == list(range(count))
    return [count]


@on_shifted_loop
@pytest.mark.parametrize("first", FATES)
@pytest.mark.parametrize(
    "counts", [[2 * MAX_BATCHED + 1], [1, MAX_BATCHED + 1, 2]], ids=["three parts", "two parts among other calls"]
)
async def test_the_outcome_of_a_split_call_is_true_whatever_happens_to_three_batches(client, loop, counts, first):
    for later in product(FATES, repeat=2):
        client.session = FailingSession([first, *later])
        calls = [call(client, account, count) for account, count in enumerate(counts)]
        outcomes = await loop.runs(asyncio.gather(*calls, return_exceptions=True), step_s=1)
        await loop.runs(loop.takes(60), step_s=15)  # a call that was not sent must not be sent later
        for account, (outcome, count) in enumerate(zip(outcomes, counts, strict=True)):
            assert client.session.executions[account] in possible_executions(outcome, count), (later, outcome)


# --- with a server -------------------------------------------------------------------------


def orders(client, side, ids, price="1.00"):
    return asyncio.gather(*(client.new_order("ACME", side, "1", price, cl_ord_id=number) for number in ids))


async def test_orders_of_many_callers_are_one_entry_and_keep_their_order(exchange_cluster, monkeypatch):
    monkeypatch.setattr(order_entry, "REPORTS_PER_SLICE", 7)
    async with exchange_cluster(1) as cluster, ExchangeClient(cluster.nodes[0].address) as client:
        await client.add_instrument("ACME", "0.01", "1")
        entries = []
        cluster.fault = lambda node, sequence: entries.append(sequence) or ""
        resting = await orders(client, SELL, range(1, 101))
        assert [(r.order_id, r.cl_ord_id, r.command) for (r,) in resting] == [(n, n, 0) for n in range(1, 101)]
        assert len(entries) == 1
        sweep = client.new_order("ACME", BUY, "90", "1.00", cl_ord_id=200)
        before, swept, after = await asyncio.gather(client.cancel(1), sweep, client.cancel(100))
        assert [report.exec_type for report in before + after] == ["4", "4"]
        assert [report.exec_type for report in swept] == ["0"] + 180 * ["F"]
        assert len(entries) == 2


async def test_a_session_that_has_ended_tells_every_caller(exchange_cluster):
    async with exchange_cluster(1) as cluster, ExchangeClient(cluster.nodes[0].address) as client:
        cluster.apply(close_envelope(client.session.session_id))
        calls = (client.cancel(number) for number in range(10))
        found = await asyncio.gather(*calls, return_exceptions=True)
        assert {type(error) for error in found} == {SessionExpiredError}


async def test_threads_share_the_synchronous_client(exchange_cluster):
    def script(address):
        with sync.ExchangeClient(address) as client:
            client.add_instrument("ACME", "0.01", "1")
            return [client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=number)[0].leaves_qty for number in (1, 2)]

    async with exchange_cluster(1) as cluster:
        assert await asyncio.to_thread(script, cluster.nodes[0].address) == ["1", "1"]
