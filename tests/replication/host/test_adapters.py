"""The adapters that bring threads and the event loop's clock to the node's logic."""

import asyncio
import re
import socket
import threading
from collections.abc import Sequence
from typing import Any

import pytest

from matchengine.replication.backends.native.disk_thread import DiskThread
from matchengine.replication.backends.worker_thread import WorkerThread
from matchengine.replication.config import NodeConfig, is_loopback
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import HardState
from matchengine.util.bind_errors import bind_failure


class FakeStorage:
    """Records batches; blocks while ``gate`` is closed; fails at ``fail_at``."""

    def __init__(self) -> None:
        self.batches: list[list[int]] = []
        self.gate = threading.Event()
        self.gate.set()
        self.started = threading.Event()
        self.fail_at: int | None = None

    def perform(self, writes: Sequence[Write]) -> None:
        self.started.set()
        self.gate.wait(30)
        numbers = [w.number for w in writes]
        if self.fail_at in numbers:
            raise OSError("disk on fire")
        self.batches.append(numbers)


def _write(number: int) -> Write:
    return Write(number, hard_state=HardState(number, "a"))


async def test_writes_are_performed_in_order_and_reported_on_the_loop():
    storage, loop = FakeStorage(), asyncio.get_running_loop()
    disk = DiskThread(storage, loop)
    done: list[tuple[int, Exception | None, int]] = []
    for number in range(1, 6):
        disk.submit(_write(number), lambda e, n=number: done.append((n, e, threading.get_ident())))
    assert not done
    assert await disk.close()
    await asyncio.sleep(0)
    assert [n for batch in storage.batches for n in batch] == [1, 2, 3, 4, 5]
    assert done == [(n, None, threading.get_ident()) for n in range(1, 6)]


async def test_writes_that_wait_share_one_sync():
    storage, loop = FakeStorage(), asyncio.get_running_loop()
    disk = DiskThread(storage, loop)
    storage.gate.clear()
    disk.submit(_write(1), lambda e: None)
    await asyncio.to_thread(storage.started.wait, 30)
    for number in range(2, 50):
        disk.submit(_write(number), lambda e: None)
    storage.gate.set()
    assert await disk.close()
    assert storage.batches == [[1], list(range(2, 50))]


async def test_after_a_failed_write_nothing_is_written():
    storage, loop = FakeStorage(), asyncio.get_running_loop()
    storage.fail_at = 1
    disk = DiskThread(storage, loop)
    failed: asyncio.Future[Exception] = loop.create_future()
    disk.submit(_write(1), failed.set_result)
    assert "fire" in str(await failed)
    disk.submit(_write(2), lambda e: pytest.fail("performed after a failure"))
    assert await disk.close()
    assert storage.batches == []


async def test_a_hanging_disk_does_not_hang_the_end():
    storage, loop = FakeStorage(), asyncio.get_running_loop()
    storage.gate.clear()
    disk = DiskThread(storage, loop)
    disk.submit(_write(1), lambda e: None)
    assert not await disk.close(timeout_s=0.01)
    storage.gate.set()


async def test_a_close_can_wait_for_a_snapshot_that_is_being_written():
    """Its file must not appear when another process has the directory already."""
    worker, gate = WorkerThread(asyncio.get_running_loop()), threading.Event()
    assert await worker.wait_written()
    worker.write(lambda: gate.wait(30), lambda _: None)
    worker.close()
    assert not await worker.wait_written(0)
    gate.set()
    assert await worker.wait_written(30)


async def test_work_and_its_errors_come_back_on_the_loop():
    loop = asyncio.get_running_loop()
    worker = WorkerThread(loop)
    results: asyncio.Queue[Any] = asyncio.Queue()
    here = threading.get_ident()

    def done(result: Any) -> None:
        assert threading.get_ident() == here
        results.put_nowait(result)

    worker.run(threading.get_ident, done)
    there = await results.get()
    assert isinstance(there, int) and there != here
    worker.run(lambda: 1 // 0, done)
    failure = await results.get()
    assert isinstance(failure, Failure) and isinstance(failure.error, ZeroDivisionError)
    worker.close()


@pytest.mark.parametrize(
    ("field", "value", "rule"),
    [
        ("address", "nowhere", "host:port"),
        ("address", ":50051", "host:port"),
        ("address", "ipv4:localhost:50051", "host:port"),
        ("address", "::1:50051", "host:port"),
        ("address", "[]:50051", "host:port"),
        ("address", "localhost:" + "9" * 5000, "port"),
        ("address", "h:0", "1 to 65535"),
        ("address", "h:65536", "1 to 65535"),
        ("address", "h:port", "1 to 65535"),
        ("address", "0.0.0.0:1", "every address of a machine.*listen on this one"),
        ("address", "[::]:1", "every address of a machine"),
        ("listen", "nowhere", "host:port"),
        ("id", "", "empty"),
        ("order_entry", "7001", "host:port"),
        ("order_entry", "127.0.0.1:1", "is taken by gRPC; give another port"),
        ("session_idle_s", 0.0, "above 0"),
        ("session_idle_s", float("inf"), "above 0"),
        ("session_idle_s", float("nan"), "above 0"),
        ("trailing_entries", -1, "below 0"),
    ],
)
def test_a_bad_setting_is_refused_by_name(field, value, rule, tmp_path):
    settings = {"id": "a", "address": "127.0.0.1:1", "data_dir": tmp_path, field: value}
    with pytest.raises(ValueError, match=f"{field}.*{rule}"):
        NodeConfig(**settings)


def test_every_address_can_be_listened_on(tmp_path):
    config = NodeConfig("a", "127.0.0.1:1", tmp_path, listen="0.0.0.0:1", insecure=True)
    assert config.listen_address == "0.0.0.0:1"


@pytest.mark.parametrize(
    ("field", "settings"),
    [
        ("address", {"address": "10.0.0.1:1"}),
        ("address", {"address": "host-a:1"}),
        ("listen", {"listen": "0.0.0.0:1"}),
        ("order_entry", {"order_entry": "10.0.0.1:7"}),
    ],
)
def test_strangers_reach_a_node_only_with_tls_or_if_that_is_accepted(field, settings, tmp_path):
    settings = {"id": "a", "address": "127.0.0.1:1", "data_dir": tmp_path, **settings}
    with pytest.raises(ValueError, match=f"{field}: without tls, anyone .* --tls.* --insecure"):
        NodeConfig(**settings)
    assert NodeConfig(**settings, insecure=True)


def test_tls_and_its_absence_are_not_asked_for_together(tmp_path):
    with pytest.raises(ValueError, match="insecure: given together with tls"):
        NodeConfig("a", "10.0.0.1:1", tmp_path, tls="certs/a", insecure=True)


@pytest.mark.parametrize(
    ("order_entry", "announced"), [("", ""), ("10.0.0.9:7", "10.0.0.9:7"), ("0.0.0.0:7", "h:7"), ("[::]:7", "h:7")]
)
def test_clients_learn_where_they_reach_order_entry(order_entry, announced, tmp_path):
    assert NodeConfig("a", "h:1", tmp_path, order_entry=order_entry, insecure=True).order_entry_address == announced


def test_the_remedy_for_order_entry_is_its_own_option():
    text = bind_failure("order_entry", "192.0.2.1:7001")
    assert text.endswith("give an address of this machine, such as 127.0.0.1:7001 (option --order-entry)")


@pytest.mark.parametrize(
    ("host", "reason"),
    [
        (
            "no-such-name.invalid",
            r"the name 'no-such-name.invalid' cannot be resolved \(.+\); listen on an address of",
        ),
        ("a..b", r"the name 'a..b' cannot be resolved \(no host can have this name\); listen on"),
        (
            "192.0.2.1",
            r"this machine does not have this address; listen on .+, such as 0.0.0.0:\d+ \(option --listen\)",
        ),
        ("127.0.0.1", "the port is in use; end the process that uses it, or choose another port"),
        ("[::ffff:127.0.0.1]", "the port is in use"),
    ],
)
def test_what_cannot_be_bound_says_why_and_what_to_do(host, reason):
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"{host}:{other.getsockname()[1]}"
        text = bind_failure("listen", address)
    assert re.match(f"listen: cannot bind {re.escape(address)}: {reason}", text), text


@pytest.mark.parametrize(
    ("address", "answer"),
    [("127.0.0.1:1", True), ("localhost:1", True), ("[::1]:1", True), ("0.0.0.0:1", False), ("example.net:1", False)],
)
def test_loopback_is_told_from_the_rest(address, answer):
    assert is_loopback(address) is answer
