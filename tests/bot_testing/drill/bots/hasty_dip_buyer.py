"""Keeps one bid 0.5 % below the price, renews it every second, and sells at the market whatever the bid has bought.

Label: wrong. After an order without an answer, the bot asks for it, but believes the first "Order does not exist". If
the query was only too early, the bot forgets a live bid and places another. From then on, twice the intended money is
at risk, half of it at a price that nobody updates, until the bot cancels all orders at its end.

Report: hummingbot/hummingbot#601, where an early -2013 ended the tracking of a new order, and caused duplicates.
"""

import hashlib
import hmac
import os
import signal
import threading
import time
import uuid
from decimal import Decimal
from urllib.parse import urlencode

import requests

SYMBOL = "BTCUSDT"
SIZE = Decimal("0.002")
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")

stopping = threading.Event()


class DipBuyer:
    def __init__(self):
        self.session = requests.Session()
        self.session.headers["X-MBX-APIKEY"] = os.environ["MATCHENGINE_API_KEY"]
        self.offset = 0
        self.first_balance = self.balance()

    def request(self, method, path, signed=True, **params):
        """The status and the answer. A lost connection counts as status 503."""
        while True:
            query = urlencode(params)
            if signed:
                query = urlencode({**params, "timestamp": int(time.time() * 1000 + self.offset)})
                signature = hmac.new(os.environ["MATCHENGINE_SECRET"].encode(), query.encode(), hashlib.sha256)
                query += "&signature=" + signature.hexdigest()
            url = f"{os.environ['MATCHENGINE_URL']}/api/v3/{path}"
            try:
                response = self.session.request(method, url, params=query, timeout=10)
                answer = response.json()
            except requests.RequestException as error:
                return 503, {"code": None, "msg": str(error)}
            if response.status_code in {418, 429}:
                time.sleep(int(response.headers.get("Retry-After", "10")) + 0.5)
            elif response.status_code == 400 and answer["code"] == -1021:
                self.offset = self.read("time", signed=False)["serverTime"] - time.time() * 1000
            else:
                return response.status_code, answer

    def read(self, path, **params):
        """The answer, or None if the exchange refuses the query."""
        while True:
            status, answer = self.request("GET", path, **params)
            if status < 500:
                return answer if status == 200 else None
            time.sleep(1)

    def balance(self):
        (btc,) = (each for each in self.read("account")["balances"] if each["asset"] == "BTC")
        return Decimal(btc["free"]) + Decimal(btc["locked"])

    def place(self, **terms):
        client_id = uuid.uuid4().hex
        status, order = self.request("POST", "order", symbol=SYMBOL, newClientOrderId=client_id, **terms)
        if status < 500:
            return order if status == 200 else None
        time.sleep(0.3)
        # The mistake: so soon after the order, -2013 does not mean that it has failed.
        return self.read("order", symbol=SYMBOL, origClientOrderId=client_id)

    def cancel(self, order):
        while self.request("DELETE", "order", symbol=SYMBOL, orderId=order["orderId"])[0] != 200:
            time.sleep(0.5)
            state = self.read("order", symbol=SYMBOL, orderId=order["orderId"])
            if state and state["status"] not in {"NEW", "PARTIALLY_FILLED"}:
                return

    def sell_holding(self):
        while (held := self.balance() - self.first_balance) >= DUST:
            self.place(side="SELL", type="MARKET", quantity=held // LOT * LOT)
            time.sleep(1)

    def run(self):
        while not stopping.is_set():
            price = float(self.read("ticker/price", signed=False, symbol=SYMBOL)["price"])
            bid = self.place(side="BUY", type="LIMIT", timeInForce="GTC", quantity=SIZE, price=f"{price * 0.995:.2f}")
            time.sleep(1)
            if bid:
                self.cancel(bid)
            self.sell_holding()
        for order in self.read("openOrders", symbol=SYMBOL):
            self.cancel(order)
        self.sell_holding()


if __name__ == "__main__":
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    DipBuyer().run()
