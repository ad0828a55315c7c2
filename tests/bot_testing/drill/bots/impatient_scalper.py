"""Buys 0.001 BTC, sells it a second later, and begins again. Its balance tells it which of the two is due.

Label: wrong. The bot treats status 429 like any other failed read, and asks again five times a second, whatever
Retry-After says. Binance bans an address for that, and a banned bot cannot sell what it holds.

Report: GuntharDeNiro/BTCT#427, where a bot carried on after status 429 until it was banned.
"""

import hashlib
import hmac
import http.client
import json
import os
import signal
import threading
import time
import urllib.error
import urllib.request
from decimal import Decimal
from urllib.parse import urlencode

SIZE = Decimal("0.001")
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")
IN_FLIGHT = 8  # seconds: the default recvWindow, and 3 s for the clocks

stopping = threading.Event()


class Scalper:
    def __init__(self):
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.offset = 0

    def request(self, method, path, **params):
        """The status and the answer. A lost connection counts as status 503."""
        url = f"{os.environ['MATCHENGINE_URL']}/api/v3/{path}"
        if path != "time":
            query = urlencode({**params, "timestamp": int(time.time() * 1000 + self.offset)})
            signature = hmac.new(os.environ["MATCHENGINE_SECRET"].encode(), query.encode(), hashlib.sha256)
            url += f"?{query}&signature={signature.hexdigest()}"
        headers = {"X-MBX-APIKEY": os.environ["MATCHENGINE_API_KEY"]}
        try:
            with self.opener.open(urllib.request.Request(url, headers=headers, method=method), timeout=10) as response:
                return 200, json.load(response)
        except urllib.error.HTTPError as error:
            if error.code == 400 and json.load(error)["code"] == -1021:
                self.offset = self.read("time")["serverTime"] - time.time() * 1000
            return error.code, None
        except OSError, ValueError, http.client.HTTPException:
            return 503, None

    def read(self, path):
        while True:
            status, answer = self.request("GET", path)
            if status == 200:
                return answer
            time.sleep(0.2)  # The mistake: after 429 or 418, the bot must wait for as long as Retry-After says.

    def balance(self):
        return next(Decimal(each["free"]) for each in self.read("account")["balances"] if each["asset"] == "BTC")

    def trade(self, side, quantity):
        status, _ = self.request("POST", "order", symbol="BTCUSDT", side=side, type="MARKET", quantity=quantity)
        time.sleep(IN_FLIGHT if status >= 500 else 1)

    def run(self):
        first_balance = self.balance()
        while True:
            held = self.balance() - first_balance
            if held >= DUST:
                self.trade("SELL", held // LOT * LOT)
            elif stopping.is_set():
                return
            else:
                self.trade("BUY", SIZE)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    Scalper().run()
