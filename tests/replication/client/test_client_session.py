"""The client: the leader found and followed, every command exactly once, whatever breaks."""

import asyncio
import gc
from unittest.mock import AsyncMock

import grpc
import pytest

from async_waiting import until
from matchengine.client import Client
from matchengine.cluster.processes import free_addresses
from matchengine.errors import (
    NoLeaderError,
    RefusedError,
    SessionExpiredError,
    SessionRefusedError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication.client.client import MachineWire
from matchengine.replication.client.commands import failover
from matchengine.replication.client.commands.command_queue import CommandQueue
from matchengine.replication.client.commands.grpc_stream import GrpcStream
from matchengine.replication.client.commands.session import SessionState
from matchengine.replication.client.commands.session_client import SessionClient
from matchengine.replication.client.nodes import grpc_calls as calls
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.reads import node_loop
from matchengine.replication.client.reads.node_loop import ReadsInTurn
from matchengine.replication.sessions import SessionLimits, close_envelope
from matchengine.v1 import exchange_pb2
from matchengine.v1 import machine_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient
from shifted_loop import on_shifted_loop


def addresses(cluster):
    return [node.address for node in cluster.nodes]


@pytest.fixture
def impatient(monkeypatch):
    """A silent node is given up after tenths of a second."""
    for module in (calls, failover):
        monkeypatch.setattr(module, "ATTEMPT_S", 0.1)


def numbered(count):
    return [b"%d" % number for number in range(count)]


async def send_all(client, commands):
    futures = [await client.submit(command) for command in commands]
    return await asyncio.gather(*futures)


async def test_commands_are_answered_in_order(memory_cluster):
    async with memory_cluster(3) as cluster, Client(addresses(cluster), window=4) as client:
        assert await send_all(client, numbered(50)) == [b"did %d" % n for n in range(50)]
        assert cluster.recorder.commands == numbered(50)
        assert await client.apply(b"x") == b"did x"


@pytest.mark.parametrize("command", ["1", bytearray(b"1"), 1, None])
async def test_what_is_not_bytes_is_refused_at_once_and_spoils_nothing(memory_cluster, command):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        with pytest.raises(TypeError, match=f"command: {type(command).__name__} is not bytes"):
            await client.apply(command)
        assert await client.apply(b"x") == b"did x"


@pytest.mark.parametrize("batch", [bytearray(56), "D", [exchange_pb2.NewOrder()], [exchange_pb2.Command(), b""]])
async def test_what_is_no_batch_gets_no_sequence(batch):
    client = ExchangeClient("127.0.0.1:1")  # is never opened
    with pytest.raises(TypeError, match=r"batch: expected bytes or commands, got \w+ of \w+"):
        await client.submit(batch)
    await client.channels.close()


@pytest.mark.parametrize("step", ["request", "size", "answer"])
async def test_an_unexpected_exception_ends_the_session_for_all_callers(memory_cluster, monkeypatch, step):
    def fail(*_arguments):
        raise OverflowError("too wide")

    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        monkeypatch.setattr(client.session.wire, step, fail)
        # Only an answer in several slices has a size, and only one in a single slice is taken as it is.
        first, second, later = (b"first", b"second", b"later") if step == "size" else (b"1", b"2", b"3")
        futures = [await client.submit(command) for command in (first, second)]
        for waiting in (*futures, client.apply(later)):
            with pytest.raises(UnknownOutcomeError, match=r"OverflowError\('too wide'\); its session has ended"):
                await waiting


async def test_one_follower_is_enough_to_find_the_leader(memory_cluster):
    async with memory_cluster(3) as cluster, Client(cluster.nodes[2].address) as client:
        assert await client.apply(b"x") == b"did x"
        assert client.session.leader == cluster.nodes[0].address


async def test_dead_addresses_do_no_harm(memory_cluster):
    async with memory_cluster(1) as cluster, Client(["127.0.0.1:1", cluster.nodes[0].address]) as client:
        assert await client.apply(b"x") == b"did x"


async def test_no_leader_within_the_time_allowed_is_an_error():
    with pytest.raises(NoLeaderError, match=r"127\.0\.0\.1:1"):
        async with Client("127.0.0.1:1", timeout_s=0.2):
            pass


@pytest.mark.parametrize("fault", ["drop", "refuse"])
async def test_a_moving_leader_executes_everything_once(memory_cluster, fault):
    """Each node breaks off at its first command of every ten, after or before the log took it."""
    async with memory_cluster(3) as cluster:
        broken = set()

        def break_off(node, sequence):
            if sequence % 10 == 5 and sequence not in broken:
                broken.add(sequence)
                here = cluster.nodes.index(node)
                cluster.leader = cluster.nodes[(here + 1) % 3]
                return fault
            return ""

        cluster.fault = break_off
        async with Client(addresses(cluster), window=8) as client:
            assert await send_all(client, numbered(60)) == [b"did %d" % n for n in range(60)]
            assert client.session.streams == 7
        assert cluster.recorder.commands == numbered(60)
        assert len(broken) == 6


async def test_an_answer_to_something_else_is_not_taken(memory_cluster):
    async with memory_cluster(1) as cluster:
        seen = []

        def mislabels(sequence):
            seen.append(sequence)
            return seen.count(3) == 1 and sequence == 3

        cluster.mislabels = mislabels
        async with Client(addresses(cluster), window=1) as client:
            assert await send_all(client, numbered(5)) == [b"did %d" % n for n in range(5)]
            assert client.session.streams == 2
        assert cluster.recorder.commands == numbered(5)


async def test_a_killed_leader_is_replaced(memory_cluster):
    async with memory_cluster(2) as cluster, Client(addresses(cluster)) as client:
        await client.apply(b"before")
        await cluster.nodes[0].stop()
        cluster.leader = cluster.nodes[1]
        assert await client.apply(b"after") == b"did after"
        assert cluster.recorder.commands == [b"before", b"after"]


async def test_a_hung_leader_is_left_for_one_that_leads(memory_cluster, impatient):
    async with memory_cluster(2) as cluster, Client(addresses(cluster)) as client:
        await client.apply(b"before")
        cluster.nodes[0].engine.hang()
        waiting = await client.submit(b"x")
        cluster.leader = cluster.nodes[1]
        assert await waiting == b"did x"
        assert cluster.recorder.commands == [b"before", b"x"]


async def test_acknowledgements_free_the_cluster_of_answers(memory_cluster):
    limits = SessionLimits(answers_per_session=6)
    async with memory_cluster(1, limits=limits) as cluster, Client(addresses(cluster), window=3) as client:
        assert len(await send_all(client, numbered(100))) == 100
        assert client.session.streams == 1


async def test_a_full_session_is_resumed_with_newer_acknowledgements(memory_cluster):
    limits = SessionLimits(answers_per_session=2)
    async with memory_cluster(1, limits=limits) as cluster, Client(addresses(cluster), window=16) as client:
        assert await send_all(client, numbered(40)) == [b"did %d" % n for n in range(40)]
        assert cluster.recorder.commands == numbered(40)


async def test_an_expired_session_is_a_clear_error_and_the_next_command_gets_a_new_one(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        for _ in range(2):
            cluster.apply(close_envelope(client.session.session_id))
            with pytest.raises(SessionExpiredError, match="unknown"):
                await client.apply(b"lost")
            await client.apply(b"after")
        assert cluster.recorder.commands == [b"after", b"after"]


async def test_an_open_session_is_not_opened_again_and_an_ended_one_is(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        await client.apply(b"before")
        await client.open()
        assert await client.apply(b"after") == b"did after"
        assert client.session.streams == 1
        cluster.apply(close_envelope(client.session.session_id))
        with pytest.raises(SessionExpiredError):
            await client.apply(b"never")
        await client.open()
        assert len(cluster.machine) == 1


async def test_two_that_open_a_client_at_once_share_its_session(memory_cluster):
    async with memory_cluster(1) as cluster:
        client = Client(addresses(cluster))
        await asyncio.gather(client.open(), client.open())
        assert await client.apply(b"x") == b"did x"
        await client.close()


async def test_an_opening_that_failed_at_the_last_moment_is_made_good_and_kept_alive(memory_cluster, monkeypatch):
    monkeypatch.setattr(failover, "KEEP_ALIVE_S", 0.01)
    async with memory_cluster(1) as cluster:
        last_step = AsyncMock(side_effect=[NoLeaderError(), NoLeaderError(), None])
        client = SessionClient(MachineWire(), addresses(cluster), before_commands=last_step)
        for _ in range(2):
            with pytest.raises(NoLeaderError):
                await client.open()
        async with client:
            assert await client.apply(b"x") == b"did x"
            assert len(cluster.machine) == 1
            while await cluster.keep_alives.get() != client.session.session_id:
                pass


async def test_a_refused_command_ends_the_session_with_the_nodes_words(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        assert await client.apply(b"good") == b"did good"
        with pytest.raises(SessionRefusedError, match="command: b'bad' is not to my taste"):
            await client.apply(b"bad")


async def test_too_many_sessions_is_a_clear_error(memory_cluster):
    async with memory_cluster(1, limits=SessionLimits(sessions=1)) as cluster, Client(addresses(cluster)):
        with pytest.raises(SessionRefusedError, match="1 sessions are open, and that is the limit of a cluster"):
            async with Client(addresses(cluster)):
                pass


async def test_no_answer_in_time_leaves_the_outcome_open_and_the_session_usable(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        cluster.leader = None
        client.timeout_s = 0.1  # only now: a busy machine may need longer to open the session
        with pytest.raises(UnknownOutcomeError, match="may still take effect"):
            await client.apply(b"1")
        cluster.leader = cluster.nodes[0]
        later = await client.submit(b"2")
        assert await later == b"did 2"
        assert cluster.recorder.commands == [b"1", b"2"]


async def test_the_window_bounds_what_is_in_flight(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster), window=3) as client:
        cluster.leader = None
        for command in numbered(3):
            await client.submit(command)
        fourth = asyncio.ensure_future(client.submit(b"3"))
        done, _ = await asyncio.wait((fourth,), timeout=0.05)
        assert not done
        cluster.leader = cluster.nodes[0]
        assert await (await fourth) == b"did 3"


async def test_closing_fails_what_is_in_flight_and_ends_the_session(memory_cluster):
    async with memory_cluster(1) as cluster:
        client = Client(addresses(cluster))
        await client.open()
        assert len(cluster.machine) == 1
        cluster.leader = None
        waiting = await client.submit(b"x")
        cluster.leader = cluster.nodes[0]
        await client.close()
        with pytest.raises(StoppedError):
            await waiting
        assert len(cluster.machine) == 0
        with pytest.raises(StoppedError):
            await client.submit(b"y")


@pytest.fixture
def plain_streams(monkeypatch):
    """Only the exchange's client makes unary calls in its session, and its stream has one command in each request."""
    monkeypatch.setattr(
        "matchengine.replication.client.client.BatchingStream", lambda _window, *others: GrpcStream(*others)
    )


def call(client, command):
    return client.session.call(command, lambda _is_queued: None)


@pytest.mark.usefixtures("plain_streams")
async def test_a_call_that_is_given_up_before_it_is_written_leaves_no_gap(memory_cluster, monkeypatch):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        await client.apply(b"0")
        with monkeypatch.context() as stalled:
            stalled.setattr(GrpcStream, "write", lambda _stream: None)
            given_up, behind = (asyncio.create_task(call(client, command)) for command in (b"never", b"1"))
            await until(lambda: client.session.queued_calls == 2)
            given_up.cancel()
            await until(lambda: client.session.queued_calls == 1)
        assert await client.apply(b"2") == b"did 2"
        assert await behind == b"did 1"
        assert cluster.recorder.commands == numbered(3)


@pytest.mark.usefixtures("plain_streams")
async def test_a_call_shares_the_sequences_and_follows_the_leader(memory_cluster):
    async with memory_cluster(2) as cluster, Client(addresses(cluster), window=4) as client:
        broken = set()

        def break_off(node, sequence):
            if sequence in (11, 12) and sequence not in broken:
                broken.add(sequence)
                cluster.leader = cluster.nodes[sequence % 2]
                return "drop" if sequence == 11 else "refuse"
            return ""

        cluster.fault = break_off
        futures = [await client.submit(command) for command in numbered(10)]
        for number in (10, 11):
            await call(client, b"%d" % number)
        assert all(future.done() for future in futures)
        assert await client.apply(b"12") == b"did 12"
        assert cluster.recorder.commands == numbered(13)
        assert broken == {11, 12}


@pytest.mark.usefixtures("plain_streams")
async def test_two_calls_at_once_are_sent_one_after_the_other(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster), window=4) as client:
        futures = [await client.submit(command) for command in numbered(3)]
        await asyncio.gather(*(call(client, b"%d" % number) for number in (3, 4)))
        assert all(future.done() for future in futures)
        assert cluster.recorder.commands == numbered(5)


@pytest.mark.usefixtures("plain_streams")
async def test_a_call_that_is_given_up_in_flight_is_completed_for_those_behind_it(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        attempts = []

        def give_up_and_lose_the_answer(_node, sequence):
            attempts.append(sequence)
            sending.cancel()
            return "drop" if len(attempts) == 1 else None

        cluster.fault = give_up_and_lose_the_answer
        sending = asyncio.create_task(call(client, b"x"))
        with pytest.raises(asyncio.CancelledError):
            await sending
        assert await client.apply(b"y") == b"did y"
        assert cluster.recorder.commands == [b"x", b"y"]


@pytest.mark.usefixtures("plain_streams")
async def test_a_call_that_is_given_up_is_completed_by_the_next_leader(memory_cluster):
    async with memory_cluster(2) as cluster, Client(addresses(cluster)) as client:

        def lose_the_answer(_node, _sequence):
            sending.cancel()
            cluster.leader = None
            cluster.fault = lambda *_: ""
            return "drop"

        cluster.fault = lose_the_answer
        sending = asyncio.create_task(call(client, b"x"))
        with pytest.raises(asyncio.CancelledError):
            await sending
        cluster.leader = cluster.nodes[1]
        assert await client.apply(b"y") == b"did y"
        assert cluster.recorder.commands == [b"x", b"y"]


@pytest.mark.parametrize("in_flight", [0, 1])
async def test_a_call_whose_connection_is_replaced_ends_only_an_idle_stream(memory_cluster, monkeypatch, in_flight):
    async def lose_the_connection(_leader):
        raise TimeoutError  # as ConnectionCheck.until_replaced does

    monkeypatch.setattr(CommandQueue, "in_flight", in_flight)
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        with pytest.raises(grpc.aio.AioRpcError, match="does not answer"):
            await client.session.call_leader(lose_the_connection)
        assert client.session.driver.is_conversing == bool(in_flight)


async def test_an_idle_session_is_kept_alive(memory_cluster, monkeypatch):
    monkeypatch.setattr(failover, "KEEP_ALIVE_S", 0.01)
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        for _ in range(2):
            assert await cluster.keep_alives.get() == client.session.session_id


async def test_a_read_in_vain_reports_what_the_nodes_that_run_said():
    async def leaderless(channel):
        if channel is nodes.channels.get(down):
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "refused")
        reason = grpc.aio.Metadata(("matchengine-reason", "no-quorum"))
        raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), reason, "no leader is known")

    down, running = free_addresses(2)
    nodes = KnownNodes([down, running], Channels())
    for order in ((down, running), (running, down)):
        with pytest.raises(NoLeaderError, match=r"no node could answer within 0.1 s: no leader is known"):
            await ReadsInTurn(nodes, 0.1).ask(order, leaderless, lambda channel: channel)
    await nodes.close()


@pytest.mark.parametrize(("patience_s", "slow"), [(60, ""), (0, r"\S+ has not answered in time: [^;]+; ")])
async def test_a_read_whose_time_ends_during_a_retry_reports_why_the_connection_failed(monkeypatch, patience_s, slow):
    """The node is said to hang only if the retry itself was slow."""
    refusals = [grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "refused")]

    async def fails_and_then_connects(channel):
        if refusals:
            raise refusals.pop()
        await asyncio.Event().wait()

    async def explain(self, address):
        return "the certificate is not accepted"

    monkeypatch.setattr(Channels, "explain_silence", explain)
    nodes = KnownNodes(free_addresses(1), Channels())
    monkeypatch.setattr(node_loop, "pause", AsyncMock())
    with pytest.raises(NoLeaderError, match=f"within 0.3 s: {slow}the certificate is not accepted$"):
        await ReadsInTurn(nodes, 0.3).ask(nodes.given, fails_and_then_connects, lambda channel: channel, patience_s)
    await nodes.close()


async def test_queries_go_to_any_node_that_answers(memory_cluster, monkeypatch):
    from matchengine.replication.client.reads import queries

    monkeypatch.setattr(queries, "PROBE_S", 0.1)
    async with memory_cluster(2) as cluster, Client(addresses(cluster)) as client:
        await client.apply(b"x")
        assert await client.query(b"count") == b"1"
        cluster.leader = cluster.nodes[1]
        cluster.nodes[0].engine.hang()
        assert await client.query(b"count") == b"1"
        cluster.nodes[0].engine.wake()
        with pytest.raises(RefusedError, match="'bad' is none"):
            await client.query(b"bad")


def test_addresses_and_window_are_checked():
    assert parse_addresses(" a:1, b:2,a:1 ") == ("a:1", "b:2")
    with pytest.raises(ValueError, match="at least one"):
        parse_addresses(" , ")
    with pytest.raises(ValueError, match="window: 0"):
        Client("a:1", window=0)


# --- answers in slices ---------------------------------------------------------------------

LONG = b"a command whose answer has many slices"


async def test_an_answer_in_slices_is_put_together(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster), window=1) as client:
        assert await send_all(client, [LONG, b"x", LONG]) == [b"did " + LONG, b"did x", b"did " + LONG]
        assert len(cluster.sent) == 9 + 1 + 9


async def test_a_broken_answer_goes_on_where_it_stopped_whoever_leads(memory_cluster):
    async with memory_cluster(3) as cluster, Client(addresses(cluster)) as client:
        first, second, _ = cluster.nodes

        def cut(node, position):
            if node is not first or position != 20:
                return False
            cluster.leader = second
            return True

        cluster.cut = cut
        assert await client.apply(LONG) == b"did " + LONG
        assert cluster.recorder.commands == [LONG]
        sent = [position for node, position in cluster.sent if node is second]
        assert sent == [20, 25, 30, 35, 40]


async def test_slices_are_there_as_they_come(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        parts = [part async for part in client.slices(LONG)]
        assert b"".join(parts) == b"did " + LONG
        assert len(parts) == 9
        with pytest.raises(TypeError, match="command: int is not bytes"):
            await anext(client.slices(3))


async def test_slices_that_nobody_wants_any_more_do_no_harm(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:
        parts = client.slices(LONG)
        assert await anext(parts) == b"did a"
        await parts.aclose()
        assert await client.apply(b"x") == b"did x"
        cluster.cut = lambda node, position: True
        parts, complaints = client.slices(LONG), []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: complaints.append(context))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(parts), 0.05)
        client.session.driver.end(StoppedError("enough"))
        await asyncio.sleep(0)
        gc.collect()
        assert not complaints


@on_shifted_loop
@pytest.mark.parametrize("how", ["apply", "slices"])
async def test_the_time_allowed_is_for_each_slice(monkeypatch, how):
    loop = asyncio.get_running_loop()
    client, listeners = Client("127.0.0.1:1", timeout_s=10), []

    async def consume():
        if how == "apply":
            return await client.apply(b"x")
        return [part async for part in client.slices(b"x")]

    monkeypatch.setattr(client.session, "until_open", AsyncMock())
    monkeypatch.setattr(client.session.driver, "add", lambda _command, ticket: listeners.append(ticket._heard))
    client.session.state = SessionState.OPEN
    client.session.conversing(on=True)
    task = asyncio.create_task(consume())
    await loop.passes(1)
    for _ in range(5):
        listeners[0](pb.ApplyResponse(answer=b"x", more=True))
        await loop.passes(0)
        await loop.passes(9)
        assert not task.done()
    await loop.passes(2)
    assert task.done()
    with pytest.raises(UnknownOutcomeError, match="no answer within 10 s"):
        await task
    await client.channels.close()


async def test_a_session_that_ends_in_the_middle_of_slices_says_so(memory_cluster):
    async with memory_cluster(1) as cluster, Client(addresses(cluster)) as client:

        def cut(node, position):
            if position == 20:
                cluster.apply(close_envelope(client.session.session_id))
            return position == 20

        cluster.cut = cut
        parts = client.slices(LONG)
        assert [await anext(parts) for _ in range(4)] == [b"did a", b" comm", b"and w", b"hose "]
        with pytest.raises(SessionExpiredError):
            await anext(parts)
