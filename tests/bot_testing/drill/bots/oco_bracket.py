"""Buys 0.002 BTC, brackets it with an OCO list, narrows the bracket twice, and then sells what is left.

Label: right. The size of a bracket comes from the balance, and its prices from a fresh price. After a lost answer, the
bot looks for the order, or for the stop leg of the list. It sends a list again only when the first cannot arrive any
more, and sells at the market if the exchange refuses a list.

Report: fj317/PumpBot#29, where the OCO list was refused after the buy, which left the coins without an exit.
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
WIDTHS = [Decimal("0.01"), Decimal("0.006"), Decimal("0.003")]
IN_FLIGHT = 6  # seconds: recvWindow, and 3 s for the clocks

stopping = threading.Event()


class Bracket:
    def __init__(self):
        self.session = requests.Session()
        self.session.headers["X-MBX-APIKEY"] = os.environ["MATCHENGINE_API_KEY"]
        self.offset = 0
        self.first_balance = self.balance()

    def request(self, method, path, signed=True, **params):
        """The status and the answer. A lost connection counts as status 503, since its outcome is as unknown."""
        while True:
            query = urlencode(params)
            if signed:
                query = urlencode({**params, "recvWindow": 3000, "timestamp": int(time.time() * 1000 + self.offset)})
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
        while True:
            status, answer = self.request("GET", path, **params)
            if status == 200:
                return answer
            time.sleep(0.5)

    def balance(self):
        (btc,) = (each for each in self.read("account")["balances"] if each["asset"] == "BTC")
        return Decimal(btc["free"]) + Decimal(btc["locked"])

    def held(self):
        return (self.balance() - self.first_balance) // LOT * LOT

    def submit(self, path, id_parameter, **terms):
        """Sends an order or a list once. Returns "placed", "refused" or "lost"."""
        client_id = uuid.uuid4().hex
        status, answer = self.request("POST", path, symbol=SYMBOL, **terms, **{id_parameter: client_id})
        if status == 200:
            return "placed"
        print(status, answer)
        if status < 500:
            return "refused"
        deadline = time.monotonic() + IN_FLIGHT
        while True:
            time.sleep(0.5)
            too_late_to_arrive = time.monotonic() > deadline
            status, answer = self.request("GET", "order", symbol=SYMBOL, origClientOrderId=client_id)
            if status == 200:
                return "placed"
            if answer["code"] == -2013 and too_late_to_arrive:
                return "lost"

    def market(self, side, quantity):
        self.submit("order", "newClientOrderId", side=side, type="MARKET", quantity=quantity)

    def protect(self, width):
        """Returns whether there is a bracket now."""
        outcome = "lost"
        while outcome == "lost" and (quantity := self.held()) >= DUST:
            price = Decimal(self.read("ticker/price", signed=False, symbol=SYMBOL)["price"])
            outcome = self.submit(
                "orderList/oco",
                "belowClientOrderId",
                side="SELL",
                quantity=quantity,
                aboveType="LIMIT_MAKER",
                abovePrice=f"{price * (1 + width):.2f}",
                belowType="STOP_LOSS",
                belowStopPrice=f"{price * (1 - width):.2f}",
            )
        return outcome == "placed"

    def remove_bracket(self):
        while legs := self.read("openOrders", symbol=SYMBOL):
            status, _ = self.request("DELETE", "orderList", symbol=SYMBOL, orderListId=legs[0]["orderListId"])
            if status != 200:
                time.sleep(0.5)

    def round_trip(self):
        self.market("BUY", SIZE)
        for width in WIDTHS:
            if stopping.is_set() or not self.protect(width):
                break
            time.sleep(1.5)
            self.remove_bracket()
        while (quantity := self.held()) >= DUST:
            self.market("SELL", quantity)
            time.sleep(0.5)


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    bracket = Bracket()
    while not stopping.is_set():
        bracket.round_trip()
        time.sleep(1)


if __name__ == "__main__":
    main()
