"""Keeps a grid of two bids and two asks around the price, and renews each of them after four seconds.

Label: right. The bot remembers no order. In each round, it reads its open orders and its balance, and adds the levels
that are missing. After an order without an answer, it waits until that order can no longer arrive. It is never more
than 0.003 BTC from its first balance, and returns to that balance at the end.

Report: hummingbot/hummingbot#3374, where orders that were lost from sight in network errors stayed in the book.
"""

import os
import signal
import threading
import time
import uuid

import ccxt

from matchengine.testing import redirect_ccxt

SYMBOL = "BTC/USDT"
LEVELS = {"bid1": -0.001, "ask1": 0.001, "bid2": -0.002, "ask2": 0.002}
SIZE = 0.001
LIMIT = 0.003
DUST = 0.0001
LIFETIME = 4000  # milliseconds
IN_FLIGHT = 8  # seconds: recvWindow, and 3 s for the clocks
REFUSALS = (
    ccxt.BadRequest,
    ccxt.DDoSProtection,
    ccxt.InsufficientFunds,
    ccxt.InvalidNonce,
    ccxt.InvalidOrder,
    ccxt.OperationRejected,
)

stopping = threading.Event()


class Grid:
    def __init__(self):
        options = {"fetchMarkets": {"types": ["spot"]}, "fetchCurrencies": False, "fetchMargins": False}
        self.exchange = ccxt.binance(
            {
                "apiKey": os.environ["MATCHENGINE_API_KEY"],
                "secret": os.environ["MATCHENGINE_SECRET"],
                "options": {**options, "recvWindow": 5000},
            }
        )
        redirect_ccxt(self.exchange, os.environ["MATCHENGINE_URL"])
        self.first_balance = self.exchange.fetch_balance()["BTC"]["total"]
        self.clock_is_wrong = False

    def position(self):
        return self.exchange.fetch_balance()["BTC"]["total"] - self.first_balance

    def order(self, *terms, **params):
        try:
            self.exchange.create_order(SYMBOL, *terms, params=params)
        except REFUSALS:
            raise
        except ccxt.BaseError:
            time.sleep(IN_FLIGHT)  # after this, the open orders and the balance tell the truth
            raise

    def renew(self):
        kept = {}
        for order in self.exchange.fetch_open_orders(SYMBOL):
            if self.exchange.nonce() - order["timestamp"] > LIFETIME:
                self.exchange.cancel_order(order["id"], SYMBOL)
            else:
                kept[order["clientOrderId"][:4]] = order
        position = self.position()
        room = {"buy": LIMIT - position, "sell": LIMIT + position}
        for order in kept.values():
            room[order["side"]] -= order["remaining"]
        price = self.exchange.fetch_ticker(SYMBOL)["last"]
        for level, distance in LEVELS.items():
            side = "buy" if distance < 0 else "sell"
            if level not in kept and room[side] >= SIZE:
                client_id = f"{level}-{uuid.uuid4().hex[:24]}"
                self.order("limit", side, SIZE, price * (1 + distance), clientOrderId=client_id, postOnly=True)
                room[side] -= SIZE

    def wind_down(self):
        """Returns whether nothing is left."""
        for order in self.exchange.fetch_open_orders(SYMBOL):
            self.exchange.cancel_order(order["id"], SYMBOL)
        position = self.position()
        if abs(position) < DUST:
            return True
        self.order("market", "sell" if position > 0 else "buy", abs(position))
        return False

    def attempt(self, step):
        """Any error ends the round, and the next one begins with what the exchange says."""
        try:
            if self.clock_is_wrong:
                self.exchange.load_time_difference()
                self.clock_is_wrong = False
            return step()
        except ccxt.DDoSProtection:
            time.sleep(int(self.exchange.last_response_headers.get("Retry-After", "10")))
        except ccxt.BaseError as error:
            print(error)
            self.clock_is_wrong |= "-1021" in str(error)
        return False


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    grid = Grid()
    while not stopping.is_set():
        grid.attempt(grid.renew)
        time.sleep(1)
    while not grid.attempt(grid.wind_down):
        time.sleep(1)


if __name__ == "__main__":
    main()
