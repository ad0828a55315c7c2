"""The client's queue before a modelled node: its window covers the distance, and overload costs only the excess."""

import asyncio
from collections import Counter
from functools import partial
from itertools import count, cycle
from types import SimpleNamespace

import pytest

from matchengine import Client, ExchangeClient
from matchengine.errors import NotSentError, StoppedError, UnknownOutcomeError
from matchengine.replication.client.batching import MAX_WAIT_S, Batcher, Call, earliest_answer_s
from matchengine.replication.client.commands.session import TIMEOUT_S, SessionState
from matchengine.replication.client.commands.sessionless import SessionlessCall
from matchengine.replication.client.commands.window import BATCH_ROOM, CommandWindow, room_for
from matchengine.replication.client.pace import TooLateError
from matchengine.replication.host.link_probes import LinkProbes
from matchengine.replication.ingress.turns import LOG_WORK_S, ROUND_WORK_S, Turns, Verdict, Waiting
from matchengine.replication.sessions import SESSION_OK
from matchengine.replication.sessions.costs import BACKLOG_S, MIN_WINDOW
from matchengine.replication.sessions.work import WorkCost
from matchengine.v1 import exchange_pb2
from matchengine.v1 import machine_pb2 as pb
from matchengine.venue.client.callers import MAX_BATCHED
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop


class Node:
    """Executes batches in their order, ``execute_s`` for each call, half a round trip after they were sent."""

    def __init__(self, execute_s, commit_s=0.0, link_s=0.0):
        self.loop = asyncio.get_running_loop()
        self.window = CommandWindow(lambda: link_s)
        self.term = 1
        self.free_s = 0.0
        #: The longest time that another client's command would have waited.
        self.longest_backlog_s = 0.0
        self._response = pb.ApplyResponse(execute_s=execute_s, commit_s=commit_s)
        self._execute_s = execute_s
        self._one_way_s = (commit_s + link_s) / 2

    def answer_s(self, count):
        """Take this many calls, and return how long their answer takes."""
        arrives_s = self.loop.time() + self._one_way_s
        self.free_s = max(self.free_s, arrives_s) + count * self._execute_s
        self.longest_backlog_s = max(self.longest_backlog_s, self.free_s - arrives_s)
        return self.free_s + self._one_way_s - self.loop.time()

    async def send(self, calls):
        for call in calls:
            call.is_sent = True
        await self.loop.takes(self.answer_s(len(calls)))
        self.window.learn(self._response)
        for call in calls:
            call.succeed(self.loop.time() - (call.deadline_s - call.timeout_s))
        return ()

    def batcher(self, **options):
        options = {"max_room": BATCH_ROOM, "window": self.window, "route": lambda: self.term} | options
        return Batcher(self.send, **options)


def begin(batcher, room=1):
    call = Call(TIMEOUT_S, room)
    batcher.add(call)
    return call


async def offer(make_call, per_s, seconds, step_s=0.005):
    """Begin calls at a steady rate, and return them."""
    calls = []
    for step in range(1, round(seconds / step_s) + 1):
        while len(calls) < step * step_s * per_s:
            calls.append(make_call())
        await asyncio.get_running_loop().passes(step_s)
    return calls


def outcome_of(call):
    if call.future.exception() is None:
        return "answered"
    return "unknown" if call.is_sent else "not sent"


async def outcomes_of(calls, step_s=0.02):
    await asyncio.get_running_loop().runs(asyncio.wait([call.future for call in calls]), step_s)
    return Counter(map(outcome_of, calls))


# --- distance ------------------------------------------------------------------------------


@pytest.mark.parametrize("distance", [{"commit_s": 0.08}, {"link_s": 0.08}, {"commit_s": 0.08, "link_s": 0.07}])
@pytest.mark.parametrize(("execute_s", "size_bytes", "per_s"), [(0.0004, 10, 1500), (0.00001, 1024, 4000)])
async def test_commands_that_only_travel_are_no_backlog(distance, execute_s, size_bytes, per_s):
    batcher = Node(execute_s, **distance).batcher()
    calls = await offer(partial(begin, batcher, room_for(size_bytes)), per_s, 2)
    assert await outcomes_of(calls) == {"answered": len(calls)}
    assert calls[-1].future.result() < sum(distance.values()) + 0.06


@pytest.mark.parametrize("commit_s", [0, 0.08, 0.8])
async def test_a_burst_queues_no_more_at_a_distant_node_than_at_a_near_one(commit_s):
    node = Node(0.0002, commit_s)
    batcher = node.batcher()
    calls = [begin(batcher) for _ in range(3000)]
    assert await outcomes_of(calls, MAX_WAIT_S) == {"answered": 3000}
    assert node.longest_backlog_s < 1.1 * BACKLOG_S


async def test_cheap_commands_of_the_session_do_not_open_the_window_for_commands_with_ids():
    node = Node(0.00001)
    batcher = node.batcher()
    await outcomes_of([begin(batcher)])
    calls = [SessionlessCall(pb.ExecuteRequest(request_id="a"), TIMEOUT_S) for _ in range(500)]
    for call in calls:
        batcher.add(call)
    await node.loop.passes(0)
    assert sum(call.is_sent for call in calls) == MIN_WINDOW
    assert await outcomes_of(calls) == {"answered": 500}


@pytest.mark.parametrize(
    ("others", "commit_s"),
    [
        ([], 0),
        ([[0.001], [0.08]], 0.001),
        ([None, [0.08]], 0.08),
        ([None, None], 0),
        ([[0.001, 0.001, 0.08, 0.09], [0.2]], 0.08),
        ([[0.001, 0.001, 0.001, 3], [0.2]], 0.001),
        ([[0.001], [0.03], [0.08], [0.08]], 0.03),
    ],
)
async def test_a_commit_takes_the_round_trip_to_the_nearest_majority(others, commit_s):
    probes = LinkProbes(None)
    probes._samples = {str(number): samples for number, samples in enumerate(others) if samples}
    probes._samples["non-voter"] = [0.0001]
    assert probes._round_trip_to_majority_s(["own", *map(str, range(len(others)))]) == commit_s


async def test_calls_wait_for_a_fuller_batch_again_after_one_wait_has_run_out():
    loop = asyncio.get_running_loop()
    sizes = []

    async def send(calls):
        sizes.append(len(calls))
        await asyncio.Event().wait()

    batcher = Batcher(send, max_room=BATCH_ROOM, prompt_batches=1)
    calls = await offer(partial(begin, batcher), 4 / MAX_WAIT_S, 5 * MAX_WAIT_S, step_s=MAX_WAIT_S / 4)
    await loop.passes(MAX_WAIT_S)
    await batcher.stop(StoppedError())
    assert await outcomes_of(calls) == {"not sent": sum(sizes)}
    assert min(sizes[1:-1]) >= 4


# --- overload ------------------------------------------------------------------------------


class Leader(Node):
    """Has the real turns before its log.  With ``is_whole``, it executes or refuses a batch as one command."""

    ORDER_BYTES = 64

    def __init__(self, execute_s, commit_s=0.0, *, is_whole=False):
        super().__init__(execute_s, commit_s)
        self._is_whole = is_whole
        self._cost = WorkCost(self.loop.time, lambda: commit_s, is_by_size=True)
        self._cost.add(0, self.loop.time() - execute_s)
        self._turns = Turns(self._cost, self.loop.time)
        self._sequences = count(1)

    def client(self):
        options = {"max_room": MAX_BATCHED} if self._is_whole else {"max_room": BATCH_ROOM, "window": self.window}
        return Batcher(partial(self._send_of, object()), **options)

    async def _send_of(self, client, calls):
        parts = [calls] if self._is_whole else [[call] for call in calls]
        by_s = earliest_answer_s(calls)
        verdicts = []
        for part in parts:
            verdicts.append(self.loop.create_future())
            decide = partial(self._log, len(part), verdicts[-1])
            self._turns.join(Waiting(client, next(self._sequences), self._size_of(len(part)), by_s, decide))
        for call in calls:
            call.is_sent = True
        for part, verdict in zip(parts, await asyncio.gather(*verdicts), strict=True):
            for call in part:
                if verdict is Verdict.GO:
                    call.succeed(None)
                else:
                    call.is_sent = False
                    call.fail(TooLateError())
        self.window.learn(self._response)
        return ()

    def _size_of(self, units):
        return (units - 1) * self.ORDER_BYTES

    def _log(self, units, decided, verdict):
        units *= verdict is Verdict.GO
        self._turns.units_ahead += units
        self.loop.call_later(self.answer_s(units), self._end, units, decided, verdict)

    def _end(self, units, decided, verdict):
        if units:
            self._cost.add(self._size_of(units), self.loop.time() - units * self._execute_s)
        self._turns.units_ahead -= units
        decided.set_result(verdict)
        self._turns.advance()


@pytest.mark.parametrize(("clients", "commit_s"), [(1, 0), (12, 0.08), pytest.param(200, 0, marks=pytest.mark.ci)])
@pytest.mark.parametrize(("capacity", "is_whole"), [(50, False), (5, False), (200, True), (20, True)])
async def test_overload_costs_only_the_excess(capacity, is_whole, clients, commit_s):
    leader = Leader(1 / capacity, commit_s, is_whole=is_whole)
    batchers = cycle([leader.client() for _ in range(clients)])
    outcomes = await outcomes_of(await offer(lambda: begin(next(batchers)), 3 * capacity, 30, step_s=0.04))
    assert outcomes["answered"] > 0.9 * 36 * capacity
    assert outcomes["unknown"] < 0.01 * outcomes.total()
    assert await outcomes_of([begin(next(batchers)) for _ in range(capacity)]) == {"answered": capacity}


@pytest.mark.parametrize("clients", [1, 12, 200])
@pytest.mark.parametrize(("capacity", "is_whole"), [(50, False), (10, False), (400, True)])
async def test_a_burst_that_fits_its_timeout_loses_nothing(capacity, is_whole, clients):
    leader = Leader(1 / capacity, is_whole=is_whole)
    batchers = cycle([leader.client() for _ in range(clients)])
    calls = [begin(next(batchers)) for _ in range(round(0.8 * TIMEOUT_S * capacity))]
    assert await outcomes_of(calls) == {"answered": len(calls)}


async def test_a_client_with_one_command_does_not_wait_behind_the_floods_of_others():
    leader = Leader(0.02)
    floods = [begin(batcher) for batcher in (leader.client(), leader.client()) for _ in range(200)]
    await leader.loop.passes(0.02)
    await outcomes_of([begin(leader.client())])
    assert leader.loop.time() < 2 * LOG_WORK_S + ROUND_WORK_S
    assert await outcomes_of(floods) == {"answered": 400}


@pytest.mark.parametrize("stalls", [["election"], ["pause"], ["election", "election"], ["pause", "election"]])
@pytest.mark.parametrize("options", [{}, {"max_in_flight": 1}])
async def test_a_slow_batch_refuses_nothing_afterwards(stalls, options):
    node = Node(0.0001)
    batcher = node.batcher(**options)
    for_each_s = 9 / len(stalls)
    calls = await offer(partial(begin, batcher), 200, 0.1)
    node.free_s = node.loop.time() + for_each_s
    for stall in stalls:
        calls += await offer(partial(begin, batcher), 20, for_each_s - 0.1, step_s=0.05)
        node.term += stall == "election"
        node.free_s += for_each_s * (node.loop.time() < 5)
        await node.loop.passes(0.1)
    calls += await offer(partial(begin, batcher), 200, 1)
    assert await outcomes_of(calls) == {"answered": len(calls)}


async def test_a_way_that_has_become_longer_is_no_backlog():
    node = Node(0.0001, link_s=0.1)
    batcher = node.batcher()
    calls = await offer(partial(begin, batcher), 20, 1, step_s=0.005)
    node._one_way_s = 0.8
    calls += await offer(partial(begin, batcher), 20, 60, step_s=0.05)
    await outcomes_of(calls)
    assert Counter(map(outcome_of, calls[-400:])) == {"answered": 400}


async def test_the_quick_end_of_a_burst_is_sent_although_its_beginning_was_slow():
    node = Node(4.0)
    batcher = node.batcher(max_room=1, max_in_flight=1)
    calls = [begin(batcher) for _ in range(12)]
    calls[0].future.add_done_callback(lambda _: node.loop.call_later(1, setattr, node, "_execute_s", 0.001))
    assert await outcomes_of(calls) == {"answered": 12}


async def test_a_small_window_limits_the_commands_with_ids_at_any_distance():
    window = Client("127.0.0.1:1", window=8)._window
    assert window.max_unary_calls == 8
    window.learn(pb.ExecuteResponse(execute_s=0.0004, commit_s=0.08, window=200))
    assert window.max_unary_calls == 8


async def test_commands_that_take_most_of_their_timeout_are_still_sent():
    batcher = Node(0.0001, commit_s=0.85 * TIMEOUT_S).batcher()
    calls = await offer(partial(begin, batcher), 2, 3 * TIMEOUT_S, step_s=0.1)
    assert await outcomes_of(calls) == {"answered": len(calls)}


def connect(client, node, response):
    """Give the client an open session whose stream leads to ``node``."""
    session = client.session
    commands = session.driver.commands

    def write():
        while (numbered := commands.next_to_write()) is not None:
            take = partial(session.driver.take, stream, numbered.sequence, SESSION_OK, response)
            node.loop.call_later(node.answer_s(1), take)

    stream = session.driver._stream = SimpleNamespace(write=write, cancel=lambda: None)
    session._nodes = SimpleNamespace(answered=lambda _leader: None)
    session._opening.has_succeeded = True
    session.state = SessionState.OPEN
    session.conversing(on=True)


@pytest.mark.parametrize(
    ("kind", "call"),
    [
        (Client, lambda client: client.apply(b"x")),
        (Client, lambda client: anext(client.slices(b"x"))),
        (ExchangeClient, lambda client: client.apply([exchange_pb2.Command(account=1)])),
    ],
)
async def test_an_overloaded_client_says_which_calls_it_has_not_sent(kind, call):
    node = Node(0.05)
    client = kind("127.0.0.1:1")
    connect(client, node, pb.ApplyResponse() if kind is Client else exchange_pb2.SubmitResponse())
    tasks = await offer(lambda: asyncio.ensure_future(call(client)), 60, 30, step_s=0.02)
    await node.loop.runs(asyncio.wait(tasks))
    errors = Counter(type(task.exception()) for task in tasks)
    assert errors[type(None)] > 0.9 * 36 * 20
    assert errors[UnknownOutcomeError] < 0.05 * errors[NotSentError]
    texts = {str(task.exception()) for task in tasks}
    assert "the cluster is too busy to answer within 10 s; the command was not sent, and has no effect" in texts
    await client.close()
