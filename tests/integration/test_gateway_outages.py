"""A gateway logs why it has lost the cluster, once, gives the reason at ``/readyz``, and logs that it is back."""

import asyncio
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager
from subprocess import Popen

import pytest
from running_nodes import started

from async_waiting import until
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses

pytestmark = pytest.mark.ci

LOST = "waiting for the cluster: "
BACK = "the gateway reaches the cluster again"


def get(address, path):
    """The body of the response, or an empty text if nothing listens."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=60) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.read().decode()
    except urllib.error.URLError:
        return ""


async def until_readiness_has(probes, text):
    async with asyncio.timeout(60):
        while text not in await asyncio.to_thread(get, probes, "/readyz"):  # noqa: ASYNC110 - another process
            await asyncio.sleep(0.2)


@contextmanager
def running(log, *words):
    with (
        log.open("w") as output,
        Popen([sys.executable, "-m", "matchengine", *words], cwd=log.parent, stderr=output) as process,
    ):
        try:
            yield
        finally:
            process.kill()


@pytest.mark.parametrize("command", ["web", "fix --session ALICE=1"])
async def test_an_outage_has_one_line_with_its_reason_and_one_at_its_end(tmp_path, command):
    cluster = LocalCluster(1, tmp_path)
    (node,) = cluster.nodes
    listen, probes = free_addresses(2)
    log = tmp_path / "gateway.log"
    (tmp_path / "web-keys.json").touch(0o600)
    (tmp_path / "web-keys.json").write_text("[]")
    reason = f"{node.address} does not answer"
    async with started(cluster):
        with running(log, *command.split(), "--addresses", node.address, "--listen", listen, "--probes", probes):
            await until_readiness_has(probes, "ok\n")
            before = len(log.read_text())
            node.kill()
            await until_readiness_has(probes, reason)
            # Both take long enough for another attempt to fail.
            if command == "web":
                assert "-1001" in await asyncio.to_thread(get, listen, "/api/v3/depth?symbol=ACME")
            else:
                await asyncio.sleep(12)
            node.start()
            await until_readiness_has(probes, "ok\n")
            await until(lambda: BACK in log.read_text()[before:])
    warnings = [line for line in log.read_text()[before:].splitlines() if "warning" in line.lower()]
    assert len(warnings) == 2, warnings
    assert LOST in warnings[0]
    assert reason in warnings[0]
    assert BACK in warnings[1]
