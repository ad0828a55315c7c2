"""Gateways, which send the requests of bots in batches, and the bots, which repeat requests at any gateway.

Rules of this file.  A repetition has the key and the deadline of its request, and a request without a key is never
repeated.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, cast

from matchengine.exchange.codec import COMMAND_BYTES, pack_batch, unpack_commands
from matchengine.exchange.grants import pack_traders
from matchengine.replication.client.batching import PROMPT_BATCHES
from matchengine.replication.sessions import SessionAnswer, SessionStatus
from matchengine.replication.sessions.keyed import MAX_AHEAD_NS, IdempotencyKey
from matchengine.replication.sessions.request_table import KEY_BYTES, NO_DEADLINE, RequestTable, split_statuses
from matchengine.testing.simulator.clients import SimulatedClient, Ticket
from matchengine.testing.simulator.cluster import Cluster
from matchengine.testing.simulator.gateway_requests import (
    GATEWAYS,
    GatewayMessage,
    Request,
    RequestOutcome,
    pack_message,
    reports_of,
    unpack_message,
)
from matchengine.testing.simulator.market_operator import ACCOUNTS, TRADERS
from matchengine.testing.simulator.simulated_orders import random_order
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.workloads import BookView, traded_instruments
from matchengine.util.answers import whole

_MAX_REQUESTS: Final = 8
_MAX_ORDERS: Final = 3
#: Above the ids of the orders of all other clients.
_FIRST_ID: Final = 2**40
#: The shares of batches that have one request and no table, and of tables that have no keys.
_ALONE: Final = 0.15
_WITHOUT_KEYS: Final = 0.15
#: The shares of requests that repeat one of the recent ones, and that have the key of another account's request.
_REPEATED: Final = 0.2
_SAME_KEY: Final = 0.05
_RECENT: Final = 20
#: How long a request may have taken to reach its gateway.
_MAX_AGE_US: Final = 200 * MS
#: How long a request has for reaching the log, in microseconds; None: for ever.
_WINDOWS_US: Final = (-MS, MS, 10 * MS, 50 * MS, 300 * MS, 2 * SECOND, 10 * SECOND, None)


class Bots:
    """The clients of all gateways."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._oracle = cluster.checkers.oracle
        self._chance = cluster.stream("bots")
        self._count = 0
        self._recent: deque[Request] = deque(maxlen=_RECENT)
        #: The accounts that have used each key.
        self._users: set[tuple[IdempotencyKey, int]] = set()

    def with_key(self) -> Request:
        """A new request with a key, or a recent one again."""
        if self._recent and self._chance.happens(_REPEATED):
            return self._chance.choice(self._recent)
        account = self._any_account()
        key = self._key_for(account)
        self._users.add((key, account))
        self._recent.append(self._new(account, key))
        return self._recent[-1]

    def without_key(self) -> Request:
        """A new request without a key."""
        return self._new(self._any_account(), None)

    def _any_account(self) -> int:
        return self._chance.randrange(ACCOUNTS[0], ACCOUNTS[1] + 1)

    def _key_for(self, account: int) -> IdempotencyKey:
        if self._recent and self._chance.happens(_SAME_KEY):
            key = self._chance.choice(self._recent).key
            if key is not None and (key, account) not in self._users:
                return key
        made_ns = self._true_time_ns() - 1000 * self._chance.skewed(0, _MAX_AGE_US)
        # The cluster promises nothing for a key that is further ahead of the log's time.
        made_ns = min(made_ns, self._oracle.time + MAX_AHEAD_NS)
        return IdempotencyKey(self._count.to_bytes(KEY_BYTES), made_ns)

    def _new(self, account: int, key: IdempotencyKey | None) -> Request:
        chance = self._chance
        self._count += 1
        instruments = traded_instruments(cast("BookView | None", self._oracle.read(self._oracle.last_index, 0)))
        first_id = _FIRST_ID + self._count * _MAX_ORDERS
        ids = range(first_id, first_id + 1 + chance.skewed(0, _MAX_ORDERS))
        records = b"".join(random_order(chance, account, cl_ord_id, instruments) for cl_ord_id in ids)
        trader = chance.choice(("", *TRADERS))
        request = Request(self._count, account, trader, [*unpack_commands(records)], key, self._deadline_ns())
        self._cluster.checkers.requested(request)
        return request

    def _deadline_ns(self) -> int:
        """By the leader's clock, which a gateway learns from its responses."""
        window_us = self._chance.choice(_WINDOWS_US)
        if window_us is None:
            return NO_DEADLINE
        leader = self._cluster.leader()
        now_ns = self._true_time_ns() if leader is None else leader.now_ns()
        return now_ns + 1000 * window_us

    def _true_time_ns(self) -> int:
        return self._cluster.true_time_ns(self._cluster.timeline.now)


class SimulatedGateway(SimulatedClient):
    """A client whose commands are the requests of ``bots``."""

    may_use_order_entry = False

    def __init__(self, cluster: Cluster, bots: Bots, number: int) -> None:
        super().__init__(cluster, cluster.checkers, cluster.network, number)
        self.identity = GATEWAYS[number]
        self._window = PROMPT_BATCHES
        self._checkers = cluster.checkers
        self._bots = bots
        #: The requests in each command, by the number of its ticket.
        self._sent: dict[int, Sequence[Request]] = {}
        #: Requests whose key was used, and for whose first answer it has yet to ask.
        self._to_ask: deque[Request] = deque()

    def _command(self) -> bytes:
        chance = self._chance
        bots = self._bots
        if self._to_ask or chance.happens(_ALONE):
            request = self._to_ask.popleft() if self._to_ask else bots.with_key()
            requests = [request]
            message = GatewayMessage(_batch_of(requests), key=request.key, deadline_ns=request.deadline_ns)
        else:
            draw = bots.without_key if chance.happens(_WITHOUT_KEYS) else bots.with_key
            requests = [draw() for _ in range(chance.randrange(1, _MAX_REQUESTS + 1))]
            message = GatewayMessage(_batch_of(requests), _table_of(requests))
        self._sent[self.submitted] = requests
        return pack_message(message)

    def _tell(self, ticket: Ticket, _sequence: int, answer: SessionAnswer) -> None:
        requests = self._sent.pop(ticket.number)
        statuses = bytes([answer.status])
        payload = answer.payload
        if unpack_message(ticket.command).table is not None:
            parts = split_statuses(answer.payload, len(requests))
            assert parts is not None
            statuses, payload = parts
        told = list(zip(requests, map(SessionStatus, statuses), strict=True))
        executed = [request for request, status in told if status is SessionStatus.OK]
        reports = iter(reports_of(executed, whole(payload)))
        for request, status in told:
            own = next(reports) if status is SessionStatus.OK else []
            self._checkers.told(self, request, RequestOutcome(status, answer.value, own))
            if status is SessionStatus.KEY_USED:
                self._to_ask.append(request)
        if self._to_ask and not self.context.is_closing:
            self.context.timeline.after(0, self.submit)


def _batch_of(requests: Sequence[Request]) -> bytes:
    shares = []
    parts = []
    for request in requests:
        records = b"".join(order.pack() for order in request.orders)
        shares.append((request.trader, len(records) // COMMAND_BYTES))
        parts.append(records)
    return pack_traders(shares, pack_batch(b"".join(parts)))


def _table_of(requests: Sequence[Request]) -> RequestTable:
    keys = [request.key for request in requests if request.key is not None]
    return RequestTable(
        sizes=[len(request.orders) for request in requests],
        deadlines=[request.deadline_ns for request in requests],
        keys=[key.name for key in keys],
        made_times=[key.made_ns for key in keys],
        owners=[request.account for request in requests if request.key is not None],
    )
