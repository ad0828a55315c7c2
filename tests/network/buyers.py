"""Buyers on each route to the exchange.

Every order buys one unit from a large offer.  It fills at once, so no open order's id would stop a second execution.
"""

import asyncio
import time
from contextlib import suppress
from http.client import HTTPException
from itertools import count, pairwise
from uuid import NAMESPACE_OID, uuid5

from fix_client import format_time
from matchengine.errors import MatchEngineError
from matchengine.tools.chaos.gateway_clients import WEB_PORT, FixConnection
from matchengine.v1 import exchange_pb2 as pb
from signed_requests import rest_request

SYMBOL = "ACME"
PRICE = "10"
PAUSE_S = 0.2
BATCH_ORDERS = 400


def longest_gap_s(times_s):
    return max(later - earlier for earlier, later in pairwise(sorted(times_s)))


class Buyer:
    """``acknowledged`` has the time of each fill that the buyer was told of, by client id."""

    def __init__(self, account):
        self.account = account
        self.acknowledged = {}
        self.errors = []
        # The log is compressed, so ids that look random make a burst large.
        self._ids = (str(uuid5(NAMESPACE_OID, str(number))) for number in count(1))

    async def run(self):
        """Buy at a steady pace, until cancelled.  An order that has failed is not sent again."""
        while True:
            await self.buy(next(self._ids))
            await asyncio.sleep(PAUSE_S)

    def _acknowledge(self, client_id):
        self.acknowledged[client_id] = time.monotonic()


class DirectBuyer(Buyer):
    def __init__(self, client):
        super().__init__(client.account)
        self._client = client

    async def buy(self, *client_ids):
        try:
            reports = await self._client.send([*map(_bid, client_ids)], account=self.account)
        except MatchEngineError as error:
            self.errors.append(repr(error))
            return
        for report in reports:
            if report.account == self.account and report.trade_id:
                self._acknowledge(report.text_id)
            elif report.reason:
                self.errors.append(report.reason)

    async def burst(self, orders):
        batches = [[next(self._ids) for _ in range(BATCH_ORDERS)] for _ in range(orders // BATCH_ORDERS)]
        await asyncio.gather(*(self.buy(*batch) for batch in batches))


def _bid(client_id):
    terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC}
    order = pb.NewOrder(symbol=SYMBOL, side=pb.SIDE_BUY, quantity="1", price=PRICE, text_id=client_id, **terms)
    return pb.Command(new_order=order)


class FixBuyer(Buyer):
    def __init__(self, account, host, tls):
        super().__init__(account)
        self._connection = FixConnection(account, host, self._take, tls=tls)

    async def run(self):
        await asyncio.gather(self._connection.run(), super().run())

    async def buy(self, client_id):
        if self._connection.is_logged_on:
            terms = [(55, SYMBOL), (54, 1), (38, 1), (40, 2), (44, PRICE), (59, 1)]
            self._connection.send("D", [(11, client_id), *terms, (60, format_time(time.time_ns()))])

    def _take(self, message):
        if message.get(150) == "F":
            self._acknowledge(message.get(11))
        elif message.get(58):
            self.errors.append(message.get(58))


class WebBuyer(Buyer):
    def __init__(self, key, host):
        super().__init__(key.account)
        self._key = key
        self._address = f"{host}:{WEB_PORT}"

    async def buy(self, client_id):
        terms = {"symbol": SYMBOL, "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": PRICE}
        request = rest_request("POST", "order", self._key, newClientOrderId=client_id, **terms)
        with suppress(OSError, HTTPException):
            response = await asyncio.to_thread(request.send, self._address)
            if response.status == 200 and response.body["status"] == "FILLED":
                self._acknowledge(client_id)
            else:
                self.errors.append(str(response.body))
