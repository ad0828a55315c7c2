"""Opens a market with ``matchengine up``, and leads a bot through three round trips and two faults.

The argument is the shell's command for the bot.  This is the first process of a sandbox, so all others end with it.
"""

import json
import os
import signal
import subprocess
import sys
import time
from decimal import Decimal
from pathlib import Path

import grpc
from cues import give, given

from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

SYMBOL = "BTCUSDT"
#: The accounts of venue.toml.
BOT, WHALE = 1, 2
#: hummingbot asks for fills that it has missed every two minutes.
TIMEOUT_S = 300


def start(name, command, **options):
    with Path(f"{name}.log").open("w") as log:
        return subprocess.Popen(command, stderr=log, **{"stdout": log, **options})


def leads(address):
    with grpc.insecure_channel(address) as channel:
        return ClusterStub(channel).Status(StatusRequest(), timeout=TIMEOUT_S, wait_for_ready=True).role == "leader"


class Scenario:
    """A market and a bot.  The account is read from the nodes, so the gateway is not its own witness."""

    def __init__(self, ready, reader, bot):
        self.nodes, self.pids, self.reader, self.bot = ready["nodes"], ready["pids"], reader, bot
        self.trip = 0
        self.money_before = 0

    def until(self, check, what):
        deadline = time.monotonic() + TIMEOUT_S
        while not (found := check()):
            assert self.bot.poll() is None, f"the bot has ended before this: {what}"
            assert time.monotonic() < deadline, f"not within {TIMEOUT_S} s: {what}"
            time.sleep(0.1)
        print(time.strftime("%X"), what, flush=True)
        return found

    def answer(self, cue):
        return Decimal(self.until(lambda: given(cue, self.trip), f"{cue} of round trip {self.trip}"))

    def owned(self, asset):
        balances = self.reader.balances().balances
        return sum(Decimal(each.free) + Decimal(each.locked) for each in balances if each.asset == asset)

    def is_liquid(self):
        book = self.reader.depth(SYMBOL)
        return all(sum(Decimal(level.quantity) for level in side) >= Decimal("0.1") for side in (book.bids, book.asks))

    def buy(self):
        """Let the bot open a position; returns the price of the order that would close it."""
        self.trip, self.money_before = self.trip + 1, self.owned("USDT")
        self.until(self.is_liquid, "the book has orders on both sides")
        give("buy", self.trip)
        price = self.answer("resting")
        assert self.owned("BTC") > 0
        return price

    def sell(self):
        give("sell", self.trip)

    def kill_leader(self):
        numbered = list(enumerate(self.nodes, 1))
        number = self.until(lambda: next((number for number, node in numbered if leads(node)), 0), "a node leads")
        os.kill(self.pids[f"node{number}"], signal.SIGKILL)

    def move_market_to(self, price):
        """Trade through all orders up to ``price``, and leave enough there for a stop that this triggers."""
        is_down = price < Decimal(self.reader.depth(SYMBOL).asks[0].price)
        wall, sweep = (pb.SIDE_BUY, pb.SIDE_SELL) if is_down else (pb.SIDE_SELL, pb.SIDE_BUY)
        with ExchangeClient(self.nodes, account=WHALE, timeout_s=TIMEOUT_S) as whale:
            whale.new_order(SYMBOL, wall, "2000", str(price), cl_ord_id="wall")
            whale.new_order(SYMBOL, sweep, "1000", str(price), cl_ord_id="sweep")
            whale.cancel_all()
        assert self.owned("BTC") == 0, "the bot's order has not traded"

    def check_profit(self):
        booked = self.answer("profit")
        change = self.owned("USDT") - self.money_before
        print(f"the bot has booked {booked}, and the account has changed by {change}", flush=True)
        assert self.owned("BTC") == 0
        assert abs(booked - change) < Decimal("0.005")


def main():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    venue = Path("venue.toml")
    if not venue.exists():
        venue.write_text(Path(__file__).with_name(venue.name).read_text())
    up = start("up", [sys.executable, "-m", "matchengine.cli.main", "up", venue, "--json"], stdout=subprocess.PIPE)
    ready = json.loads(up.stdout.readline())
    with ExchangeReader(ready["nodes"], account=BOT, timeout_s=TIMEOUT_S) as reader:
        scenario = Scenario(ready, reader, start("bot", ["sh", "-ec", sys.argv[1]]))

        scenario.buy()
        scenario.kill_leader()
        scenario.sell()
        scenario.check_profit()

        # The gateway never tells of this fill: the bot has to learn of it from the next one's history.
        price = scenario.buy()
        os.kill(ready["pids"]["web"], signal.SIGSTOP)
        scenario.move_market_to(price)
        os.kill(ready["pids"]["web"], signal.SIGKILL)
        scenario.check_profit()

        scenario.buy()
        scenario.sell()
        scenario.check_profit()

        assert not reader.open_orders()
        assert all(Decimal(fill.fee) > 0 for fill in reader.executions().reports if fill.trade_id)


if __name__ == "__main__":
    main()
