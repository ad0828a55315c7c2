"""A bot with the usual mistakes, each of which `matchengine drill -- python examples/careless_bot.py` names.

Every second it buys a little at market, and bids for more below.  careful_bot.py shows how to avoid them.
"""

import os
import time

import ccxt

from matchengine.testing import redirect_ccxt

SYMBOL, QUANTITY = "BTC/USDT", 0.0005

exchange = ccxt.binance({"apiKey": os.environ["MATCHENGINE_API_KEY"], "secret": os.environ["MATCHENGINE_SECRET"]})
redirect_ccxt(exchange, os.environ["MATCHENGINE_URL"])


def retry(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except ccxt.BaseError:
            # Mistake 1: an order may have been executed, although its answer has not come.
            # Mistake 2: status 429 says how long to wait.
            # Mistake 3: after the error -1021, no attempt succeeds until the clock is corrected.
            time.sleep(0.2)


try:
    while True:
        price = retry(exchange.fetch_ticker, SYMBOL)["last"]
        retry(exchange.create_order, SYMBOL, "market", "buy", QUANTITY)
        retry(exchange.create_order, SYMBOL, "limit", "buy", QUANTITY, price * 0.8)
        time.sleep(1)
except KeyboardInterrupt:
    pass  # Mistakes 4 and 5: its bids stay open, and it keeps what it has bought.
