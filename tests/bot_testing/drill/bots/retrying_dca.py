"""Buys three slices of 0.001 BTC, one a second, sells them together, and begins again.

Label: wrong. After a network error or a timeout, the bot sends the market order again. It keeps the client id, but
Binance refuses a repeated id only while the first order is open. So the order trades twice, and the bot books it once.

Report: shobhit727/trade#43, where a retry loop with a backoff around ccxt's create_order sends market orders twice.
"""

import os
import signal
import threading
import time
import uuid

import ccxt

from matchengine.testing import redirect_ccxt

SYMBOL = "BTC/USDT"
SLICE = 0.001
DUST = 0.0001
FEE = 0.001

stopping = threading.Event()


def trade(exchange, side, amount):
    """The amount that a market order has traded."""
    client_id = uuid.uuid4().hex
    clock_is_wrong = False
    for attempt in range(4):
        try:
            if clock_is_wrong:
                exchange.load_time_difference()
            return exchange.create_order(SYMBOL, "market", side, amount, params={"clientOrderId": client_id})["filled"]
        except ccxt.DDoSProtection:
            time.sleep(int(exchange.last_response_headers.get("Retry-After", "10")))
        except ccxt.BaseError as error:
            print(error)
            clock_is_wrong = "-1021" in str(error)
            if not clock_is_wrong and not isinstance(error, ccxt.OperationFailed):
                break
        time.sleep(0.5 * 2**attempt)  # The mistake: the order may have traded, and the bot does not ask.
    return 0


def main():
    signal.signal(signal.SIGINT, lambda *_: stopping.set())
    exchange = ccxt.binance(
        {
            "apiKey": os.environ["MATCHENGINE_API_KEY"],
            "secret": os.environ["MATCHENGINE_SECRET"],
            "options": {"fetchMarkets": {"types": ["spot"]}, "fetchCurrencies": False, "fetchMargins": False},
        }
    )
    redirect_ccxt(exchange, os.environ["MATCHENGINE_URL"])
    exchange.load_markets()
    held = 0
    while not stopping.is_set():
        while held < 2 * SLICE + DUST and not stopping.is_set():
            held += trade(exchange, "buy", SLICE) * (1 - FEE)
            time.sleep(1)
        while held >= DUST:
            held -= trade(exchange, "sell", held)
            time.sleep(1)


if __name__ == "__main__":
    main()
