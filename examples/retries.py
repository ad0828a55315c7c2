"""Requests through ccxt that survive lost responses, rate limits and a wrong clock.  Copy this file with your bot."""

import re
import time
import uuid

import ccxt


def retry(method, *arguments):
    """Call a client's method until the exchange responds.  Only for requests that may be executed twice."""
    while True:
        try:
            return method(*arguments)
        except ccxt.OperationFailed as error:
            wait_after(method.__self__, error)


def wait_after(exchange, error):
    """Wait as long as status 429 demands, and a second after other failures."""
    is_limit = isinstance(error, ccxt.DDoSProtection)
    time.sleep(int(exchange.last_response_headers.get("Retry-After", 1)) if is_limit else 1)
    if isinstance(error, ccxt.InvalidNonce):  # -1021: our clock differs from the exchange's
        retry(exchange.load_time_difference)


def find(exchange, order_id, symbol, params=None, sent_ms=0):
    """Return the order, or None once it is certain that there is none.  It was not sent before ``sent_ms``."""
    # An order can arrive until its window ends, and the clocks may differ by 3 s.
    deadline = time.monotonic() + exchange.options["recvWindow"] / 1000 + 3
    while True:
        is_final = time.monotonic() > deadline
        try:
            return retry(exchange.fetch_order, order_id, symbol, params or {})
        except ccxt.OrderNotFound:
            pass
        except ccxt.BadRequest as error:
            # -1127: a venue that has dropped old orders says only since when it has had no such order.
            absent_since = re.search(r'"completeSince":(\d+)', str(error))
            if not absent_since or int(absent_since[1]) > sent_ms - 3000:
                raise
        if is_final:
            return None
        time.sleep(1)


def place(exchange, symbol, kind, side, quantity, price=None, **params):
    """Have an order executed once, and return it.  Raises ccxt.ExchangeError if the exchange refuses it."""
    while True:
        named = {"clientOrderId": uuid.uuid4().hex}
        sent_ms = exchange.nonce()
        try:
            return exchange.create_order(symbol, kind, side, quantity, price, params | named)
        except (ccxt.DDoSProtection, ccxt.InvalidNonce) as error:  # it was not executed
            wait_after(exchange, error)
        except ccxt.OperationFailed:  # it may have been executed
            if order := find(exchange, None, symbol, named, sent_ms):
                return order


def cancel(exchange, order):
    """Return the order after it has ended, with all that it has filled."""
    try:
        return retry(exchange.cancel_order, order["id"], order["symbol"])
    except ccxt.OrderNotFound:  # it was filled, or cancelled by an attempt whose response was lost
        return find(exchange, order["id"], order["symbol"])
