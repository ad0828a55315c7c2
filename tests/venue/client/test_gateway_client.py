"""What a gateway's client sends again, and which outcome it tells, for each response of a scripted leader."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.errors import (
    DeadlineError,
    NoLeaderError,
    RefusedError,
    SessionExpiredError,
    SessionRefusedError,
    UnknownOutcomeError,
)
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.transport.bundles import MAX_MESSAGES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.v1.machine_pb2 import SESSION_STATUS_FORGOTTEN as FORGOTTEN
from matchengine.v1.machine_pb2 import SESSION_STATUS_KEY_USED as KEY_USED
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE as LATE
from matchengine.v1.machine_pb2 import SESSION_STATUS_OK as OK
from matchengine.venue.client import gateway_client
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.lost_outcomes import OutcomeLostError
from matchengine.venue.client.request_batches import KeyForgottenError, KeyOwner, Listing
from matchengine.venue.client.windows import Window

KEY = pb.IdempotencyKey(name=b"k" * 16, made_time=1)
OPEN = Window.from_now(10**15)
ENDED = Window.from_now(-1)
#: The outcome of a request that has got a report of its own account.
EXECUTED = [7]


def response(*statuses, of=(), **fields):
    """It has a report ``of`` each of these accounts."""
    reports = [pb.Report(exec_type="r", account=account, command=place) for place, account in enumerate(of)]
    return pb.SubmitResponse(status=OK, statuses=bytes(statuses), **{"reports": reports} | fields)


DONE = response(of=[7])
OUTDATED = response(outdated=True)
REFUSED = SessionRefusedError("refused")
LOST = SessionExpiredError("expired")
MALFORMED = [pb.Report(reason="MALFORMED_BATCH")]


async def settle():
    for _ in range(10):
        await asyncio.sleep(0)


def pass_the_timeout(monkeypatch):
    loop = asyncio.get_running_loop()
    later_s = loop.time() + 601
    monkeypatch.setattr(loop, "time", lambda: later_s)


class Leader:
    """Stands for the session of its ``client``, and holds the batches ``in_flight`` until the test answers."""

    streams = 1

    def __init__(self):
        self.session = self
        self.driver = SimpleNamespace(is_over=False, has_stream_answered=True)
        self.channels = SimpleNamespace(expired=str)
        self.in_flight = []
        self.identity = ClusterIdentity()
        self.identity.id = "cluster"
        self.client = GatewayClient("127.0.0.1:1", cluster=self.identity, timeout_s=600)

    async def open(self):
        self.client._wire.leader_clock.observe(0, 0, 0)

    async def close(self):
        pass

    async def ask_leader(self, _ask):
        return StatusResponse(active_levels={"machine": NEWEST_LEVEL})

    async def submit(self, timed, take, **_options):
        future = asyncio.get_running_loop().create_future()
        self.in_flight.append(SimpleNamespace(batch=timed.batch, take=take, future=future))
        return future

    def ask(self, account=7, window=OPEN, key=KEY, *, commands=1, is_shared=False):
        sent = [pb.Command(account=account, cancel_all={})] * commands
        return asyncio.create_task(self.client.execute(sent, window, key, owner=KeyOwner(account, is_shared)))

    async def answer(self, *responses):
        """Answer all batches of a round, and return them.  An error also ends the batches behind its own."""
        await settle()
        batches, self.in_flight = self.in_flight, []
        assert len(batches) == len(responses)
        for sent, each in zip(batches, responses, strict=True):
            if isinstance(each, Exception):
                sent.future.set_exception(each)
                break
            sent.take(each)
            sent.future.set_result(each)
        await settle()
        return [sent.batch for sent in batches]

    async def outcome_after(self, rounds, **options):
        request = self.ask(**options)
        for each in rounds:
            await self.answer(each)
        await self.answer()
        return outcome(request)


def outcome(request):
    """The type of its error, or the accounts of its reports."""
    return type(error) if (error := request.exception()) else [report.account for report in request.result()]


@pytest.fixture
async def leader(monkeypatch):
    leader = Leader()
    monkeypatch.setattr(gateway_client, "SessionClient", lambda *_, **__: leader)
    yield leader
    await leader.client.close()


#: The terms of a request, the response to each of its attempts, and its outcome.
RULES = {
    "an outdated batch is sent again": ({}, [OUTDATED, DONE], EXECUTED),
    "a malformed batch tells nothing": ({}, [response(reports=MALFORMED)], OutcomeLostError),
    "refused, if each attempt was": ({}, [OUTDATED, REFUSED, REFUSED], RefusedError),
    "a refusal leaves an earlier attempt open": ({}, [LOST, REFUSED], OutcomeLostError),
    "so does an outdated batch": ({}, [LOST, OUTDATED, REFUSED], OutcomeLostError),
    "a repetition is never called refused": ({}, [response(KEY_USED), REFUSED, REFUSED], OutcomeLostError),
    "with a key, a lost attempt is repeated": ({}, [LOST, DONE], EXECUTED),
    "without a key it is not": ({"key": None}, [LOST], OutcomeLostError),
    "without a key, a refused attempt is repeated": ({"key": None}, [REFUSED, DONE], EXECUTED),
    "without a key, a late request is not sent": ({"key": None, "window": ENDED}, [], DeadlineError),
    "without a window, none is late": ({"key": None, "window": None}, [DONE], EXECUTED),
    "a late repetition gets its first response": ({"window": ENDED}, [response(KEY_USED), DONE], EXECUTED),
    "late closes all attempts": ({"window": ENDED}, [LOST, response(LATE)], DeadlineError),
    "late within its window is sent again": ({}, [response(LATE), DONE], EXECUTED),
    "but only once": ({}, [response(LATE), response(LATE)], DeadlineError),
    "a forgotten key tells nothing": ({}, [response(FORGOTTEN)], KeyForgottenError),
    "nor does an unknown status": ({}, [response(99)], OutcomeLostError),
    "nor do too many statuses": ({}, [response(OK, OK, of=[7])], OutcomeLostError),
    "nor does a response without reports": ({}, [response(OK)], OutcomeLostError),
    "nor do the reports of another account": ({}, [response(OK, of=[8])], OutcomeLostError),
    "nor does its first response": ({}, [response(KEY_USED), response(of=[8])], OutcomeLostError),
    "the first response may be empty": ({}, [response(KEY_USED), response()], []),
    "with a shared key it may be another's": ({"is_shared": True}, [response(KEY_USED), response(), DONE], EXECUTED),
    "but not that to a table": ({"is_shared": True}, [response(OK)], OutcomeLostError),
    "a question with a shared key asks twice": ({"commands": 0, "is_shared": True}, [response(OK), response(OK)], []),
    "the first report may be a counterparty's": ({"commands": 0}, [response(KEY_USED), response(of=[8, 7])], [8, 7]),
    "a question finds nothing": ({"commands": 0}, [response(OK)], []),
    "a question finds the first response": ({"commands": 0}, [response(KEY_USED), DONE], EXECUTED),
    "a question tries the second key": ({"commands": 0}, [response(KEY_USED), response(), response(OK)], []),
}


@pytest.mark.parametrize(("terms", "rounds", "expected"), RULES.values(), ids=RULES)
async def test_the_outcome_of_a_request(leader, terms, rounds, expected):
    assert await leader.outcome_after(rounds, **terms) == expected


async def test_a_refusal_does_not_speak_for_an_earlier_leader(leader):
    request = leader.ask(key=None)
    await settle()
    leader.streams += 1
    await leader.answer(REFUSED)
    assert outcome(request) is OutcomeLostError


async def test_no_request_shares_the_refusal_of_another(leader):
    requests = [leader.ask(8), leader.ask()]
    for each in (REFUSED, REFUSED, DONE):
        await leader.answer(each)
    assert [*map(outcome, requests)] == [RefusedError, EXECUTED]


async def test_a_request_that_is_sent_again_keeps_its_place(leader):
    leader.ask(1)
    leader.ask(2)
    await settle()
    leader.ask(3)
    await leader.answer(OUTDATED)
    (batch,) = await leader.answer(response(of=[1, 2, 3]))
    assert batch.requests.owners == [1, 2, 3]


async def test_a_repetition_keeps_its_place_behind_a_table(leader):
    requests = [leader.ask(8), leader.ask()]
    await leader.answer(response(LATE, KEY_USED))
    await leader.answer(response(of=[8]), DONE)
    assert [*map(outcome, requests)] == [[8], EXECUTED]


async def test_requests_of_different_sizes_get_their_own_reports(leader):
    requests = [leader.ask(account, commands=account) for account in (2, 1, 3)]
    await leader.answer(response(of=[2, 2, 1, 3, 3, 3]))
    assert [*map(outcome, requests)] == [[2, 2], [1], [3, 3, 3]]
    assert [report.command for report in requests[2].result()] == [0, 1, 2]


async def test_only_a_later_request_of_its_own_account_ends_a_window(leader):
    requests = [leader.ask(account, key=None) for account in (7, 8, 7)]
    await leader.answer(response(LATE, LATE, OK, of=[7]))
    await leader.answer(response(of=[8]))
    assert [*map(outcome, requests)] == [DeadlineError, [8], EXECUTED]


async def test_neither_an_executed_batch_nor_a_question_hides_that_a_request_was_overtaken(leader):
    requests = [leader.ask(), leader.ask(key=None), leader.ask(commands=0), leader.ask()]
    await leader.answer(DONE, response(LATE), response(OK, OK, of=[7]))
    await leader.answer()
    assert [*map(outcome, requests)] == [EXECUTED, DeadlineError, [], EXECUTED]


async def test_a_later_request_with_an_unreadable_response_ends_a_window(leader):
    requests = [leader.ask(key=None), leader.ask()]
    await leader.answer(response(LATE), response(reports=MALFORMED))
    await leader.answer()
    assert [*map(outcome, requests)] == [DeadlineError, OutcomeLostError]


async def test_a_later_request_with_an_unknown_outcome_ends_a_window_too(leader):
    requests = [leader.ask(key=None), leader.ask()]
    await leader.answer(response(LATE), LOST)
    await leader.answer(DONE)
    assert [*map(outcome, requests)] == [DeadlineError, EXECUTED]


async def test_a_question_ends_no_window(leader):
    requests = [leader.ask(key=None), leader.ask(commands=0)]
    await leader.answer(response(LATE), response(OK))
    await leader.answer(DONE)
    assert [*map(outcome, requests)] == [EXECUTED, []]


async def test_a_timeout_is_an_unknown_outcome_only_for_what_was_sent(leader, monkeypatch):
    sent = leader.ask()
    await settle()
    waiting = leader.ask()
    pass_the_timeout(monkeypatch)
    await leader.answer(OUTDATED)
    assert (outcome(sent), outcome(waiting), leader.in_flight) == (UnknownOutcomeError, NoLeaderError, [])


async def test_the_second_key_gets_no_more_time(leader, monkeypatch):
    request = leader.ask(commands=0, is_shared=True)
    await leader.answer(response(OK))
    pass_the_timeout(monkeypatch)
    await settle()
    assert outcome(request) is UnknownOutcomeError


def test_a_listing_that_is_told_again_does_not_bring_an_old_instrument_back():
    old, new = (
        {"instrument": number, "symbol": "ACME", "tick_size": "1", "lot_size": str(number)} for number in (1, 2)
    )
    listing = Listing(with_contracts=False)
    listing.learn(pb.Listing(instruments=[old, new]))
    current = listing.by_symbol["ACME"]
    listing.learn(pb.Listing(instruments=[old]))
    assert (listing.known.instruments, listing.by_symbol["ACME"]) == (2, current)


async def test_a_backlog_of_late_requests_takes_one_round(leader):
    requests = [leader.ask(window=ENDED) for _ in range(50)]
    await leader.answer(response(*[LATE] * 50))
    assert [*map(outcome, requests)] == [DeadlineError] * 50


async def test_a_backlog_of_repetitions_gets_its_first_responses_in_one_round(leader):
    requests = [leader.ask() for _ in range(50)]
    await leader.answer(response(*[KEY_USED] * 50))
    await leader.answer(*[DONE] * 50)
    assert [*map(outcome, requests)] == [EXECUTED] * 50


@pytest.mark.parametrize(("has_stream_answered", "batches"), [(False, 1), (True, MAX_MESSAGES)])
async def test_the_new_batches_of_a_round_fit_one_message(leader, has_stream_answered, batches):
    leader.driver.has_stream_answered = has_stream_answered
    # Requests with a key and without one cannot share a batch.
    requests = [leader.ask(key=KEY if number % 2 else None) for number in range(batches + 1)]
    await leader.answer(*[DONE] * batches)
    await leader.answer(DONE)
    assert outcome(requests[-1]) == EXECUTED


@pytest.mark.parametrize(("rounds", "is_first"), [([response(OK)], True), ([response(KEY_USED), response()], False)])
async def test_only_an_unused_key_can_be_claimed(leader, rounds, is_first):
    claim = asyncio.create_task(leader.client.claim(KEY, 600))
    for each in rounds:
        await leader.answer(each)
    assert claim.result() is is_first
