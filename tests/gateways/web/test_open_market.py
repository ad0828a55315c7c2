"""The command that opens a market to play with."""

import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest
from running_gateway import ENVIRONMENT, LIMIT

from matchengine.cluster.processes import free_addresses
from signed_requests import Key, rest_request

ORDER = {**LIMIT, "symbol": "DEMO", "quantity": 100, "price": 100, "recvWindow": 60_000}


@pytest.mark.ci
def test_the_market_is_open_to_a_funded_visitor_until_it_is_interrupted(tmp_path):
    (address,) = free_addresses(1)
    command = [sys.executable, "-m", "matchengine.cli.main", "demo", "--web", address, "--work-dir", str(tmp_path)]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as market, ExitStack() as end:
        end.callback(market.terminate)
        assert f"http://{address}/\n" in iter(market.stdout.readline, "")
        key = Key(*(market.stdout.readline().split()[-1] for _ in range(2)))
        assert "<title>matchengine</title>" in rest_request("GET", "/").send(address).body
        while (trades := rest_request("GET", "trades", symbol="DEMO").send(address)).body == []:
            pass
        assert trades.status == 200
        for side in ("BUY", "SELL"):
            order = rest_request("POST", "order", key, **ORDER, side=side)
            assert order.send(address).body["origQty"] == "100.00000000"
        market.send_signal(signal.SIGINT)
        market.stdout.read()
        assert market.wait(60) == 0
    assert list(tmp_path.iterdir()) == []
