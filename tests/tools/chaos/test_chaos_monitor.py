"""What the monitor of a chaos run takes for a problem."""

import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.probes import serving_probes
from matchengine.tools.chaos import monitor


@pytest.mark.parametrize(
    ("path", "problems"), [("/readyz", set()), ("/metrics", {"/metrics of 127.0.0.1 failed with status 500"})]
)
async def test_a_process_may_be_down_or_not_ready_but_must_not_fail(path, problems, monkeypatch):
    async def why_not_ready():
        return "no leader"

    async def read_metrics():
        raise KeyError

    (address,) = free_addresses(1)
    host, port = address.split(":")
    monkeypatch.setattr(monitor, "MONITORING_PORT", int(port))
    polls = monitor.Monitor([host], [])
    await polls._ask(host, path)
    async with serving_probes(address, why_not_ready, read_metrics):
        await polls._ask(host, path)
    assert polls.problems == problems
