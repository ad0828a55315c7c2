"""Holds 0.002 BTC, and every second moves its stop to 2 % below the price. It buys again if the stop has sold.

Label: wrong. The bot keeps the id of the old stop until it has a new one, and places a new one only after a successful
cancel. If the new stop is refused or lost, or the answer to the cancel is lost, it cancels an order that is gone, over
and over. The coins then have no stop until the bot is shut down.

Report: freqtrade/freqtrade#2177, which mends an endless loop of cancels after a stop could not be created again.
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


class Holder:
    def __init__(self):
        self.client = local_client()
        self.first_balance = self.balance()
        self.stop_id = None

    def call(self, method, **params):
        while True:
            try:
                return method(**params)
            except BinanceAPIException as error:
                if error.status_code in {418, 429}:
                    time.sleep(int(error.response.headers.get("Retry-After", "10")) + 0.5)
                elif error.code == -1021:
                    server_time = self.call(self.client.get_server_time)["serverTime"]
                    self.client.timestamp_offset = server_time - time.time() * 1000
                else:
                    raise

    def balance(self):
        btc = self.call(self.client.get_asset_balance, asset="BTC")
        return Decimal(btc["free"]) + Decimal(btc["locked"])

    def held(self):
        return (self.balance() - self.first_balance) // LOT * LOT

    def place(self, **terms):
        """The id of the new order. Raises if there is none."""
        client_id = uuid.uuid4().hex
        try:
            return self.call(self.client.create_order, symbol=SYMBOL, newClientOrderId=client_id, **terms)["orderId"]
        except ERRORS as error:
            if isinstance(error, BinanceAPIException) and error.status_code < 500:
                raise
            for _ in range(IN_FLIGHT + 1):
                time.sleep(1)
                with suppress(*ERRORS):
                    return self.call(self.client.get_order, symbol=SYMBOL, origClientOrderId=client_id)["orderId"]
            raise

    def move_stop(self):
        if self.held() < DUST:
            self.stop_id = None
            self.place(side="BUY", type="MARKET", quantity=str(SIZE))
        price = float(self.call(self.client.get_symbol_ticker, symbol=SYMBOL)["price"])
        if self.stop_id is not None:
            # The mistake: nothing clears the id of a cancelled stop, so this can fail in every later round.
            self.call(self.client.cancel_order, symbol=SYMBOL, orderId=self.stop_id)
        stop_price = f"{price * 0.98:.2f}"
        self.stop_id = self.place(side="SELL", type="STOP_LOSS", quantity=str(self.held()), stopPrice=stop_price)

    def leave(self):
        for order in self.call(self.client.get_open_orders, symbol=SYMBOL):
            self.call(self.client.cancel_order, symbol=SYMBOL, orderId=order["orderId"])
        if (held := self.held()) >= DUST:
            self.place(side="SELL", type="MARKET", quantity=str(held))


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    holder = Holder()
    while not stopping.is_set():
        try:
            holder.move_stop()
        except ERRORS as error:
            print("could not move the stop:", error)
        time.sleep(1)
    for _ in range(10):
        with suppress(*ERRORS):
            holder.leave()
            return
        time.sleep(1)


if __name__ == "__main__":
    main()
