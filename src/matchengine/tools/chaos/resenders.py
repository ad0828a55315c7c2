"""Clients of one web gateway that send their orders together, and send the same bytes again.

Rules of this file.  Nobody else sends orders to this gateway, or probes it.  So its first batch after each start and
after each new instrument is a burst of new and resent orders.  No order rests, because the exchange would reject the
duplicate of an open order, and so hide that the gateway has sent it twice.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from http.client import HTTPConnection, HTTPException
from itertools import count
from random import Random
from typing import Final

import msgspec

from matchengine.cluster.processes import ChildProcess
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.tools.chaos.beliefs import Beliefs, Cause, SentRequest
from matchengine.tools.chaos.bot import now_ms
from matchengine.tools.chaos.bot_market import AMPLE, SUPPLY_PRICE
from matchengine.tools.chaos.gateway_clients import HOST, WEB_PORT
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.web_answers import ANSWER_S, WebAnswer, note_order_answer, order_path

#: The longest that a gateway allows, so that an order outlasts the gateway's restart.
_WINDOW_MS: Final = 60_000
_PAUSE_S: Final = (0.5, 1.5)
#: The share of the orders that the exchange has to reject.
_FLAWED: Final = 0.2
_VALID_TERMS: Final = (
    {"type": "MARKET", "quantity": "1"},
    {"type": "LIMIT", "timeInForce": "IOC", "quantity": "2", "price": SUPPLY_PRICE},
)
_FLAWED_TERMS: Final = {
    Cause.NO_FUNDS: {"type": "LIMIT", "timeInForce": "IOC", "quantity": AMPLE, "price": SUPPLY_PRICE},
    Cause.WOULD_TRADE: {"type": "LIMIT_MAKER", "quantity": "1", "price": SUPPLY_PRICE},
}


class _Order(msgspec.Struct):
    key: ApiKey
    client_id: str
    path: str
    was_sent: bool = False
    #: At its first confirmation: the gateway's process id, and the number of instruments.
    confirmed_by: int = 0
    instruments: int = 0


class Resenders:
    """A client for each of the ``keys``, at the ``gateway`` on this host; ``listed`` grows with each new instrument.

    In each burst, a client sends its newest order, until that has an outcome, and also the order before it.
    """

    def __init__(
        self, keys: Sequence[ApiKey], gateway: ChildProcess, listed: Sequence[str], beliefs: Beliefs, chance: Random
    ) -> None:
        self._keys = keys
        self._gateway = gateway
        self._listed = listed
        self._beliefs = beliefs
        self._chance = chance
        self._numbers = count(1)
        #: Both by account.
        self._unanswered: dict[int, _Order] = {}
        self._answered: dict[int, _Order] = {}

    @property
    def needs_restart(self) -> bool:
        """Whether no confirmed order was resent after a start of the gateway yet, and one would be after a restart now.

        On a busy machine, a gateway that is killed again and again confirms nothing.
        """
        has_confirmed = any(order.confirmed_by == self._gateway.pid for order in self._answered.values())
        return has_confirmed and not self._beliefs.resent_after_start

    async def run(self) -> None:
        """Send bursts, until cancelled."""
        while True:
            await self._send_burst()
            await pace(self._chance.uniform(*_PAUSE_S))

    async def _send_burst(self) -> None:
        for key in self._keys:
            if key.account not in self._unanswered:
                self._unanswered[key.account] = self._new_order(key)
        orders = [*self._unanswered.values(), *self._answered.values()]
        self._chance.shuffle(orders)
        pid = self._gateway.pid
        instruments = len(self._listed)
        answers = await asyncio.to_thread(self._send_together, orders)
        for order, answer in zip(orders, answers, strict=False):
            self._take(order, answer, pid, instruments)
        for order in orders:
            order.was_sent = True

    def _new_order(self, key: ApiKey) -> _Order:
        client_id = f"BUY-{key.account}-{next(self._numbers)}"
        if self._chance.random() < _FLAWED:
            flaw, terms = self._chance.choice([*_FLAWED_TERMS.items()])
            self._beliefs.flaws[client_id] = flaw
        else:
            terms = self._chance.choice(_VALID_TERMS)
        sent_ms = now_ms()
        request = SentRequest(client_id, is_cancel=False, sent_ms=sent_ms, deadline_ms=sent_ms + _WINDOW_MS)
        self._beliefs.requests.append(request)
        common = {"side": "BUY", "newClientOrderId": client_id, "newOrderRespType": "FULL", "recvWindow": _WINDOW_MS}
        return _Order(key, client_id, order_path(key, sent_ms, **common, **terms))

    def _take(self, order: _Order, answer: WebAnswer, pid: int, instruments: int) -> None:
        if answer.is_unknown:
            return
        note_order_answer(self._beliefs, order.client_id, answer, is_resent=order.was_sent)
        account = order.key.account
        if self._unanswered.get(account) is order:
            self._answered[account] = self._unanswered.pop(account)
        is_late = answer.is_refusal and answer.cause is Cause.LATE
        if is_late:
            # A gateway may end a window early, and another attempt could then contradict its refusal.
            if self._answered.get(account) is order:
                del self._answered[account]
        elif order.confirmed_by:
            self._beliefs.resent_after_start += pid != order.confirmed_by
            self._beliefs.resent_after_listing += pid == order.confirmed_by and instruments > order.instruments
        elif answer.is_success:
            order.confirmed_by = pid
            order.instruments = instruments

    def _send_together(self, orders: Sequence[_Order]) -> list[WebAnswer]:
        """The responses to the orders, up to the first that does not come.  It blocks."""
        answers = []
        with contextlib.suppress(OSError, HTTPException), contextlib.ExitStack() as stack:
            connections = [HTTPConnection(HOST, WEB_PORT, timeout=ANSWER_S) for _ in orders]
            for connection in connections:
                stack.callback(connection.close)
                connection.request("GET", "/api/v3/ping")
                connection.getresponse().read()
            # The gateway has accepted all connections, and finds all orders in the same turn of its event loop.
            self._gateway.freeze()
            try:
                for connection, order in zip(connections, orders, strict=True):
                    connection.request("POST", order.path, headers={"X-MBX-APIKEY": order.key.key})
            finally:
                self._gateway.thaw()
            for connection in connections:
                response = connection.getresponse()
                answers.append(WebAnswer(response.status, response.read().decode()))
        return answers
