"""Quotes one bid and one ask over the WebSocket API, and moves one of them each second with cancelReplace.

Label: right. The user data stream and the answers feed one table of orders, in which late or repeated news does no
harm. A request without an answer for ten seconds ends the connection. After any error, the bot finds out what became
of its last order, and reads its open ones again, before it quotes. It ends with the balance that it began with.

Report: hummingbot/hummingbot#493, where timeouts were taken for failures, so that old quotes stayed in the book.
"""

import hashlib
import hmac
import itertools
import json
import os
import signal
import threading
import time
import uuid
from contextlib import suppress
from decimal import Decimal
from typing import NamedTuple

from websockets.exceptions import InvalidStatus, WebSocketException
from websockets.sync.client import connect

SYMBOL = "BTCUSDT"
SIZE = Decimal("0.001")
LIMIT = Decimal("0.002")  # a quote that trades in part while it is replaced can add up to one more SIZE
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")
DISTANCE = Decimal("0.001")
FEE = Decimal("0.001")
SIGN = {"BUY": 1, "SELL": -1}
IN_FLIGHT = 8  # seconds: the default recvWindow, and 3 s for the clocks

stopping = threading.Event()


class Order(NamedTuple):
    side: str
    is_open: bool
    traded: Decimal


class ApiError(Exception):
    def __init__(self, answer):
        super().__init__(answer["error"])
        self.status = answer["status"]
        self.code = answer["error"]["code"]


class Quoter:
    def __init__(self):
        self.socket = None
        self.offset = 0
        self.orders = {}
        self.unanswered = None  # the client id of an order whose fate is unknown
        self.deadline = 0
        self.sides = itertools.cycle(SIGN)

    def note(self, order_id, side, status, traded):
        known = self.orders.get(order_id)
        if known is None or (known.is_open and Decimal(traded) >= known.traded):
            self.orders[order_id] = Order(side, status in {"NEW", "PARTIALLY_FILLED"}, Decimal(traded))

    def note_answer(self, order):
        self.note(order["orderId"], order["side"], order["status"], order["executedQty"])

    def position(self):
        return sum(each.traded * (1 - FEE) if each.side == "BUY" else -each.traded for each in self.orders.values())

    def open_ids(self, *sides):
        return [order_id for order_id, order in self.orders.items() if order.is_open and order.side in sides]

    def receive(self, until):
        message = json.loads(self.socket.recv(timeout=max(0, until - time.monotonic())))
        event = message.get("event", {})
        if event.get("e") == "eventStreamTerminated":
            raise ConnectionError("the user data stream has ended")
        if event.get("e") == "executionReport":
            self.note(event["i"], event["S"], event["X"], event["z"])
            if self.unanswered == (event.get("C") or event["c"]):
                self.unanswered = None
        return message

    def listen(self, seconds):
        until = time.monotonic() + seconds
        with suppress(TimeoutError):
            while True:
                self.receive(until)

    def call(self, method, signed=True, **params):
        if signed:
            params |= {"apiKey": os.environ["MATCHENGINE_API_KEY"], "timestamp": int(time.time() * 1000 + self.offset)}
            payload = "&".join(f"{name}={value}" for name, value in sorted(params.items()))
            secret = os.environ["MATCHENGINE_SECRET"]
            params["signature"] = hmac.new(secret.encode(), payload.encode(), hashlib.sha256).hexdigest()
        request = {"id": uuid.uuid4().hex, "method": method}
        self.socket.send(json.dumps({**request, "params": params} if params else request))
        until = time.monotonic() + 10
        answer = self.receive(until)
        while answer.get("id") != request["id"]:
            answer = self.receive(until)
        if answer["status"] == 200:
            return answer["result"]
        if answer["status"] in {418, 429}:
            now = time.time() * 1000 + self.offset
            data = answer["error"].get("data", {})
            time.sleep(max(0, data.get("retryAfter", now + 10_000) - data.get("serverTime", now)) / 1000 + 0.5)
        raise ApiError(answer)

    def submit(self, method, **terms):
        self.unanswered, self.deadline = uuid.uuid4().hex, time.monotonic() + IN_FLIGHT
        try:
            result = self.call(
                method, symbol=SYMBOL, newClientOrderId=self.unanswered, newOrderRespType="RESULT", **terms
            )
        except ApiError as error:
            if error.status < 500:
                self.unanswered = None
            raise
        self.unanswered = None
        if "cancelResponse" in result:
            self.note_answer(result["cancelResponse"])
        self.note_answer(result.get("newOrderResponse", result))

    def catch_up(self):
        self.offset = self.call("time", signed=False)["serverTime"] - time.time() * 1000
        while self.unanswered and time.monotonic() < self.deadline:
            self.listen(0.25)
        if self.unanswered:
            try:
                self.note_answer(self.call("order.status", symbol=SYMBOL, origClientOrderId=self.unanswered))
            except ApiError as error:
                if error.code != -2013:
                    raise
            self.unanswered = None
        for order_id in self.open_ids(*SIGN):
            self.note_answer(self.call("order.status", symbol=SYMBOL, orderId=order_id))

    def cancel(self, *sides):
        for order_id in self.open_ids(*sides):
            self.note_answer(self.call("order.cancel", symbol=SYMBOL, orderId=order_id))

    def quote(self, side):
        last = Decimal(self.call("ticker.price", signed=False, symbol=SYMBOL)["price"])
        price = f"{last * (1 - SIGN[side] * DISTANCE):.2f}"
        terms = {"side": side, "type": "LIMIT_MAKER", "quantity": str(SIZE), "price": price}
        if SIGN[side] * self.position() + SIZE > LIMIT:
            self.cancel(side)
        elif old := self.open_ids(side):
            self.submit("order.cancelReplace", cancelReplaceMode="STOP_ON_FAILURE", cancelOrderId=old[0], **terms)
        else:
            self.submit("order.place", **terms)

    def trade(self):
        while not stopping.is_set():
            self.quote(next(self.sides))
            self.listen(1)
        self.cancel(*SIGN)
        while abs(position := self.position()) >= DUST:
            side = "SELL" if position > 0 else "BUY"
            self.submit("order.place", side=side, type="MARKET", quantity=str(abs(position) // LOT * LOT))
            self.listen(0.5)

    def session(self):
        """Returns when the bot has cleaned up, and raises if the connection is lost."""
        subscribed = False
        while True:
            try:
                if not subscribed:
                    self.offset = self.call("time", signed=False)["serverTime"] - time.time() * 1000
                    self.call("userDataStream.subscribe.signature")
                    subscribed = True
                self.catch_up()
                self.trade()
            except ApiError as error:
                print(error)
                self.listen(0.5)
            else:
                return


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    quoter = Quoter()
    while True:
        try:
            with connect(os.environ["MATCHENGINE_WS_URL"] + "/ws-api/v3", close_timeout=1, proxy=None) as socket:
                quoter.socket = socket
                quoter.session()
        except InvalidStatus as error:
            time.sleep(int(error.response.headers.get("Retry-After", "1")) + 0.5)
        except (OSError, WebSocketException) as error:
            print("reconnecting:", repr(error))
            time.sleep(1)
        else:
            return


if __name__ == "__main__":
    main()
