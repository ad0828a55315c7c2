"""Buys 0.002 BTC, protects it with a stop that it tightens every second, and sells it after eight steps.

Label: right. The bot reads how each stop has ended before it places the next one. If it cannot place a stop, for
whatever reason, it sells at the market instead of holding the coins without protection.

Report: freqtrade/freqtrade#1557, where a position stayed open after its stop was refused. Leaving the position is the
remedy that the thread proposes.
"""

import os
import signal
import threading
import time
import uuid
from contextlib import suppress
from decimal import Decimal

import requests
from binance import Client
from binance.exceptions import BinanceAPIException, BinanceRequestException

SYMBOL = "BTCUSDT"
SIZE = Decimal("0.002")
LOT = Decimal("0.00001")
DUST = Decimal("0.0001")
DISTANCES = [Decimal(thousandths) / 1000 for thousandths in range(10, 2, -1)]
OPEN = {"NEW", "PARTIALLY_FILLED"}
IN_FLIGHT = 8  # seconds: recvWindow, and 3 s for the clocks
ERRORS = (BinanceAPIException, BinanceRequestException, requests.RequestException)

stopping = threading.Event()


def local_client():
    for name in dir(Client):
        if name.endswith("_URL"):
            variable = "MATCHENGINE_WS_URL" if name.startswith("WS_") else "MATCHENGINE_URL"
            setattr(Client, name, os.environ[variable] + "/api")
    Client.REQUEST_RECVWINDOW = 5000
    return Client(os.environ["MATCHENGINE_API_KEY"], os.environ["MATCHENGINE_SECRET"])


def is_refusal(error):
    return isinstance(error, BinanceAPIException) and error.status_code < 500


class Trader:
    def __init__(self):
        self.client = local_client()
        self.fee = Decimal(self.read(self.client.get_account)["commissionRates"]["taker"])
        self.held = Decimal(0)

    def call(self, method, **params):
        """Repeats a request only if it was refused for the rate limit or the clock."""
        while True:
            try:
                return method(**params)
            except BinanceAPIException as error:
                if error.status_code in {418, 429}:
                    time.sleep(int(error.response.headers.get("Retry-After", "10")) + 0.5)
                elif error.code == -1021:
                    server_time = self.read(self.client.get_server_time)["serverTime"]
                    self.client.timestamp_offset = server_time - time.time() * 1000
                else:
                    raise

    def read(self, method, **params):
        while True:
            with suppress(*ERRORS):
                return self.call(method, **params)
            time.sleep(1)

    def place(self, **terms):
        """The id of the new order, or None if it is certain that there is none."""
        client_id = uuid.uuid4().hex
        try:
            return self.call(self.client.create_order, symbol=SYMBOL, newClientOrderId=client_id, **terms)["orderId"]
        except ERRORS as error:
            print(error)
            if is_refusal(error):
                return None
        deadline = time.monotonic() + IN_FLIGHT
        while True:
            time.sleep(0.5)
            too_late_to_arrive = time.monotonic() > deadline
            try:
                return self.call(self.client.get_order, symbol=SYMBOL, origClientOrderId=client_id)["orderId"]
            except ERRORS as error:
                if too_late_to_arrive and is_refusal(error) and error.code == -2013:
                    return None

    def finish(self, order_id):
        """Cancels the order if it is open, and books what it has traded."""
        order = self.read(self.client.get_order, symbol=SYMBOL, orderId=order_id)
        while order["status"] in OPEN:
            try:
                order = self.call(self.client.cancel_order, symbol=SYMBOL, orderId=order_id)
            except ERRORS:
                time.sleep(0.5)
                order = self.read(self.client.get_order, symbol=SYMBOL, orderId=order_id)
        traded = Decimal(order["executedQty"])
        self.held += traded * (1 - self.fee) if order["side"] == "BUY" else -traded

    def market(self, side, quantity):
        order_id = self.place(side=side, type="MARKET", quantity=str(quantity))
        if order_id is None:
            time.sleep(0.5)
        else:
            self.finish(order_id)

    def round_trip(self):
        self.market("BUY", SIZE)
        peak = Decimal(0)
        for distance in DISTANCES:
            if self.held < DUST or stopping.is_set():
                break
            peak = max(peak, Decimal(self.read(self.client.get_symbol_ticker, symbol=SYMBOL)["price"]))
            quantity, stop_price = str(self.held // LOT * LOT), f"{peak * (1 - distance):.2f}"
            stop = self.place(side="SELL", type="STOP_LOSS", quantity=quantity, stopPrice=stop_price)
            if stop is None:
                break
            time.sleep(1)
            self.finish(stop)
        while self.held >= DUST:
            self.market("SELL", self.held // LOT * LOT)


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    trader = Trader()
    while not stopping.is_set():
        trader.round_trip()
        time.sleep(1)


if __name__ == "__main__":
    main()
