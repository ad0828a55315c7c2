"""Buys three slices of 0.001 BTC, one a second, sells them together, and begins again.

Label: right. Every order has its own client id. After a lost answer, the bot asks for that id until it finds the order,
or until the order can no longer arrive.

Report: shobhit727/trade#43, where a blind retry sends a market order twice. This bot does not retry blindly.
"""

import hashlib
import hmac
import http.client
import json
import os
import signal
import threading
import time
import uuid
from contextlib import closing
from decimal import Decimal
from urllib.parse import urlencode, urlsplit

SLICE = Decimal("0.001")
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")  # less than this is too little to sell
IN_FLIGHT = 8  # seconds: the default recvWindow, and 3 s for the clocks

stopping = threading.Event()


class RefusedError(Exception):
    """The exchange did not execute the request."""

    def __init__(self, answer):
        super().__init__(answer)
        self.code = answer["code"]


class NoAnswerError(Exception):
    """The exchange may or may not have executed the request."""


class Binance:
    def __init__(self):
        self.address = urlsplit(os.environ["MATCHENGINE_URL"]).netloc
        self.offset = 0

    def sign(self, params):
        query = urlencode({**params, "timestamp": int(time.time() * 1000 + self.offset)})
        signature = hmac.new(os.environ["MATCHENGINE_SECRET"].encode(), query.encode(), hashlib.sha256)
        return f"{query}&signature={signature.hexdigest()}"

    def request(self, method, path, **params):
        """Repeats a request only if it was refused for the rate limit or the clock."""
        while True:
            target = "/api/v3/time" if path == "time" else f"/api/v3/{path}?{self.sign(params)}"
            try:
                with closing(http.client.HTTPConnection(self.address, timeout=10)) as connection:
                    connection.request(method, target, headers={"X-MBX-APIKEY": os.environ["MATCHENGINE_API_KEY"]})
                    response = connection.getresponse()
                    answer = json.load(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise NoAnswerError(error) from error
            if response.status == 200:
                return answer
            if response.status >= 500:
                raise NoAnswerError(answer)
            if response.status in {418, 429}:
                time.sleep(int(response.getheader("Retry-After", "10")) + 0.5)
            elif answer["code"] == -1021:
                self.offset = self.read("time")["serverTime"] - time.time() * 1000
            else:
                raise RefusedError(answer)

    def read(self, path, **params):
        while True:
            try:
                return self.request("GET", path, **params)
            except NoAnswerError:
                time.sleep(1)

    def look_up(self, client_id):
        """The quantity that an order has traded when it is finished, which is 0 if it never arrived."""
        deadline = time.monotonic() + IN_FLIGHT
        while True:
            too_late_to_arrive = time.monotonic() > deadline
            try:
                order = self.read("order", symbol="BTCUSDT", origClientOrderId=client_id)
            except RefusedError as error:
                if error.code == -2013 and too_late_to_arrive:
                    return Decimal(0)
            else:
                if order["status"] not in {"NEW", "PARTIALLY_FILLED"}:
                    return Decimal(order["executedQty"])
            time.sleep(1)

    def trade(self, side, quantity):
        """Sends one market order, and returns the quantity that it has traded."""
        client_id = uuid.uuid4().hex
        terms = {"symbol": "BTCUSDT", "side": side, "type": "MARKET", "quantity": quantity}
        try:
            return Decimal(self.request("POST", "order", newClientOrderId=client_id, **terms)["executedQty"])
        except RefusedError as error:
            print("refused:", error)
            return Decimal(0)
        except NoAnswerError as error:
            print("no answer:", error)
            return self.look_up(client_id)


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    binance = Binance()
    fee = Decimal(binance.read("account")["commissionRates"]["taker"])
    held = Decimal(0)
    while not stopping.is_set():
        while held < SLICE * 2 + DUST and not stopping.is_set():
            held += binance.trade("BUY", SLICE) * (1 - fee)
            time.sleep(1)
        while held >= DUST:
            held -= binance.trade("SELL", held // LOT * LOT)
            time.sleep(1)


if __name__ == "__main__":
    main()
