"""The command that opens a market to play with."""

import hmac
import json
import signal
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack

import pytest
from running_gateway import ENVIRONMENT

from matchengine.cluster.processes import free_addresses


@pytest.mark.ci
def test_the_market_is_open_to_a_funded_visitor_until_it_is_interrupted(tmp_path):
    (address,) = free_addresses(1)
    command = [sys.executable, "-m", "matchengine.cli.main", "demo", "--web", address, "--work-dir", str(tmp_path)]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as market, ExitStack() as end:
        end.callback(market.terminate)
        assert f"http://{address}/\n" in iter(market.stdout.readline, "")
        key, secret = (market.stdout.readline().split()[-1] for _ in range(2))
        page = urllib.request.urlopen(f"http://{address}/", timeout=60).read().decode()
        assert "<title>matchengine</title>" in page
        trades = []
        while not trades:
            with urllib.request.urlopen(f"http://{address}/api/v3/trades?symbol=DEMO", timeout=60) as response:
                trades = json.load(response)
        for side in ("BUY", "SELL"):
            query = f"symbol=DEMO&side={side}&type=LIMIT&timeInForce=GTC&quantity=100&price=100&recvWindow=60000"
            query += f"&timestamp={time.time_ns() // 10**6}"
            query += f"&signature={hmac.digest(secret.encode(), query.encode(), 'sha256').hex()}"
            order = urllib.request.Request(f"http://{address}/api/v3/order?{query}", b"", {"X-MBX-APIKEY": key})
            with urllib.request.urlopen(order, timeout=60) as response:
                assert json.load(response)["origQty"] == "100.00000000"
        market.send_signal(signal.SIGINT)
        market.stdout.read()
        assert market.wait(60) == 0
    assert list(tmp_path.iterdir()) == []
