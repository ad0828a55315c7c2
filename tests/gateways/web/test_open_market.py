"""The command that opens a market to play with."""

import json
import signal
import subprocess
import sys
import urllib.request

import pytest
from running_gateway import ENVIRONMENT

from matchengine.cluster.processes import free_addresses


@pytest.mark.integration
def test_the_market_is_open_until_it_is_interrupted(tmp_path):
    (address,) = free_addresses(1)
    command = [sys.executable, "-m", "matchengine.cli.main", "demo", "--web", address, "--work-dir", str(tmp_path)]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as market:
        assert f"http://{address}/\n" in iter(market.stdout.readline, "")
        page = urllib.request.urlopen(f"http://{address}/", timeout=60).read().decode()
        assert "<title>matchengine</title>" in page
        trades = []
        while not trades:
            with urllib.request.urlopen(f"http://{address}/api/v3/trades?symbol=DEMO", timeout=60) as response:
                trades = json.load(response)
        market.send_signal(signal.SIGINT)
        market.stdout.read()
        assert market.wait(60) == 0
    assert list(tmp_path.iterdir()) == []
