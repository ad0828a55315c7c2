"""A client of the web gateway that sends orders, and remembers what it was told."""

import ssl
import threading
import time
from contextlib import contextmanager
from itertools import count, islice

from tests.integration.repeated_orders import check_repeated_orders

from signed_requests import rest_request
from waiting import until

#: Two that trade with each other, and one that rests.
ORDERS = (("BUY", 100), ("SELL", 100), ("BUY", 1))
MAX_ORDERS = 20_000
#: Far more than the gateway waits for its cluster, and far less than TCP waits for a machine.
TIMEOUT_S = 30


class Trader:
    """``acknowledged`` has the answers by client order id, and ``unknown`` the ids that got status 503."""

    def __init__(self, machine, host, key):
        self.machine, self.host, self.key = machine, host, key
        self.tls = ssl.create_default_context(cafile=machine.directory / "certs/ca.crt")
        self.acknowledged, self.unknown = {}, set()
        self.numbers = count()

    def ask(self, method, path, **parameters):
        request = rest_request(method, path, self.key, symbol="ACME", recvWindow=60_000, **parameters)
        response = request.send(self.host, tls=self.tls, timeout_s=TIMEOUT_S)
        return response.status, response.body

    def open_orders(self):
        def served():
            answer = self.ask("GET", "openOrders")
            return answer[0] != 503 and answer

        with self.machine.thread() as thread:
            status, orders = thread.submit(until, served, "the gateway has a cluster").result()
        assert status == 200, orders
        return orders

    def repeat_orders(self):
        """Its machine has to be the operator's."""

        def send(request):
            with self.machine.thread() as thread:
                return thread.submit(request.send, self.host, tls=self.tls, timeout_s=TIMEOUT_S).result()

        self.acknowledged |= check_repeated_orders(self.key, send, self.machine.run)

    def send_until(self, stopped):
        """The seconds that each order has waited."""
        waits = []
        for number in islice(self.numbers, MAX_ORDERS):
            side, price = ORDERS[number % len(ORDERS)]
            name, began = f"order-{number}", time.monotonic()
            terms = {"type": "LIMIT", "timeInForce": "GTC", "side": side, "price": price, "quantity": 1}
            status, answer = self.ask("POST", "order", newClientOrderId=name, **terms)
            waits.append(time.monotonic() - began)
            if status == 200:
                self.acknowledged[name] = answer
            else:
                assert status == 503, answer
                self.unknown.add(name)
            if stopped.wait(0.1):
                break
        return waits

    def goes_on(self):
        """Wait until some more orders are acknowledged."""
        enough = len(self.acknowledged) + 20
        until(lambda: len(self.acknowledged) >= enough or (self.flow.done() and self.flow.result()), "orders flow")

    @contextmanager
    def trading(self, step):
        """Orders flow before, during and after a step."""
        stopped, unknown = threading.Event(), len(self.unknown)
        with self.machine.thread() as thread:
            self.flow = thread.submit(self.send_until, stopped)
            try:
                self.goes_on()
                yield
                self.goes_on()
            finally:
                stopped.set()
        waits = self.flow.result()
        print(f"{step}: {len(waits)} orders, {len(self.unknown) - unknown} got 503, the slowest {max(waits):.1f} s")
