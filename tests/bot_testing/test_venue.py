"""The venue in the test's own process."""

import asyncio
import gc
import json
import logging
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest
from tests.docs.page_blocks import run_by
from websockets.asyncio.client import connect

from fix_client import FixClient
from matchengine import BUY, SELL, InputError, RefusedError
from matchengine.bot_testing.embedded.venue import EmbeddedVenue
from matchengine.gateways.fix.gateway import FixGateway
from matchengine.testing import Venue
from missing import require_packages
from signed_requests import rest_request

(WITHOUT_PYTEST,) = run_by(__file__, "docs/guides/test-venue.md")
BUY_ONE = {"symbol": "BTCUSDT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": 100}
FOR_UP = """
venue = { nodes = 3, engine = "hashicorp", port = 1, web = "127.0.0.1:2", directory = "unused", ranking = "7" }
accounts.carol = { number = 7, key = { api_key = "carols-key", secret = "carols-secret" } }
instruments.ACME.flow = { price = "50", past = "3m" }
"""


def buy_one(venue):
    response = rest_request("POST", "order", venue.keys["alice"], **BUY_ONE).send(venue.url)
    assert response.status == 200, response.body
    return response.body


def test_the_manuals_program_buys_at_the_price_that_it_has_set(capsys):
    exec(WITHOUT_PYTEST.text, {})
    assert capsys.readouterr().out == WITHOUT_PYTEST.output


@pytest.mark.ci
def test_a_ccxt_client_has_the_address_the_key_and_the_settings():
    require_packages("ccxt")
    import ccxt.pro

    with Venue() as venue:
        for kind in (None, ccxt.pro.binance):
            exchange = venue.ccxt("bob", kind, timeout=1234)
            assert set(re.findall("//([^/']*)", str(exchange.urls["api"]))) == {venue.url.removeprefix("http://")}
            assert (exchange.timeout, exchange.apiKey) == (1234, venue.keys["bob"].key)
        with pytest.raises(ValueError, match="'carol' has no key"):
            venue.ccxt("carol")


def test_the_clock_can_begin_at_any_time():
    with Venue(clock_start="2024-02-29T09:30") as venue:
        assert venue.now().isoformat() == "2024-02-29T09:30:00+00:00"
    with pytest.raises(ValueError, match="clock_speed: -1 is not from 0"):
        Venue(clock_speed=-1)


@pytest.mark.ci
def test_orders_by_fix_rest_and_client_meet_in_one_book(caplog):
    with Venue() as venue:
        bob = FixClient(venue.fix_address, "BOB")
        bob.log_on()
        bob.order("a", 2, 3, 100, symbol="BTCUSDT")
        bob.expect(1)
        assert buy_one(venue)["status"] == "FILLED"
        venue.client("alice").new_order("BTCUSDT", BUY, "1", "100", cl_ord_id="b")
        assert [report.get(151) for report in bob.expect(2)] == ["2.00000", "1.00000"]
        assert {each.asset: each.free for each in venue.reader("alice").balances().balances}["BTC"] == "12.00000000"
        assert [*venue.keys] == ["alice", "bob", "admin"]
        with pytest.raises(ValueError, match="'carol' is not in the venue file, which has alice, bob"):
            venue.client("carol")
        bob.disconnect()
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


@pytest.mark.ci
async def test_two_venues_answer_async_and_blocking_calls_from_one_loop(caplog):
    async with Venue() as one, Venue() as other, one.async_client("bob") as bob, other.async_reader(1) as reader:
        async with connect(f"{one.ws_url}/ws-api/v3") as api:
            await bob.new_order("BTCUSDT", SELL, "1", "100", cl_ord_id="a")
            assert [buy_one(venue)["status"] for venue in (one, other)] == ["FILLED", "NEW"]
            await api.send(json.dumps({"id": 1, "method": "trades.recent", "params": {"symbol": "BTCUSDT"}}))
            assert len(json.loads(await api.recv())["result"]) == 1
        assert len((await reader.depth("BTCUSDT")).bids) == 1
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


@pytest.mark.ci
def test_a_file_for_up_gives_its_market_but_not_its_nodes_and_ports(tmp_path):
    (tmp_path / "venue.toml").write_text(FOR_UP)
    with Venue(tmp_path / "venue.toml") as venue:
        assert (venue.keys["carol"].secret, venue.fix_address) == ("carols-secret", "")
        assert rest_request("GET", "depth", symbol="ACME").send(venue.url).body["bids"]
        assert rest_request("GET", "klines", symbol="ACME", interval="1m").send(venue.url).body[2]
        assert "carol" in rest_request("GET", "/ranking.csv").send(venue.url).body
    assert [path.name for path in tmp_path.iterdir()] == ["venue.toml"]


@pytest.mark.ci
def test_a_directory_keeps_the_venue_and_has_one_at_a_time(tmp_path):
    with Venue(directory=tmp_path) as venue:
        buy_one(venue)
        before = venue.url, venue.keys
        with pytest.raises(RefusedError, match="runs there"):
            Venue(directory=tmp_path).open()
    with Venue(directory=tmp_path) as venue:
        assert (venue.url, venue.keys) == before
        assert len(venue.reader("alice").depth("BTCUSDT").bids) == 1
    with pytest.raises(RefusedError, match="asset BTC: has 8 decimals, not 2"):
        Venue("assets.BTC.decimals = 2", directory=tmp_path).open()


def test_a_mistake_is_named_with_its_line_and_paths_begin_at_the_current_directory(tmp_path, monkeypatch):
    with pytest.raises(InputError, match=r"<venue>: line 2: instruments\.ACME\.tik"):
        Venue('[instruments.ACME]\ntik = "1"')
    monkeypatch.chdir(tmp_path)
    Path("orders.csv").write_text("action,cl_ord_id,side,price,quantity\nnew,1,buy,5,1\n")
    with Venue('instruments.ACME.flow.file = "orders.csv"') as venue:
        assert len(venue.reader(1).depth("ACME").bids) == 1


def state_of_the_process():
    gc.collect()  # gRPC ends its thread with its last object
    loggers = map(logging.getLogger, ("", "aiohttp", "aiohttp.access", "aiohttp.server", "grpc._cython.cygrpc"))
    return (
        [(each.level, each.propagate, [*each.handlers], [*each.filters]) for each in loggers],
        [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)],
        (gc.get_threshold(), gc.get_freeze_count(), sys.getswitchinterval()),
        threading.active_count(),
        # Storage keeps some spare descriptors of the null device for the whole process.
        sum(fd.resolve() != Path(os.devnull) for fd in Path("/proc/self/fd").iterdir()),
    )


@pytest.mark.ci
def test_venues_leave_nothing_behind():
    """In a new process, where no earlier test has changed a logger or left a thread."""
    program = f"import runpy; runpy.run_path({__file__!r})['use_some_venues']()"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-W", "error", "-c", program], env=environment, check=True)


def use_some_venues():
    before = state_of_the_process()
    for _ in range(3):
        with Venue() as venue:
            buy_one(venue)
            venue.client("bob").new_order("BTCUSDT", SELL, "1", "100", cl_ord_id="a")
            directory = venue.directory
        assert not directory.exists()
    del venue
    deadline = time.monotonic() + 60
    while (after := state_of_the_process()) != before:  # gRPC's own threads close its descriptors
        assert time.monotonic() < deadline, (before, after)
        time.sleep(0.02)


@pytest.mark.ci
def test_the_simulator_is_imported_without_the_venue():
    program = """
import sys
sys.modules["aiohttp"] = None
import matchengine.testing.simulator
assert not any(name.startswith(("matchengine.gateways", "matchengine.tools")) for name in sys.modules)
from matchengine.testing import Venue
"""
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False).stderr
    assert "the package aiohttp is missing; this installs the extra web: " in said.splitlines()[-1]


def test_a_venue_is_open_once():
    venue = Venue()
    with pytest.raises(RefusedError, match="is not open"):
        venue.client("alice")
    with venue:
        host, port = venue.url.removeprefix("http://").split(":")
    venue.close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, port))
    with pytest.raises(RefusedError, match="is not open"):
        venue.client("alice")
    with pytest.raises(RefusedError, match="opens only once"):
        venue.open()


@pytest.mark.ci
async def test_an_opening_that_is_cancelled_leaves_the_directory_free(tmp_path, monkeypatch):
    async def never(*_):
        loop.call_soon_threadsafe(opening.cancel)
        await asyncio.Event().wait()

    loop = asyncio.get_running_loop()
    with monkeypatch.context() as patch:
        patch.setattr(EmbeddedVenue, "_open_market", never)
        opening = asyncio.create_task(Venue(directory=tmp_path).__aenter__())
        with pytest.raises(asyncio.CancelledError):
            await opening
    async with Venue(directory=tmp_path) as venue:
        assert buy_one(venue)["status"] == "NEW"


def test_closing_raises_what_has_failed(monkeypatch):
    may_fail, has_failed = threading.Event(), threading.Event()

    async def fail(gateway):
        gateway.is_serving = True
        await asyncio.to_thread(may_fail.wait)
        has_failed.set()
        raise ZeroDivisionError

    monkeypatch.setattr(FixGateway, "run", fail)
    with pytest.raises(ZeroDivisionError), Venue():
        may_fail.set()
        has_failed.wait()
