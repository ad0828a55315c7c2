"""A lock on real processes: its holder is paused, and the cluster's leader is killed."""

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.docs.test_library_page import wait_for_nodes

from matchengine import sync
from matchengine.cluster.processes import free_addresses
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder

TIMEOUT_S = 120
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parents[2] / "src")}
NODE = """
import asyncio, sys
from matchengine import HASHICORP, Node, NodeConfig
from matchengine.store import Store

name, members = sys.argv[1], dict(zip("abc", sys.argv[2:]))
asyncio.run(Node(NodeConfig(name, members[name], name, members=members, timing=HASHICORP), Store()).run())
"""
HOLDER = """
import sys
from matchengine import RejectedError, sync

with sync.StoreClient(sys.argv[1:], timeout_s=120) as store, store.lock("job", ttl_s=5) as held:
    store.put("result", "first", fence=held.token)
    print(held.token, flush=True)
    input()
    print("lost:", held.is_lost)
    try:
        store.put("result", "stale", fence=held.token)
    except RejectedError as error:
        print(error)
"""


@pytest.fixture
def start(tmp_path):
    processes = []

    def program(source, *arguments):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        processes.append(
            subprocess.Popen([sys.executable, "-c", source, *arguments], cwd=tmp_path, env=ENVIRONMENT, **pipes)
        )
        return processes[-1]

    yield program
    for process in processes:
        with process:
            process.kill()


async def leader_of(addresses):
    channels = Channels()
    try:
        return await LeaderFinder(addresses, channels).find(TIMEOUT_S)
    finally:
        await channels.close()


@pytest.mark.ci
def test_the_next_holder_has_a_larger_token_and_the_paused_one_cannot_write(start):
    addresses = free_addresses(3)
    nodes = {address: start(NODE, name, *addresses) for name, address in zip("abc", addresses, strict=True)}
    wait_for_nodes(*addresses)
    with sync.StoreClient(addresses, timeout_s=TIMEOUT_S) as store:
        holder = start(HOLDER, *addresses)
        token = int(holder.stdout.readline())
        holder.send_signal(signal.SIGSTOP)
        nodes[asyncio.run(leader_of(addresses))].kill()
        with store.lock("job", ttl_s=TIMEOUT_S, timeout_s=TIMEOUT_S) as held:
            assert held.token > token
            assert store.get("result").value == "first"
            store.put("result", "second", fence=held.token)
            holder.send_signal(signal.SIGCONT)
            printed, _ = holder.communicate("\n", timeout=TIMEOUT_S)
            assert printed == f"lost: True\nfence: {token} is not the token of a lock's present holder\n"
            assert holder.returncode == 0
            assert (store.get("result").value, store.holder("job").token) == ("second", held.token)
