"""``examples/marketplace`` with the commands of docs/guides/marketplace.md, and under faults."""

import asyncio
import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from tests.docs.page_blocks import ROOT, run_by

from async_waiting import until
from command_line import run_here
from matchengine import BUY, ExchangeReader
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import ChildProcess, free_addresses
from waiting import TIMEOUT_S

httpx = pytest.importorskip("httpx", reason="httpx is not installed: tests/install.sh clients installs it")

pytestmark = pytest.mark.ci

START, SESSION, CERTIFICATES, WORKERS = run_by(__file__, "docs/guides/marketplace.md")
USERS = {1: "alice", 2: "bob", 3: "carol", 4: "dave"}
#: Longer than the clients' timeout.
STALL_S = 12


def free_ports(count):
    return [address.partition(":")[2] for address in free_addresses(count)]


@pytest.fixture(autouse=True)
def _checkout(tmp_path, monkeypatch):
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MARKETPLACE_OPERATOR_TOKEN", "operator")
    monkeypatch.setenv("no_proxy", "*")


async def test_one_command_starts_the_market_of_the_guide(tmp_path):
    port, *node_ports = free_ports(4)
    command = [sys.executable, START.text.split()[1], "--port", port, "--node-ports", *node_ports]
    market = ChildProcess("market", command, tmp_path / "market.log")
    market.start()
    try:
        await until(lambda: "Uvicorn running" in market.last_words() or not market.running, "the market serves")
        # A busy machine can cause a 503, which curl then repeats.
        script = SESSION.changed({":8000": f":{port}", "curl": "curl --fail --retry 7"}).text
        printed = await asyncio.to_thread(subprocess.check_output, ["bash", "-c", script], text=True)
        assert printed == SESSION.output, market.last_words()
        os.kill(market.pid, signal.SIGINT)
        await until(lambda: not market.running, "Ctrl-C ends the market")
        assert market.exit_code == 0, market.last_words()
    finally:
        market.kill()


class Market:
    """Two workers, each on a port of its own, so that the test can send every request to both."""

    def __init__(self, cluster, http, directory):
        self.cluster = cluster
        self.http = http
        self.responses = 0
        self.workers = {}
        for port in free_ports(2):
            changes = {
                "10.0.0.1:50051,10.0.0.2:50051,10.0.0.3:50051": ",".join(cluster.addresses),
                "uvicorn": f"exec {sys.executable} -m uvicorn",
                "8000 --workers 2": port,
            }
            command = ["bash", "-c", WORKERS.changed(changes).text]
            self.workers[f"http://127.0.0.1:{port}"] = ChildProcess(port, command, directory / f"worker-{port}.log")

    async def call(self, url, token, method, path):
        """Repeat a request until its response is final.  Like a supervisor, this starts a worker that is down."""
        worker = self.workers[url]

        async def attempt():
            if not worker.running:
                worker.kill()  # closes the pipe to it
                worker.start()
            response = await self.http.request(method, url + path, headers={"Token": token})
            return response.status_code != 503 and response

        response = await until(attempt, f"{path} is answered", pause_s=0.2, despite=httpx.TransportError)
        self.responses += 1
        return response

    async def twice(self, token, path, status, method="PUT"):
        responses = await asyncio.gather(*(self.call(url, token, method, path) for url in self.workers))
        assert [each.status_code for each in responses] == [status, status], (path, [each.text for each in responses])

    async def trade(self, account, turn):
        """Odd accounts sell three shares, and even accounts buy them."""
        token = USERS[account]
        side = "sell" if account % 2 else "buy"
        await self.twice("operator", f"/deposits/{account}-{turn}?account={account}&amount=10", 204)
        await self.twice(token, f"/markets/RAIN/pairs/{turn}?quantity=6", 204)
        await self.twice(token, f"/markets/RAIN/merges/{turn}?quantity=1", 204)
        await self.twice(token, f"/orders/{turn}?symbol=RAIN-YES&side={side}&quantity=3&price=0.60", 200)
        await self.twice(token, f"/markets/RAIN/pairs/unpaid-{turn}?quantity=1000", 409)
        await self.twice(token, f"/orders/rest-{turn}?symbol=RAIN-YES&side=sell&quantity=1&price=0.99", 200)
        await self.twice(token, f"/orders/no-{turn}?symbol=RAIN-NO&side=buy&quantity=1&price=0.01", 200)
        await self.twice(token, f"/orders/no-{turn}", 200, "DELETE")

    async def trade_through(self, turn, fault, after_responses):
        due = self.responses + after_responses
        async with asyncio.TaskGroup() as tasks:
            for account in USERS:
                tasks.create_task(self.trade(account, turn))
            await until(lambda: self.responses >= due, "the fault is due", pause_s=0.001)
            await fault()

    async def kill_workers(self):
        for worker in self.workers.values():
            worker.kill()

    async def kill_one_worker(self):
        self.workers[min(self.workers)].kill()

    async def kill_leader(self):
        leader = await self.cluster.leader()
        leader.kill()
        leader.start()
        await self.cluster.caught_up(leader)

    async def stall_nodes(self):
        for node in self.cluster.nodes:
            node.freeze()
        end = time.monotonic() + STALL_S
        await until(lambda: time.monotonic() > end, "the stall is over", pause_s=0.1)
        for node in self.cluster.nodes:
            node.thaw()

    async def pushed_fills(self, token, after, count):
        fills = []
        headers = {"Token": token, "Last-Event-ID": str(after)}
        async with self.http.stream("GET", f"{min(self.workers)}/fills", headers=headers) as response:
            lines = response.aiter_lines()
            while len(fills) < count:
                field, _, text = (await anext(lines)).partition(": ")
                if field == "data":
                    fills.append(tuple(json.loads(text).values()))
        return fills


@pytest.fixture
async def market(tmp_path):
    for line in CERTIFICATES.text.splitlines():
        assert run_here(*line.split()[1:]).code == 0
    cluster = LocalCluster(3, tmp_path, certificates=tmp_path / "certs")
    async with httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False) as http:
        market = Market(cluster, http, tmp_path)
        try:
            await cluster.start()
            yield market
        finally:
            await market.kill_workers()
            await cluster.stop()


def stored(query):
    with closing(sqlite3.connect("marketplace.db", timeout=TIMEOUT_S)) as db:
        return db.execute(query).fetchall()


def stored_movements():
    """(number, account, asset, amount) of the payments that the database records as executed."""
    for first, steps in stored("SELECT first_number, steps FROM payments WHERE refusal = ''"):
        for number, (kind, *accounts, asset, amount) in enumerate(json.loads(steps), first):
            yield number, accounts[-1], asset, Decimal(amount)
            if kind == "transfer":
                yield number, accounts[0], asset, -Decimal(amount)


def fill_row(report):
    side = "buy" if report.side == BUY else "sell"
    order_id = report.text_id or str(report.cl_ord_id)
    return report.account, report.sequence, order_id, report.symbol, side, report.last_qty, report.last_px


async def check_records(market, turns):
    async with ExchangeReader(market.cluster.addresses, tls=market.cluster.tls, timeout_s=TIMEOUT_S) as reader:
        dollars = {each.account: Decimal(each.free) async for each in reader.all_balances("USD")}
        journal = [entries async for entries in reader.drop_copy(until=reader.read_index)]
    # Of each deposit of 10, a seller has lost 3 times 0.40 to a buyer.  Nothing is left in escrow.
    assert dollars == {account: turns * Decimal("8.80" if account % 2 else "11.20") for account in USERS}

    reports = [report for entries in journal for report in entries.rows() if report.account in USERS]
    orders = Counter((each.account, each.cl_ord_id) for each in reports if each.exec_type in ("0", "8"))
    assert list(orders.values()) == [1] * (3 * turns * len(USERS))

    funded = [each for entries in journal for each in entries.movements() if each.source == "marketplace"]
    movements = [(each.number, each.account, each.asset, Decimal(each.amount)) for each in funded]
    assert sorted(movements) == sorted(stored_movements())

    fills = sorted(fill_row(report) for report in reports if report.exec_type == "F")
    assert len(fills) == turns * len(USERS)
    await until(lambda: stored("SELECT log_index FROM position")[0][0] >= reports[-1].index, "all fills are copied")
    assert sorted(stored("SELECT * FROM fills")) == fills
    first, *later = (fill for fill in fills if fill[0] == 2)
    assert await market.pushed_fills(USERS[2], after=first[1], count=len(later)) == later


async def test_no_request_acts_twice_and_no_money_is_lost(market):
    for token in USERS.values():
        await market.twice(token, "/me", 200)
    await market.twice("alice", "/deposits/gift?account=1&amount=10", 403)
    await market.twice("operator", "/deposits/crumb?account=1&amount=1.001", 422)
    await market.twice("operator", "/markets/RAIN", 204)

    # The first 24 responses of a turn are mostly for payments, and the next 8 for the orders that trade.
    faults = [
        (market.kill_one_worker, 2),
        (market.kill_leader, 6),
        (market.kill_workers, 24),
        (market.kill_leader, 24),
        (market.stall_nodes, 12),
    ]
    for turn, (fault, after_responses) in enumerate(faults):
        await market.trade_through(turn, fault, after_responses)
    assert not any("cannot copy fills" in worker.log.read_text() for worker in market.workers.values())

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(market.twice("operator", "/markets/RAIN/winner/YES", 204))
        await until(lambda: stored("SELECT name FROM markets WHERE winner = 'YES'"), "the settlement has begun")
        await market.kill_workers()
    await market.twice("operator", "/markets/RAIN/winner/YES", 204)
    await market.twice("operator", "/markets/RAIN/winner/NO", 409)
    await market.twice("operator", "/markets/RAIN", 409)
    await market.twice("operator", "/deposits/1-0?account=1&amount=99", 409)
    await market.twice("alice", "/markets/RAIN/pairs/late?quantity=1", 409)
    await market.trade(1, turn=0)  # late repeats
    # The request id would refuse other terms, so this shows that the lookup answers late repeats.
    await market.twice("alice", "/orders/4?symbol=RAIN-NO&side=buy&quantity=1&price=0.50", 200)
    await check_records(market, turns=len(faults))


async def test_a_question_keeps_its_prices_and_its_date_and_can_be_void(market):
    async def balances(token):
        found = (await market.call(min(market.workers), token, "GET", "/balances")).json()
        return {asset: each["free"] for asset, each in found.items()}

    for account, token in [*USERS.items()][:2]:
        await market.twice(token, "/me", 200)
        await market.twice("operator", f"/deposits/{account}?account={account}&amount=100", 204)
    for question in ("RAIN", "SNOW?closes_at=2040-01-01T00:00Z"):
        await market.twice("operator", f"/markets/{question}", 204)
    await market.twice("alice", "/markets/RAIN/pairs/1?quantity=10", 204)
    await market.twice("alice", "/markets/SNOW/pairs/1?quantity=10", 204)
    await market.twice("alice", "/markets/SNOW/merges/1?quantity=11", 409)
    await market.twice("alice", "/markets/SNOW/merges/2?quantity=2", 204)
    await market.twice("alice", "/orders/cents?symbol=SNOW-YES&side=sell&quantity=1&price=60", 409)
    await market.twice("alice", "/orders/1?symbol=SNOW-YES&side=sell&quantity=5&price=0.60", 200)
    await market.twice("bob", "/orders/1?symbol=SNOW-YES&side=buy&quantity=3&price=0.60", 200)
    async with ExchangeReader(market.cluster.addresses, tls=market.cluster.tls, timeout_s=TIMEOUT_S) as reader:
        closes_at = (await reader.instrument_status("SNOW-NO")).rules.closes_at
    assert closes_at == datetime(2040, 1, 1, tzinfo=UTC).timestamp() * 10**9

    await market.twice("operator", "/markets/SNOW/winner/VOID", 204)
    assert await balances("alice") == {"USD": "90.30", "RAIN-YES": "10", "RAIN-NO": "10"}
    assert await balances("bob") == {"USD": "99.70"}
