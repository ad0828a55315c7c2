"""A client of the store under its own load, after its session has expired, and around a client that it was given."""

import asyncio
from collections import Counter

import grpc
import pytest
from library_nodes import TIMEOUT_S, Cluster
from msgspec import Struct

from async_waiting import until
from matchengine import Machine, MachineClient, SessionExpiredError, StoppedError, UnknownOutcomeError, sync
from matchengine.store import Acquire, Command, KeepAlive, Put, Store, StoreClient
from matchengine.v1.machine_pb2 import CloseSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub

CALLERS = 200


class Add(Struct, tag=True):
    """A command that the store lacks."""

    key: str


class Counters(Store, Machine[Command | Add, int]):
    """A store with one more command."""

    def execute(self, command):
        if isinstance(command, Add):
            found = self.get(command.key)
            command = Put(command.key, str(int(found.value) + 1 if found else 1))
        return super().execute(command)


class Spy(MachineClient):
    """Counts commands and watches, and holds back the commands of the ``stalled`` classes."""

    def __init__(self, node):
        super().__init__(Counters, node.config.address, timeout_s=TIMEOUT_S)
        self.seen = Counter()
        self.stalled = ()

    async def apply(self, command):
        self.seen[type(command)] += 1
        if isinstance(command, self.stalled):
            await asyncio.Event().wait()
        return await super().apply(command)

    def watch(self, method, *args):
        self.seen["watches"] += 1
        return super().watch(method, *args)

    async def lose_session(self):
        session = self._client.session
        async with grpc.aio.insecure_channel(session.leader, [("grpc.enable_http_proxy", 0)]) as channel:
            await SessionsStub(channel).Close(CloseSessionRequest(session_id=session.session_id))


@pytest.fixture
async def node(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        [node] = await cluster.start(machine=Counters)
        yield node


@pytest.fixture
def spy(node):
    return Spy(node)


@pytest.fixture
async def store(spy):
    async with StoreClient(spy) as store:
        yield store


async def take(store):
    async with store.lock("job", ttl_s=10 * TIMEOUT_S) as held:
        return held.token


@pytest.mark.ci
async def test_a_renewal_passes_the_writes_and_the_waiters_of_its_client(store, spy):
    async with store.lock("job", ttl_s=9):
        spy.stalled = (Put, Acquire)
        calls = [asyncio.create_task(call) for _ in range(CALLERS) for call in (store.put("k", "v"), take(store))]
        await until(lambda: spy.seen[KeepAlive])
        assert (spy.seen[Put], spy.seen[Acquire]) == (64, 1 + 64)
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)


async def test_a_lock_is_released_after_the_writes_that_began_under_it(store):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        puts = [asyncio.create_task(store.put("k", "v", fence=held)) for _ in range(CALLERS)]
        await asyncio.sleep(0)
    assert await asyncio.gather(*puts) == [held.token + 1 + number for number in range(CALLERS)]


async def test_a_write_that_waits_behind_others_has_a_timeout(store, spy, monkeypatch):
    spy.stalled = (Put,)
    puts = [asyncio.create_task(store.put("k", "v")) for _ in range(64)]
    await until(lambda: spy.seen[Put] == 64)
    monkeypatch.setattr(Spy, "timeout_s", 0)
    with pytest.raises(UnknownOutcomeError):
        await store.put("k", "v")
    for put in puts:
        put.cancel()
    await asyncio.wait(puts)


async def test_the_waiters_for_a_lock_share_one_watch_and_are_served_in_order(store, spy):
    async with store.lock("job", ttl_s=TIMEOUT_S) as held:
        waiters = [asyncio.create_task(take(store)) for _ in range(20)]
        await until(lambda: len(store._waiters.get("job", ())) == 20)
    assert await asyncio.gather(*waiters) == [held.token + 1 + number for number in range(20)]
    assert spy.seen["watches"] == 1
    assert not store._waiters


async def test_a_client_continues_after_each_expired_session(store, spy, node):
    for _ in range(2):
        await spy.lose_session()
        with pytest.raises(SessionExpiredError):
            await store.put("lost", "v")
        revisions = await asyncio.gather(*(store.put("k", "v") for _ in range(3)))
        assert revisions == [node.machine.revision - back for back in (2, 1, 0)]
    assert await store.get("lost") is None


async def test_a_lock_is_released_although_the_session_has_expired(store, spy):
    async with store.lock("job", ttl_s=TIMEOUT_S):
        await spy.lose_session()
    assert await store.holder("job") is None


async def test_a_client_that_is_closed_while_it_renews_its_session_stays_closed(store, spy):
    await spy.lose_session()
    with pytest.raises(SessionExpiredError):
        await store.put("k", "v")
    await spy.renew_session()
    await store.close()
    with pytest.raises(StoppedError):
        await store.put("k", "v")


async def test_both_clients_wrap_the_client_of_a_node_and_send_the_commands_of_a_subclass(node):
    def use():
        with sync.StoreClient(node.client(timeout_s=TIMEOUT_S)) as store:
            store.apply(Add("visits"))

    await asyncio.to_thread(use)
    async with StoreClient(node.client(timeout_s=TIMEOUT_S)) as store:
        await store.apply(Add("visits"))
        assert (await store.get("visits")).value == "2"


@pytest.mark.parametrize("option", [{"name": "me"}, {"timeout_s": 3}, {"tls": "certificates"}])
def test_options_that_a_given_client_would_ignore_are_refused(option):
    [(name, value)] = option.items()
    with pytest.raises(TypeError, match=f"{name}.*{value}"):
        StoreClient(MachineClient(Store, "127.0.0.1:1"), **option)
