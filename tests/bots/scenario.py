"""A market that ``matchengine up`` opens in a sandbox, a bot that follows the cues, and what a test does to them."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

import grpc
from cues import give, given

from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: The accounts of venue.toml and futures.toml.
BOT, WHALE = 1, 2
#: hummingbot asks for fills that it has missed every two minutes.
TIMEOUT_S = 300
MATCHENGINE = (sys.executable, "-m", "matchengine.cli.main")


def start(name, command, **options):
    with Path(f"{name}.log").open("w") as log:
        return subprocess.Popen(command, stderr=log, **{"stdout": log, **options})


def leads(address):
    with grpc.insecure_channel(address) as channel:
        return ClusterStub(channel).Status(StatusRequest(), timeout=TIMEOUT_S, wait_for_ready=True).role == "leader"


def age_venue():
    """Run the venue once with the small journal of ``ageing.toml``, until that is cut."""
    with start("ageing", [*MATCHENGINE, "up", "ageing.toml", "--json"], stdout=subprocess.PIPE) as up:
        try:
            nodes = json.loads(up.stdout.readline())["nodes"]
            subprocess.run([sys.executable, Path(__file__).parents[1] / "support/aged_venues.py", *nodes], check=True)
        finally:
            up.terminate()


class Scenario:
    """A spot market and a bot.  The account is read from the nodes, so the gateway is not its own witness."""

    symbol = "BTCUSDT"
    tolerance = Decimal("0.005")

    @classmethod
    @contextmanager
    def opened(cls, command):
        """Open the market of ``venue.toml`` in the current directory, and start the bot with the shell's command."""
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        is_aged = Path("ageing.toml").exists()
        if is_aged:
            age_venue()
        up = start("up", [*MATCHENGINE, "up", "venue.toml", "--json"], stdout=subprocess.PIPE)
        ready = json.loads(up.stdout.readline())
        with ExchangeReader(ready["nodes"], account=BOT, timeout_s=TIMEOUT_S) as reader:
            if is_aged:
                assert reader.order(cl_ord_id="long-ago").known_since > 1, "the restart has brought old orders back"
            yield cls(ready, reader, start("bot", ["sh", "-ec", command]))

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

    def position(self):
        return self.owned("BTC")

    def money(self):
        return self.owned("USDT")

    def whale(self):
        return ExchangeClient(self.nodes, account=WHALE, timeout_s=TIMEOUT_S)

    def is_liquid(self):
        book = self.reader.depth(self.symbol)
        return all(sum(Decimal(level.quantity) for level in side) >= Decimal("0.1") for side in (book.bids, book.asks))

    def enter(self, cue):
        """Let the bot open a position; returns the price of the order that would close it."""
        self.trip, self.money_before = self.trip + 1, self.money()
        self.until(self.is_liquid, "the book has orders on both sides")
        give(cue, self.trip)
        return self.answer("resting")

    def buy(self):
        price = self.enter("buy")
        assert self.position() > 0
        return price

    def sell(self):
        give("sell", self.trip)

    def kill_leader(self):
        numbered = list(enumerate(self.nodes, 1))
        number = self.until(lambda: next((number for number, node in numbered if leads(node)), 0), "a node leads")
        os.kill(self.pids[f"node{number}"], signal.SIGKILL)

    def move_market_to(self, price, quantity=1000):
        """Trade through all orders up to ``price``, and leave enough there for a stop that this triggers."""
        is_down = price < Decimal(self.reader.depth(self.symbol).asks[0].price)
        wall, sweep = (pb.SIDE_BUY, pb.SIDE_SELL) if is_down else (pb.SIDE_SELL, pb.SIDE_BUY)
        with self.whale() as whale:
            whale.new_order(self.symbol, wall, str(2 * quantity), str(price), cl_ord_id="wall")
            whale.new_order(self.symbol, sweep, str(quantity), str(price), cl_ord_id="sweep")
            whale.cancel_all()
        assert self.position() == 0, "the bot's order has not traded"

    def check_profit(self, unbooked=0):
        """Compare the bot's profit with the account's change, of which the bot is known to miss ``unbooked``."""
        booked = self.answer("profit")
        change = self.money() - self.money_before
        print(f"the bot has booked {booked}, and the account has changed by {change}", flush=True)
        assert self.position() == 0
        assert abs(booked + unbooked - change) < self.tolerance
