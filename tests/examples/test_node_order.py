"""The example in Node buys once and sees each fill once, although its leader dies with the order's response."""

import asyncio
import os
import shutil
import signal
import subprocess
from contextlib import AsyncExitStack

import grpc
import pytest
from bank_tellers import NODE_MODULES
from tests.docs.page_blocks import ROOT, run_by
from words_cluster import TIMEOUT_S

from git_history import PREVIOUS, RELEASES, files_at
from matchengine import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.cluster.local import LocalCluster
from tiers import nightly

pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not shutil.which("node"), reason="Node is not installed"),
    pytest.mark.skipif(not NODE_MODULES.exists(), reason="tests/install.sh grpc-js installs grpc-js"),
]

ADDRESS_IN_GUIDE = "127.0.0.1:50051"


class DoomedLeader(grpc.GenericRpcHandler):
    """Passes unary calls on to the leader, and kills it as soon as it has executed an order."""

    def __init__(self, leader, channel):
        self.leader = leader
        self.channel = channel
        self.may_submit = asyncio.Event()
        self.has_killed = False

    def service(self, details):
        async def relay(request, context):
            if self.has_killed or "Feeds" in details.method:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "try the next node")
            call = self.channel.unary_unary(details.method)
            if not details.method.endswith("/Submit"):
                return await call(request)
            await self.may_submit.wait()
            await call(request)
            self.leader.kill()
            self.has_killed = True
            return await context.abort(grpc.StatusCode.UNAVAILABLE, "the response is lost")

        return grpc.unary_unary_rpc_method_handler(relay)


def order_in_guide():
    """A new order id, and commands that place the order with this id, however often they run."""
    (block,) = run_by(__file__, "docs/guides/marketplace.md")
    choose, buy = block.text.splitlines()
    order_id, created_ms = subprocess.check_output(["bash", "-ec", f"{choose}; echo $id $created"], text=True).split()
    return order_id, f"id={order_id} created={created_ms}; {buy}"


@pytest.fixture(params=["today", *nightly([PREVIOUS])])
def checkout(request, tmp_path_factory):
    """The example of a release, which loads that release's protocol, has to keep working too."""
    if request.param in RELEASES:
        return files_at(RELEASES[request.param], tmp_path_factory, ".")
    return ROOT


async def start_buyer(stack, checkout, commands):
    """Runs the guide's commands; the result returns the next lines of their output, sorted."""
    environment = os.environ | {"NODE_PATH": str(NODE_MODULES)}
    process = await asyncio.create_subprocess_exec(
        "bash", "-ec", commands, cwd=checkout, env=environment, stdout=subprocess.PIPE, start_new_session=True
    )
    stack.push_async_callback(process.communicate)
    stack.callback(os.killpg, process.pid, signal.SIGKILL)

    async def lines(count):
        return sorted([(await process.stdout.readline()).decode().strip() for _ in range(count)])

    return lines


async def open_market(client):
    """Five swords are on offer, and account 2 has bought one of them."""
    await client.add_asset("GOLD", decimals=2)
    await client.add_asset("SWORD", decimals=0)
    await client.add_instrument("SWORD", tick_size="0.01", lot_size="1", base="SWORD", quote="GOLD")
    await client.deposit(1, "SWORD", "5")
    await client.deposit(2, "GOLD", "200")
    await client.new_order("SWORD", SELL, "5", "25.00", account=1, cl_ord_id="offer")
    await client.new_order("SWORD", BUY, "1", "25.00", account=2, cl_ord_id="before")


async def test_an_order_is_placed_once_through_a_killed_leader_and_from_a_second_process(tmp_path, checkout):
    async with AsyncExitStack() as stack:
        cluster = LocalCluster(3, tmp_path)
        stack.push_async_callback(cluster.stop)
        await cluster.start()
        await stack.enter_async_context(asyncio.timeout(TIMEOUT_S))
        client = await stack.enter_async_context(ExchangeClient(cluster.addresses, timeout_s=TIMEOUT_S))
        await open_market(client)

        leader = await cluster.leader()
        relay = DoomedLeader(leader, await stack.enter_async_context(grpc.aio.insecure_channel(leader.address)))
        server = grpc.aio.server(handlers=[relay])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        stack.push_async_callback(server.stop, None)

        # The leader is the first real node, so the feed breaks too.
        followers = [address for address in cluster.addresses if address != leader.address]
        addresses = ",".join([f"127.0.0.1:{port}", leader.address, *followers])
        order_id, buy = order_in_guide()
        commands = buy.replace(ADDRESS_IN_GUIDE, addresses)

        first = await start_buyer(stack, checkout, commands)
        assert await first(1) == ["fill before 1 25.00"]
        relay.may_submit.set()
        bought = [f"fill {order_id} 1 25.00", "order 3"]
        assert await first(2) == bought
        assert relay.has_killed

        second = await start_buyer(stack, checkout, commands)
        assert await second(3) == sorted(["fill before 1 25.00", *bought])
        await client.new_order("SWORD", BUY, "1", "25.00", account=2, cl_ord_id="after")
        assert await first(1) == await second(1) == ["fill after 1 25.00"]
        reader = await stack.enter_async_context(ExchangeReader(followers, timeout_s=TIMEOUT_S))
        assert [level.quantity for level in (await reader.depth("SWORD")).asks] == ["2"]
