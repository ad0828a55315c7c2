"""Clients connect at their first call, and no failure to connect is permanent."""

import asyncio
import contextlib
import os
import subprocess
import sys
import threading

import pytest

from async_waiting import until
from matchengine import BlockingClient, Client, ExchangeClient, sync
from matchengine.errors import (
    NoLeaderError,
    NotSentError,
    RefusedError,
    SessionExpiredError,
    SessionRefusedError,
    StoppedError,
)
from matchengine.replication.client.commands.opening import Opening
from matchengine.replication.sessions import SessionLimits, close_envelope
from matchengine.store import StoreClient
from waiting import TIMEOUT_S

NOWHERE = "127.0.0.1:1"
SHORT_S = 0.02


def address(cluster):
    return cluster.nodes[0].address


@contextlib.asynccontextmanager
async def closing(client):
    """Unlike ``async with client``, it does not open the client."""
    try:
        yield client
    finally:
        await client.close()


def has_client_thread():
    return "matchengine-sync" in {thread.name for thread in threading.enumerate()}


# --- the shared opening --------------------------------------------------------------------


class Attempts:
    """Attempts that end when the test says so."""

    def __init__(self):
        self.begun = asyncio.Queue()

    async def __call__(self):
        outcome = asyncio.get_running_loop().create_future()
        self.begun.put_nowait(outcome)
        await outcome


async def test_a_caller_that_comes_as_the_opening_ends_overtakes_nobody():
    attempts, order = Attempts(), []
    opening = Opening(attempts)

    async def call(name):
        await opening.wait()
        order.append(name)

    early = [asyncio.create_task(call(name)) for name in "ab"]
    (await attempts.begun.get()).set_result(None)
    while not opening.has_succeeded:  # noqa: ASYNC110 - an event would wake this task after the others
        await asyncio.sleep(0)
    assert not order
    await call("c")
    await asyncio.gather(*early)
    assert order == ["a", "b", "c"]
    assert attempts.begun.empty()


async def test_a_caller_that_comes_while_an_attempt_is_abandoned_gets_a_new_one():
    attempts = Attempts()
    opening = Opening(attempts)
    first = asyncio.create_task(opening.wait())
    await attempts.begun.get()
    first.cancel()
    second = asyncio.create_task(opening.wait())
    await opening.abandon()
    (await attempts.begun.get()).set_result(None)
    await second


# --- asynchronous clients ------------------------------------------------------------------


async def first_slice(client):
    return await anext(client.slices(b"x"))


@pytest.mark.parametrize(
    ("kind", "call"),
    [
        (Client, lambda client: client.apply(b"x")),
        (Client, lambda client: client.apply(b"x", request_id="a")),
        (Client, lambda client: client.submit(b"x")),
        (Client, first_slice),
        (ExchangeClient, lambda client: client.cancel(1)),
        (ExchangeClient, lambda client: client.cancel(1, request_id="a")),
        (ExchangeClient, lambda client: client.add_asset("GOLD", 2)),
        (StoreClient, lambda client: client.put("k", "v")),
    ],
)
async def test_a_command_without_a_cluster_is_not_sent(kind, call):
    async with closing(kind(NOWHERE, timeout_s=SHORT_S)) as client:
        for _ in range(2):
            with pytest.raises(NotSentError, match=f"no session was opened through {NOWHERE}"):
                await call(client)


async def test_first_calls_share_one_session_keep_their_order_and_survive_those_that_give_up(memory_cluster):
    async with memory_cluster(1) as cluster, closing(Client(address(cluster), timeout_s=SHORT_S)) as client:
        cluster.leader = None
        with pytest.raises(NotSentError):
            await client.apply(b"late")
        client.timeout_s = TIMEOUT_S
        cancelled, *calls = [asyncio.create_task(client.apply(b"%d" % number)) for number in range(4)]
        submitted = asyncio.create_task(client.submit(b"4"))
        await until(lambda: client._commands._batcher._calls_in_flight > 1)
        cancelled.cancel()
        cluster.leader = cluster.nodes[0]
        await asyncio.gather(*calls, await submitted)
        assert cluster.recorder.commands == [b"1", b"2", b"3", b"4"]
        assert len(cluster.machine) == 1


async def test_an_open_that_fails_does_not_harm_a_call_that_waits(memory_cluster):
    async with memory_cluster(1) as cluster, closing(Client(address(cluster), timeout_s=TIMEOUT_S)) as client:
        cluster.leader = None
        call = asyncio.create_task(client.apply(b"x"))
        await asyncio.sleep(0)
        client.timeout_s = SHORT_S
        with pytest.raises(NoLeaderError):
            await client.__aenter__()
        cluster.leader = cluster.nodes[0]
        assert await call == b"did x"


async def test_a_refused_session_is_asked_for_again(memory_cluster):
    async with memory_cluster(1, limits=SessionLimits(sessions=1)) as cluster:
        async with closing(Client(address(cluster))) as client:
            async with Client(address(cluster)):
                for _ in range(2):
                    with pytest.raises(SessionRefusedError):
                        await client.apply(b"refused")
            assert await client.apply(b"x") == b"did x"
        assert cluster.recorder.commands == [b"x"]


async def test_a_refused_renewal_is_asked_for_again(memory_cluster):
    async with memory_cluster(1, limits=SessionLimits(sessions=1)) as cluster, Client(address(cluster)) as client:
        cluster.apply(close_envelope(client.session.session_id))
        with pytest.raises(SessionExpiredError):
            await client.apply(b"lost")
        async with Client(address(cluster)):
            for _ in range(2):
                with pytest.raises(SessionRefusedError):
                    await client.apply(b"refused")
        assert await client.apply(b"x") == b"did x"
        assert cluster.recorder.commands == [b"x"]


@pytest.mark.parametrize("window", [1, 2])
async def test_a_loop_of_submits_stops_at_the_end_of_its_session(memory_cluster, window):
    async def submit_all(client, futures):
        for _ in range(window + 1):
            futures.append(await client.submit(b"lost"))

    async with memory_cluster(1) as cluster, Client(address(cluster), window=window) as client:
        for _ in range(2):
            cluster.apply(close_envelope(client.session.session_id))
            futures = []
            with pytest.raises(SessionExpiredError):
                await submit_all(client, futures)
            await asyncio.gather(*futures, return_exceptions=True)
            assert await (await client.submit(b"x")) == b"did x"
        assert cluster.recorder.commands == [b"x", b"x"]


async def test_a_submit_after_an_explicit_renewal_is_sent(memory_cluster):
    async with memory_cluster(1) as cluster, Client(address(cluster)) as client:
        cluster.apply(close_envelope(client.session.session_id))
        with pytest.raises(SessionExpiredError):
            await (await client.submit(b"lost"))
        client.session.renew()
        assert await (await client.submit(b"x")) == b"did x"


async def test_a_query_needs_no_session(memory_cluster):
    async with memory_cluster(1) as cluster, closing(Client(address(cluster))) as client:
        assert await client.query(b"") == b"0"
        assert len(cluster.machine) == 0


async def test_the_first_order_with_a_window_waits_for_the_leaders_clock(exchange_cluster):
    async with exchange_cluster(1) as cluster, closing(ExchangeClient(address(cluster), recv_window_s=9)) as client:
        assert (await client.cancel(1))[0].exec_type == "9"
        assert client._wire.leader_clock._ahead_ns is not None


async def test_a_close_ends_the_first_calls_and_is_final():
    client = Client(NOWHERE, timeout_s=TIMEOUT_S)
    waiting = [asyncio.create_task(call) for call in (client.apply(b"x"), client.submit(b"x"), client.open())]
    await until(lambda: len(client.session._opening._waiters) == 2)  # the two commands wait as one batch
    await client.close()
    for call in (*waiting, client.apply(b"x"), client.query(b"x"), client.open()):
        with pytest.raises(StoppedError):
            await call


@pytest.mark.parametrize("failed_opens", [0, 2])
async def test_a_client_that_was_closed_without_having_been_open_can_be_opened(memory_cluster, failed_opens):
    async with memory_cluster(1) as cluster:
        client = Client(address(cluster), timeout_s=SHORT_S)
        cluster.leader = None
        await client.close()
        for _ in range(failed_opens):
            with pytest.raises(NoLeaderError):
                await client.open()
            await client.close()
        cluster.leader, client.timeout_s = cluster.nodes[0], TIMEOUT_S
        async with client:
            assert await client.apply(b"x") == b"did x"
            assert await client.query(b"") == b"1"
        with pytest.raises(StoppedError):
            await client.open()


# --- blocking clients ----------------------------------------------------------------------


async def test_a_blocking_client_works_after_two_failed_opens_and_a_failed_call(memory_cluster):
    def script(cluster, elect):
        client = sync.Client(address(cluster), timeout_s=SHORT_S)
        for _ in range(2):
            with pytest.raises(NoLeaderError), client:
                pass
            assert not has_client_thread()
        with contextlib.closing(client):
            with pytest.raises(NotSentError):
                client.apply(b"late")
            client._client.timeout_s = TIMEOUT_S
            elect()
            assert client.apply(b"x") == b"did x"

    async with memory_cluster(1) as cluster:
        loop = asyncio.get_running_loop()
        cluster.leader = None
        await asyncio.to_thread(
            script, cluster, lambda: loop.call_soon_threadsafe(setattr, cluster, "leader", cluster.nodes[0])
        )
        assert cluster.recorder.commands == [b"x"]


async def test_the_first_calls_of_threads_share_one_session(memory_cluster):
    async with memory_cluster(1) as cluster:
        client, together = sync.Client(address(cluster)), threading.Barrier(4)

        def call():
            together.wait(TIMEOUT_S)
            return client.apply(b"x")

        assert await asyncio.gather(*(asyncio.to_thread(call) for _ in range(4))) == [b"did x"] * 4
        assert len(cluster.machine) == 1
        await asyncio.to_thread(client.close)
    assert not has_client_thread()


def test_no_call_opens_a_blocking_client_that_was_closed_unused():
    reader = sync.ExchangeReader(NOWHERE)
    other = reader.for_account(2)
    reader.close()
    for call in (reader.assets, other.assets):
        with pytest.raises(RefusedError, match="it was closed"):
            call()
    assert not has_client_thread()


async def test_a_blocking_client_that_was_closed_unused_can_be_opened_once(memory_cluster):
    def script(client):
        client.close()
        with client:
            assert client.apply(b"x") == b"did x"
        with pytest.raises(RefusedError, match="it was closed"):
            client.open()

    async with memory_cluster(1) as cluster:
        await asyncio.to_thread(script, sync.Client(address(cluster)))


class Flaky:
    """A user's own client, which must be entered, and fails to connect twice."""

    def __init__(self):
        self.events = []

    async def __aenter__(self):
        self.events.append("enter")
        if len(self.events) <= 2:
            raise NoLeaderError

    async def __aexit__(self, *_error):
        self.events.append("exit")

    async def call(self):
        self.events.append("call")


class BlockingFlaky(BlockingClient):
    call = BlockingClient.calling(Flaky.call)


def test_a_users_own_client_is_entered_by_each_call_until_that_succeeds():
    with contextlib.closing(BlockingFlaky(flaky := Flaky())) as client:
        for attempt in (client.open, client.call):
            with pytest.raises(NoLeaderError):
                attempt()
        client.call()
        client.open()
        client.call()
    assert flaky.events == ["enter", "enter", "enter", "call", "call", "exit"]


def test_a_users_own_client_is_not_left_unless_it_was_entered():
    with contextlib.closing(BlockingFlaky(flaky := Flaky())) as client, pytest.raises(NoLeaderError):
        client.call()
    assert flaky.events == ["enter"]


# --- forks ---------------------------------------------------------------------------------

FORKING = """
import asyncio, os, sys
from matchengine import Client, sync

blocking = sync.Client(sys.argv[1], timeout_s=60)
other = Client(sys.argv[1], timeout_s=60)

async def call_other():
    await other.apply(other.nodes._salt)

for _ in range(2):
    if not (child := os.fork()):
        blocking.apply(blocking._client.nodes._salt)
        asyncio.run(call_other())
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
blocking.apply(b"parent")
"""


@pytest.mark.ci
@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system cannot fork")
async def test_each_child_of_a_fork_has_its_own_session_and_random_numbers(memory_cluster):
    async with memory_cluster(1) as cluster:
        command = [sys.executable, "-c", FORKING, address(cluster)]
        await asyncio.to_thread(subprocess.run, command, check=True, timeout=TIMEOUT_S)
        assert len(set(cluster.recorder.commands)) == len(cluster.machine) == 5
