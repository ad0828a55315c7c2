"""A bot that passes `matchengine drill -- python examples/careful_bot.py`.

Every second it buys a little at market, and renews a bid for more below.  After Ctrl-C it leaves nothing behind.
It requires the packages matchengine, ccxt and websockets.
"""

import contextlib
import json
import os
import signal
import threading
import time
import uuid

import ccxt
from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

from matchengine.testing import redirect_ccxt

SYMBOL, BASE, QUANTITY = "BTC/USDT", "BTC", 0.0005

exchange = ccxt.binance({"apiKey": os.environ["MATCHENGINE_API_KEY"], "secret": os.environ["MATCHENGINE_SECRET"]})
redirect_ccxt(exchange, os.environ["MATCHENGINE_URL"])
exchange.options["recvWindow"] = 5000


def wait_after(error):
    """As long as status 429 demands, and a second after other failures."""
    if isinstance(error, ccxt.InvalidNonce):  # -1021: our clock differs from the exchange's
        retry(exchange.load_time_difference)
    is_limit = isinstance(error, ccxt.DDoSProtection)
    time.sleep(int(exchange.last_response_headers.get("Retry-After", 1)) if is_limit else 1)


def retry(call, *arguments):
    """Only for requests that do no harm if they are executed twice."""
    while True:
        try:
            return call(*arguments)
        except ccxt.OperationFailed as error:
            wait_after(error)


def place(kind, side, quantity, price=None):
    """Have an order executed at most once, and return when its outcome is certain."""
    client_id = uuid.uuid4().hex
    try:
        exchange.create_order(SYMBOL, kind, side, quantity, price, {"newClientOrderId": client_id})
    except (ccxt.DDoSProtection, ccxt.InvalidNonce, ccxt.MarketClosed) as error:  # it was not executed
        wait_after(error)
    except ccxt.OperationFailed:  # it may have been executed, so ask
        if not exists(client_id):  # it may be under way, until its signature is too old
            time.sleep(exchange.options["recvWindow"] / 1000 + 3)  # the clocks may differ by 3 s
            if not exists(client_id):
                place(kind, side, quantity, price)


def exists(client_id):
    try:
        retry(exchange.fetch_order, None, SYMBOL, {"origClientOrderId": client_id})
    except ccxt.OrderNotFound:
        return False
    return True


def cancel_bids():
    with contextlib.suppress(ccxt.OrderNotFound):  # there is none, or an attempt whose answer was lost has succeeded
        retry(exchange.cancel_all_orders, SYMBOL)


def owned():
    return retry(exchange.fetch_balance)["total"].get(BASE, 0)


def follow_the_price():
    """Connect again when the stream ends, and also when it has been silent for 5 s."""
    address = os.environ["MATCHENGINE_WS_URL"] + "/ws/btcusdt@miniTicker"
    while True:
        with contextlib.suppress(OSError, WebSocketException), connect(address) as stream:
            while True:
                ticker["last"] = float(json.loads(stream.recv(timeout=5))["c"])
        time.sleep(1)


# A flag, because KeyboardInterrupt could come between an order and its answer.
stop = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stop.set())

at_start = owned()
ticker = retry(exchange.fetch_ticker, SYMBOL)
threading.Thread(target=follow_the_price, daemon=True).start()
while not stop.is_set():
    place("market", "buy", QUANTITY)
    cancel_bids()
    place("limit", "buy", QUANTITY, ticker["last"] * 0.8)
    time.sleep(1)

# The exchange knows what is open and what is owned, also of orders whose answers were lost.
cancel_bids()
with contextlib.suppress(ccxt.InvalidOrder, ccxt.BadRequest):  # the rest is too small for an order
    while (position := owned() - at_start) > 0:
        place("market", "sell", position)
