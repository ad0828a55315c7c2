"""Runs at each boot of the guest of test_power_cuts.py: reports what the venue has, and then trades until the cut.

It also settles the orders that had no response at the last cut.  Those come on the kernel's command line: to sync a
file of them would also flush writes that the node has forgotten to sync.

A report is a line of JSON on the standard output.  Imports are slow under emulation, so it uses no client library.
"""

import json
import re
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import cycle, islice
from pathlib import Path
from typing import NamedTuple

from signed_requests import Key, now_ms, rest_request
from waiting import until

UNITS = ("matchengine@nodeA", "matchengine-gateway@web", "nftables")
#: Two that trade with each other, and one that rests.
ORDERS = (("BUY", "100"), ("SELL", "100"), ("BUY", "1"))
MAX_ROWS = 1000
#: The orders of three boots fit into one response.
MAX_ORDERS = MAX_ROWS // 3
ORDERS_IN_FLIGHT = 4
WINDOW_MS = 60_000
#: So long after the end of its window, an order that does not exist is never executed.
MARGIN_MS = 3000
OUTSIDE_WINDOW = -1021
NO_SUCH_ORDER = -2013
#: The kernel takes an option with a dot for that of a module, and ignores it.
UNANSWERED = "trader.order="
REPORTING = threading.Lock()


class Order(NamedTuple):
    """All that is needed to send the same bytes again."""

    name: str
    side: str
    price: str
    timestamp: str


class UnavailableError(Exception):
    """Status 503: the request may or may not have been executed."""


def ask(key, method, path, *, absent=None, **parameters):
    """The body of the response, or None for the error code ``absent``."""
    request = rest_request(method, path, key, symbol="ACME", recvWindow=WINDOW_MS, **parameters)
    response = request.send("127.0.0.1:8080")
    if response.status == 503:
        raise UnavailableError(response.body)
    if response.status == 400 and response.body["code"] == absent:
        return None
    assert response.status == 200, response.body
    return response.body


def state_of(unit):
    lines = subprocess.check_output(["systemctl", "show", "--property=ActiveState,NRestarts", unit], text=True)
    return dict(line.split("=") for line in lines.splitlines())


def read_venue(key):
    return {
        "open_orders": ask(key, "GET", "openOrders"),
        "orders": ask(key, "GET", "allOrders", limit=MAX_ROWS),
        "fills": ask(key, "GET", "myTrades", limit=MAX_ROWS),
        "units": {unit: state_of(unit) for unit in UNITS},
    }


def place_order(key, name, side, price):
    order = Order(name, side, price, str(now_ms()))
    report({"sent": order})
    return settle(key, order)


def settle(key, order):
    return until(lambda: send_order(key, order), f"{order} is executed", pause_s=1, despite=UnavailableError)


def send_order(key, order):
    """As the manual says: send the same bytes within the window, then query, and order again if there is no order."""
    terms = {"type": "LIMIT", "timeInForce": "GTC", "side": order.side, "price": order.price, "quantity": 1}
    terms |= {"newClientOrderId": order.name, "timestamp": order.timestamp}
    if response := ask(key, "POST", "order", absent=OUTSIDE_WINDOW, **terms):
        return response
    until(lambda: now_ms() > int(order.timestamp) + WINDOW_MS + MARGIN_MS, "the window has ended")
    found = ask(key, "GET", "order", absent=NO_SUCH_ORDER, origClientOrderId=order.name)
    return found or place_order(key, order.name, order.side, order.price)


def unanswered_orders():
    options = Path("/proc/cmdline").read_text().split()
    return [Order(*each.removeprefix(UNANSWERED).split(",")) for each in options if each.startswith(UNANSWERED)]


def report(value):
    with REPORTING:
        print(json.dumps(value), flush=True)


def main():
    key = Key(**dict(re.findall(r"(key|secret) +(\w+)", Path("key.txt").read_text())))
    report(until(lambda: read_venue(key), "the gateway serves", pause_s=1, despite=(ConnectionError, UnavailableError)))
    with ThreadPoolExecutor(ORDERS_IN_FLIGHT) as resending, ThreadPoolExecutor(ORDERS_IN_FLIGHT) as trading:
        orders = [resending.submit(settle, key, order) for order in unanswered_orders()]
        for side, price in islice(cycle(ORDERS), MAX_ORDERS):
            orders.append(trading.submit(place_order, key, uuid.uuid4().hex[:12], side, price))
        for order in as_completed(orders):
            report(order.result())


if __name__ == "__main__":
    main()
