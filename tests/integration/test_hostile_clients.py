"""A client trades while others try to harm the node: it gets all its answers, and the node goes on.

``make hostile`` has each attack for longer, and alone.
"""

import asyncio
import re
import resource
import socket
import struct
from contextlib import ExitStack, suppress
from pathlib import Path

import grpc
import pytest
from attacks import ATTACKS, PREFACE, SETTINGS, Target, frame, incomplete_call
from trading import attacker, observe

from matchengine.cluster.processes import free_addresses
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.util.system import allow_files
from matchengine.venue.client.exchange import BUY, ExchangeClient

pytestmark = pytest.mark.ci

#: Fewer than a node with the connections of this test would need.
FILES = 256
MEBIBYTE = 1024 * 1024
#: A node without clients has about 55 MiB in memory.
MAX_MIB = 500
#: Two have tests of their own below, and the simulator has wrong clocks.
APART = ("descriptors at their limit of 256", "messages of 64 MiB", "a clock a day off")


async def test_a_trader_gets_all_answers_during_all_attacks_together(start_node):
    (order_entry,) = free_addresses(1)
    node = start_node("nodeA", "--bootstrap", "--order-entry", order_entry).leads()

    async with ExchangeClient(node.address, account=1, timeout_s=60) as client:
        await client.add_instrument("ACME", "0.01", "1")
        target = Target(node.address, node.pid, orders=2000, order_entry=order_entry)
        async with attacker(target, [name for name in ATTACKS if name not in APART], 3) as attack:
            seen = await observe(client, target, attack())
    assert seen.orders > 0
    assert seen.memory_mib < MAX_MIB
    assert node.stop() == 0, node.log.read_text()


async def test_idle_connections_take_no_file_from_the_node(start_node, matchengine_process):
    node = start_node("nodeA", "--bootstrap").leads()
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (FILES, FILES))
    host, port = node.address.split(":")

    async with ExchangeClient(node.address, account=1) as client:
        await client.add_instrument("ACME", "0.01", "1")
        with ExitStack() as stack:
            for number in range(1, 3 * FILES):
                connection = stack.enter_context(socket.socket())
                connection.setblocking(False)  # the backlog may be full
                connection.connect_ex((host, int(port)))
                if number % 16 == 0:
                    (report,) = await client.new_order("ACME", BUY, "1", price="99", cl_ord_id=number)
                    assert report.exec_type == "0"
            # Opens files, and needs connections of its own.
            done = await asyncio.to_thread(matchengine_process, "raftadmin", "--leader", node.address, "snapshot")
            assert done.code == 0, done.err
            assert (await client.cancel(16))[0].exec_type == "4"
    assert node.stop() == 0, node.log.read_text()


async def test_large_messages_are_refused_before_they_are_read(start_node):
    node = start_node("nodeA", "--bootstrap").leads()
    before = memory(node)

    async with grpc.aio.insecure_channel(node.address) as channel:
        send = channel.unary_unary("/matchengine.v1.Machine/Apply")
        calls = [send(bytes(48 * MEBIBYTE), timeout=60) for _ in range(10)]
        results = await asyncio.gather(*calls, return_exceptions=True)
    assert {result.code() for result in results} == {grpc.StatusCode.RESOURCE_EXHAUSTED}
    assert memory(node) - before < 200 * MEBIBYTE


async def test_requests_that_the_node_does_not_read_cannot_take_more_than_its_memory(start_node):
    """gRPC would keep 4 MiB for each of the streams."""
    node = start_node("nodeA", "--bootstrap", "--memory", "120").leads()

    async def fill(channel):
        call = channel.stream_stream("/grpc.health.v1.Health/Watch")()
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            await call.write(b"")  # the only request that this method reads
            for _ in range(3):
                await call.write(bytes(MEBIBYTE))
        return call

    async def flood():
        for _ in range(2):
            async with service_channel(node.address) as channel:
                _open = [await fill(channel) for _ in range(150)]

    async with ExchangeClient(node.address, account=1, timeout_s=60) as client:
        await client.add_instrument("ACME", "0.01", "1")
        seen = await observe(client, Target(node.address, node.pid), flood())
    # Loopback brings up to 2 GiB a second, and a busy machine delays the node's polls. Unchecked, the flood is 450 MiB.
    assert seen.memory_mib < 120 + 250
    assert "and the limit is 120 (--memory)" in node.log.read_text()


def incomplete_calls(count, size):
    hello = PREFACE + frame(SETTINGS, b"") + frame(SETTINGS, b"", flags=1)
    return hello + b"".join(incomplete_call("/matchengine.v1.Cluster/Status", 1 + 2 * n, size) for n in range(count))


#: The engine, whether the port is that of order entry, the number of connections, and what each of them sends.
FILLERS = {
    "many light connections": ("matchengine", False, 1200, lambda: incomplete_calls(3, 60_000)),
    "order entry": ("matchengine", True, 3000, lambda: struct.pack("<IB", 60_000, 3) + bytes(59_000)),
    "HashiCorp's process": ("hashicorp", False, 30, lambda: incomplete_calls(10, MEBIBYTE)),
}


@pytest.mark.parametrize("name", FILLERS)
async def test_incomplete_requests_cannot_take_more_than_the_memory_of_a_node(name, start_node, request):
    """Each of these would take more than 160 MiB."""
    engine, is_order_entry, count, make = FILLERS[name]
    (order_entry,) = free_addresses(1)
    options = ["--bootstrap", "--memory", "110", "--order-entry", order_entry]
    if engine == "hashicorp":
        assert request.getfixturevalue("go_programs")["go"]  # the node finds the program where it is built
    node, data = start_node("nodeA", *options, engine=engine).leads(), make()
    host, port = (order_entry if is_order_entry else node.address).split(":")
    allow_files()

    async def fill(client, stack):
        for number in range(count):
            connection = stack.enter_context(socket.create_connection((host, port), 60, ("127.0.0.2", 0)))
            with suppress(OSError):
                connection.sendall(data)
            if number % (count // 30) == 0:  # a node that is short of processor time must not fall far behind
                await client.set_limits(2, max_orders=5)
                await client.channels.status(node.address, 60)  # unlike a stream's message, it waits behind new calls

    async with ExchangeClient(node.address, account=1, timeout_s=60) as client:
        await client.add_instrument("ACME", "0.01", "1")
        with ExitStack() as stack:
            seen = await observe(client, Target(node.address, node.pid), fill(client, stack))
    assert seen.memory_mib < 110 + 70
    assert "and the limit is 110 (--memory)" in node.log.read_text()


def memory(node):
    """The most that a node has had in memory, in bytes."""
    status = Path(f"/proc/{node.pid}/status").read_text()
    return 1024 * int(re.search(r"^VmHWM:\s+(\d+) kB", status, re.MULTILINE)[1])
