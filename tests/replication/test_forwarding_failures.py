"""Forwarded commands through every sequence of up to three failures, at a leader that counts its executions.

A command is never executed twice, an answer means that it was executed, and a refusal means that it was not.
"""

import asyncio
import random
from collections import Counter
from contextlib import nullcontext
from enum import Enum, auto
from itertools import product
from types import SimpleNamespace

import grpc
import pytest

from matchengine.errors import (
    BusyError,
    ForbiddenError,
    NotLeaderError,
    NotSentError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication import forwarding
from matchengine.replication.server.errors import failure_of
from matchengine.v1 import machine_pb2 as pb
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop


class Failure(Enum):
    """What happens to one call."""

    NOT_LEADER = auto()
    BUSY = auto()
    FORBIDDEN = auto()
    #: The connection breaks before the leader has the call.
    REQUEST_LOST = auto()
    #: The connection breaks after the leader has executed the call.
    RESPONSE_LOST = auto()
    #: The leader executes the call and hangs, and the follower learns of another leader.
    LEADER_LOST = auto()
    #: The leader is deposed before its entry commits, and its successor commits the entry.
    DEPOSED = auto()
    #: An older leader ignores all commands of the call but the first.
    FIRST_ONLY = auto()


class Ending(Enum):
    """What happens to the follower after the leader has executed a call, and before the response.  No call follows."""

    ELECTED = auto()
    STOPPING = auto()


REFUSALS = {Failure.NOT_LEADER: NotLeaderError(), Failure.BUSY: BusyError(), Failure.FORBIDDEN: ForbiddenError()}
HIDE_THE_OUTCOME = {Failure.REQUEST_LOST, Failure.RESPONSE_LOST, Failure.LEADER_LOST, Failure.DEPOSED}


def status_of(error):
    status = failure_of(error)
    return grpc.aio.AioRpcError(status.code, grpc.aio.Metadata(), grpc.aio.Metadata(*status.metadata()), status.text)


def broken_connection():
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "closed")


class Cluster:
    """The follower's channels and the leaders behind them.  Each call meets the next failure; delays reorder calls."""

    def __init__(self, failures):
        self.executions = Counter()
        self.cluster = SimpleNamespace(id="")
        self.follower = SimpleNamespace(
            config=SimpleNamespace(id="follower", tls=""),
            cluster_id="",
            is_leader=False,
            is_stopping=False,
            leader_address="leader",
            leader_id="leader",
            term=1,
            group=SimpleNamespace(round_trips_s={}),
            run_until_stopped=lambda work: work.close(),
        )
        self._failures = iter(failures)
        self._chance = random.Random(str(failures))

    def get(self, _address):
        return SimpleNamespace(
            get_state=lambda: grpc.ChannelConnectivity.READY,
            unary_unary=lambda *_, **__: self._forward,
            unary_stream=lambda *_, **__: None,
            stream_stream=lambda *_, **__: None,
        )

    def on_live_connection(self, _address):
        return nullcontext()

    async def _forward(self, call, **_options):
        await self._travel()
        try:
            return await self._serve([each.request for each in (call, *call.further)], next(self._failures, None))
        finally:
            await self._travel()

    async def _travel(self):
        await asyncio.get_running_loop().takes(self._chance.choice([0, 0.15]))

    async def _serve(self, requests, failure):
        if failure in REFUSALS:
            raise status_of(REFUSALS[failure])
        if failure is Failure.REQUEST_LOST:
            raise broken_connection()
        if failure is Failure.FIRST_ONLY:
            return pb.ExecuteResponse(answer=self._execute(requests[0]))
        results = [pb.ExecuteResult(answer=self._execute(request)) for request in requests]
        if failure is Failure.RESPONSE_LOST:
            raise broken_connection()
        if failure is Failure.DEPOSED:
            raise status_of(UnknownOutcomeError())
        if failure is Failure.LEADER_LOST:
            self.follower.leader_address += "'s successor"
            await asyncio.Event().wait()
        if isinstance(failure, Ending):
            self.follower.is_leader = failure is Ending.ELECTED
            self.follower.is_stopping = failure is Ending.STOPPING
            self.follower.leader_address = ""
            await asyncio.Event().wait()
        return pb.ExecuteResponse(results=results)

    async def execute(self, request, answer_by_s):
        """As ``OwnCommands.execute`` of the follower, once it leads."""
        return self._execute(request)

    def check(self, _command):
        pass

    def _execute(self, request):
        is_repetition = request.HasField("request_id") and request.command in self.executions
        if not is_repetition:
            self.executions[request.command] += 1
        return b"answer to " + request.command


@pytest.fixture
def forward(monkeypatch):
    """Forwards a command at each of ``starts_s``; returns each command, its outcome and its number of executions."""

    async def run(failures, starts_s, *, has_id):
        loop = asyncio.get_running_loop()
        cluster = Cluster(failures)
        monkeypatch.setattr(forwarding, "Channels", lambda _tls: cluster)
        forwarder = forwarding.Forwarder(cluster.follower, cluster)

        async def execute(command, start_s):
            await loop.takes(start_s)
            return await forwarder.execute(pb.ExecuteRequest(command=command, request_id=command if has_id else None))

        commands = [b"%d" % number for number in range(len(starts_s))]
        outcomes = await loop.runs(
            asyncio.gather(*map(execute, commands, starts_s, strict=True), return_exceptions=True)
        )
        await loop.passes(1)  # calls that are still on their way
        return [(each, outcome, cluster.executions[each]) for each, outcome in zip(commands, outcomes, strict=True)]

    return run


UP_TO_TWO = [failures for count in range(3) for failures in product(Failure, repeat=count)]


def possible_executions(command, outcome):
    """What an outcome promises its caller."""
    if outcome == b"answer to " + command:
        return {1}
    if isinstance(outcome, NotSentError | NotLeaderError | BusyError | ForbiddenError | StoppedError):
        return {0}
    return {0, 1} if isinstance(outcome, UnknownOutcomeError) else set()


@pytest.mark.parametrize("first", Failure, ids=lambda failure: failure.name)
@pytest.mark.parametrize("has_id", [False, True], ids=["without id", "with id"])
@pytest.mark.parametrize("starts_s", [[0], [0, 0, 0.1]], ids=["alone", "in shared and overtaking calls"])
async def test_every_outcome_is_true(forward, starts_s, has_id, first):
    for later in UP_TO_TWO:
        failures = (first, *later)
        for command, outcome, executions in await forward(failures, starts_s, has_id=has_id):
            assert executions in possible_executions(command, outcome), (failures, outcome)
            # An error for every command would be true as well, so each error needs its cause.
            has_cause = Failure.FORBIDDEN in failures or (not has_id and HIDE_THE_OUTCOME & {*failures})
            assert isinstance(outcome, bytes) or has_cause, (failures, outcome)


@pytest.mark.parametrize("ending", Ending, ids=lambda ending: ending.name)
@pytest.mark.parametrize("has_id", [False, True], ids=["without id", "with id"])
async def test_every_outcome_is_true_if_the_follower_is_elected_or_stops(forward, has_id, ending):
    for failures in UP_TO_TWO:
        for command, outcome, executions in await forward([*failures, ending], [0, 0, 0.1], has_id=has_id):
            assert executions in possible_executions(command, outcome), (failures, outcome)


@pytest.mark.parametrize("refusal", [Failure.NOT_LEADER, Failure.BUSY])
async def test_refusals_until_the_timeout_do_not_hide_an_earlier_unknown_outcome(forward, refusal):
    ((_, outcome, executions),) = await forward([Failure.RESPONSE_LOST, *[refusal] * 1000], [0], has_id=True)
    assert (type(outcome), executions) == (UnknownOutcomeError, 1)
