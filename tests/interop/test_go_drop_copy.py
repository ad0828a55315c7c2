"""Go code is generated with the manual's commands, and reads each fill once through the loss of its node."""

import asyncio
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.docs.page_blocks import ROOT, run_by
from words_cluster import TIMEOUT_S

from git_history import PREVIOUS, RELEASES, files_at
from matchengine import BUY, SELL, ExchangeClient
from matchengine.cluster.local import LocalCluster
from tiers import nightly

pytestmark = [pytest.mark.ci, pytest.mark.skipif(not shutil.which("go"), reason="Go is not installed")]


@pytest.fixture(params=["today", *nightly([PREVIOUS])])
def program(request, tmp_path, tmp_path_factory):
    """The program of a release, generated from its own protocol, has to keep working too."""
    checkout = ROOT
    if request.param in RELEASES:
        checkout = files_at(RELEASES[request.param], tmp_path_factory, ".")
    for directory in ("proto", "examples/go_fills"):
        shutil.copytree(checkout / directory, tmp_path / directory)
    plugins = str(tmp_path / "bin")
    path = os.pathsep.join([plugins, str(Path(sys.executable).parent), os.environ["PATH"]])
    environment = os.environ | {"GOBIN": plugins, "PATH": path}
    (block,) = run_by(__file__, "docs/specifications/feed-messages.md")
    subprocess.run(["bash", "-ec", block.text], cwd=tmp_path, env=environment, check=True)
    return tmp_path / "examples/go_fills/fills"


async def trade(client, quantity):
    await client.new_order("ACME", SELL, quantity, "2.50", cl_ord_id=f"sell-{quantity}")
    await client.new_order("ACME", BUY, quantity, "2.50", cl_ord_id=f"buy-{quantity}")


async def next_fills(process):
    return sorted([(await process.stdout.readline()).decode().strip() for _ in range(2)])


async def follow(cluster, client, program):
    await client.add_instrument("ACME", "0.01", "1")
    await trade(client, "3")
    addresses = ",".join(cluster.addresses)
    process = await asyncio.create_subprocess_exec(program, "--addresses", addresses, stdout=subprocess.PIPE)
    try:
        assert await next_fills(process) == ["1 1 SIDE_BUY 3 ACME 2.50", "1 1 SIDE_SELL 3 ACME 2.50"]
        cluster.nodes[0].kill()
        await trade(client, "4")
        assert await next_fills(process) == ["2 1 SIDE_BUY 4 ACME 2.50", "2 1 SIDE_SELL 4 ACME 2.50"]
    finally:
        process.kill()
        await process.communicate()


async def test_generated_go_code_follows_all_fills(tmp_path, program):
    cluster = LocalCluster(3, tmp_path)
    try:
        await cluster.start()
        async with asyncio.timeout(TIMEOUT_S), ExchangeClient(cluster.addresses, timeout_s=TIMEOUT_S) as client:
            await follow(cluster, client, program)
    finally:
        await cluster.stop()
