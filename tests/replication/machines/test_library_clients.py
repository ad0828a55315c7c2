"""What clients say when they are used in the wrong way, and that a mistake costs neither time nor the session."""

import asyncio
import inspect
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from library_nodes import Words

import matchengine
from matchengine import (
    BUY,
    DAY,
    FOK,
    IOC,
    BlockingClient,
    Client,
    ExchangeClient,
    ExchangeReader,
    MachineClient,
    NoLeaderError,
    RefusedError,
    RejectedError,
    sync,
)
from matchengine.replication.client.client import MAX_COMMAND_BYTES
from matchengine.replication.server import machine as service
from matchengine.testing import Venue

SOMEWHERE = "127.0.0.1:1"


class Echo:
    """Answers with the command; cannot answer the query ``gone``."""

    def apply(self, entries):
        return [entry.data for entry in entries]

    def snapshot(self):
        return iter(())

    def restore(self, chunks):
        pass

    def query(self, request):
        return {b"there": b"yes"}[request]


async def test_a_command_too_large_for_an_entry_costs_nothing(single):
    assert MAX_COMMAND_BYTES == service.MAX_COMMAND_BYTES
    async with single.make("a", Echo()) as node, node.client() as client:
        with pytest.raises(RefusedError, match=f"command: {MAX_COMMAND_BYTES + 1} bytes are above the limit"):
            await client.apply(bytes(MAX_COMMAND_BYTES + 1))
        assert await client.apply(bytes(MAX_COMMAND_BYTES)) == bytes(MAX_COMMAND_BYTES)


async def test_a_query_that_fails_is_reported_at_once(single, caplog):
    async with single.make("a", Echo()) as node, node.client(timeout_s=600) as client:
        with pytest.raises(RefusedError, match="Echo raised KeyError: b'gone'"):
            await client.query(b"gone")
        assert await client.query(b"there") == b"yes"
    assert "Echo.query failed" in caplog.text


async def test_a_client_belongs_to_one_event_loop(single):
    async with single.make("a", Echo()) as node, node.client() as client:
        assert await client.apply(b"x") == b"x"
    for use in (lambda: client.apply(b"x"), client.open):
        with pytest.raises(RefusedError, match="opened in another event loop"):
            await asyncio.to_thread(asyncio.run, use())


async def test_who_finds_no_leader_hears_why(single):
    async with single.make("a", Echo(), listen="") as node:
        with pytest.raises(NoLeaderError, match="belongs to no cluster yet; bootstrap it, or add it to a cluster"):
            await node.client(timeout_s=0.1).open()
    with pytest.raises(NoLeaderError, match=f"{SOMEWHERE} does not answer"):
        await Client(SOMEWHERE, timeout_s=0.1).open()


async def test_prices_are_no_floats():
    client = ExchangeClient(SOMEWHERE)
    with pytest.raises(TypeError, match=r"price: 1\.5 is float, not a decimal string"):
        await client.new_order("ACME", BUY, "1", 1.5, cl_ord_id=1)
    with pytest.raises(TypeError, match=r"quantity: True is bool"):
        await ExchangeReader(SOMEWHERE).quote("ACME", BUY, quantity=True)


@pytest.mark.parametrize("time_in_force", [IOC, FOK, DAY])
async def test_an_expire_time_contradicts_another_time_in_force(time_in_force):
    client, terms = ExchangeClient(SOMEWHERE), {"cl_ord_id": 1, "time_in_force": time_in_force, "expire_time": 5}
    for call in client.new_order("ACME", BUY, "1", "1", **terms), client.market_order("ACME", BUY, "1", **terms):
        with pytest.raises(ValueError, match=r"expire_time: .* GTD, and cannot be (IOC|FOK|DAY) as well"):
            await call


# --- without async -------------------------------------------------------------------------


def methods(kind):
    own = {name for name, _ in inspect.getmembers(kind, callable) if not name.startswith("_")}
    # The other methods call these.
    return own - {"check", "run", "calling", "iterating"}


def arguments(function):
    # The two classes MachineClient were released with different names for their first argument.
    found = inspect.signature(function).parameters.values()
    return [(each.name.replace("machine_class", "machine"), each.kind, each.default) for each in found]


@pytest.mark.parametrize("name", sync.__all__)
def test_the_synchronous_client_has_the_same_methods_with_the_same_arguments(name):
    plain, blocking = getattr(matchengine, name, None) or getattr(matchengine.store, name), getattr(sync, name)
    assert methods(blocking) - {"open"} == methods(plain) - {"open"}
    for method in methods(plain) if name == "Lease" else {"__init__", *methods(plain)}:  # only a client makes a lease
        assert arguments(getattr(blocking, method)) == arguments(getattr(plain, method)), method


@pytest.mark.ci
def test_blocking_readers_of_other_accounts_share_a_reader_and_end_with_it():
    with Venue() as venue, ThreadPoolExecutor(1) as pool:
        with sync.ExchangeClient(venue.address, account=7, brief=True) as client:
            client.add_instrument("SHARED", "1", "1")
            assert client.new_order("SHARED", BUY, "1", "5", cl_ord_id=3) == []
        with sync.ExchangeReader(venue.address) as reader:
            other, shared = reader.for_account(7), reader.shared_reports(lambda: "")
            assert ([each.cl_ord_id for each in other.open_orders()], reader.open_orders()) == ([3], [])
            running = pool.submit(shared.run)
            assert next(batch for batch in shared.batches(7, 0) if batch.sequence).sequence == 1
        assert running.result() is None
        with pytest.raises(RefusedError, match="the client is not open"):
            other.open_orders()


async def test_a_script_needs_no_event_loop(single):
    def script(address):
        with sync.MachineClient(Words, address) as client:
            assert [client.apply("x"), client.apply("x")] == [1, 2]
            assert client.query(Words.count, "x") == 2
            with pytest.raises(RejectedError):
                client.apply("")
        with sync.Client(address) as client:
            assert client.apply(b'"x"') == b"+3"
            assert client.submit(b'"x"').result() == b"+4"
            assert list(client.slices(b'"x"')) == [b"+5"]
        with pytest.raises(RefusedError, match="it was closed"):
            client.apply(b"x")
        with pytest.raises(RefusedError, match="it was closed"):
            client.open()

    async with single.make("a"):
        await asyncio.to_thread(script, single.addresses[0])
    assert "matchengine-sync" not in {thread.name for thread in threading.enumerate()}


def test_a_callback_on_the_clients_own_thread_does_not_wait_for_it():
    client = sync.Client("127.0.0.1:1")
    client._loop = asyncio.new_event_loop()
    client._thread = threading.current_thread()
    try:
        with pytest.raises(RefusedError, match="own thread"):
            client.apply(b"x")
    finally:
        client._loop.close()


class Numbers:
    """An asynchronous client that needs no cluster."""

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_error):
        pass

    async def count(self):
        for number in range(9):
            yield number


class BlockingNumbers(BlockingClient):
    """The same without ``async``."""

    count = BlockingClient.iterating(Numbers.count)


def test_an_iterator_may_outlive_its_client():
    with BlockingNumbers(Numbers()) as client:
        numbers = client.count()
        assert next(numbers) == 0
    numbers.close()


def test_a_client_that_another_thread_closes_says_so(monkeypatch):
    client, this = BlockingNumbers(Numbers()), threading.current_thread()
    client.open()

    def close_meanwhile():
        monkeypatch.undo()
        client.close()
        return this

    monkeypatch.setattr(threading, "current_thread", close_meanwhile)
    with pytest.raises(RefusedError, match="not open"):
        next(client.count())


def test_a_client_that_cannot_open_leaves_no_thread():
    with pytest.raises(NoLeaderError):
        sync.MachineClient(Words, SOMEWHERE, timeout_s=0.1).open()
    assert "matchengine-sync" not in {thread.name for thread in threading.enumerate()}
    assert MachineClient.query.__doc__
