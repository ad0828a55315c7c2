"""The rules of the requests that gateways pass on: their keys, their deadlines, and whose reports they get.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the requests as bots made them, and from the orders that reach the exchange.
"""

from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Final

import msgspec

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, ReportRecord, unpack_batch
from matchengine.exchange.grants import unpack_traders
from matchengine.replication.raft.types import Entry, Index
from matchengine.replication.sessions import SessionLimits, SessionStatus
from matchengine.replication.sessions.envelopes import ANSWER
from matchengine.replication.sessions.keyed import KEPT_NS, IdempotencyKey
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import BegunRead, SimulatedClient
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.gateway_requests import (
    CASHIER,
    GATEWAY_SESSIONS,
    Request,
    RequestOutcome,
    reports_of,
    unpack_message,
)
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess

#: After this fault, a later entry may have an earlier stamp, so a deadline that has passed may come again.
_CLOCK_JUMP: Final = "clock-jump"


class _Execution(msgspec.Struct, frozen=True):
    """The entry that has executed a request, and the reports that the exchange made for it."""

    index: Index
    reports: Sequence[ReportRecord]


class GatewayRequests(Checker):
    """A request is executed whole, at most once and by its deadline, and all who send it are told what happened."""

    name = "requests of gateways"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: The requests by the ids of their orders.
        self._requests: dict[int, Request] = {}
        self._batches: set[tuple[Index, bytes]] = set()
        #: In the order of the log.
        self._executions: dict[Request, _Execution] = {}
        #: The entry that has first executed a request with each key.
        self._used_keys: dict[IdempotencyKey, Index] = {}
        #: The keys of the cashier's batches.  If one of them is forgotten, older requests of bots are refused too.
        self._cashier_keys: dict[bytes, IdempotencyKey | None] = {}
        self._told_late: set[Request] = set()
        #: The latest beginning of a read that has been answered.
        self._read_ns = 0

    def requested(self, request: Request) -> None:
        """See :class:`Checker`."""
        self._requests |= {order.cl_ord_id: request for order in request.orders}

    def issued(self, client: SimulatedClient, command: bytes) -> None:
        """See :class:`Checker`."""
        if client.number == CASHIER:
            message = unpack_message(command)
            self._cashier_keys[message.batch] = message.key

    # --- what is executed ------------------------------------------------------------------

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if key := self._cashier_keys.get(entry.data):
            self._used_keys.setdefault(key, entry.index)
        if not entry.client.startswith(GATEWAY_SESSIONS) or (entry.index, entry.data) in self._batches:
            return
        # Some node has executed every entry before, so this is the first time in the order of the log.
        self._batches.add((entry.index, entry.data))
        requests = list(self._requests_in(entry))
        for request, reports in zip(requests, reports_of(requests, answer), strict=True):
            what = f"{process.id} executes {request} at {entry.index}"
            if request in self._executions:
                self.broken(f"{what}, and entry {self._executions[request].index} has executed it")
            self._check_in_time(what, request, entry.appended_at)
            if {report.account for report in reports} != {request.account}:
                self.broken(f"{what} for account {request.account}, with the reports {reports}")
            self._executions[request] = _Execution(entry.index, reports)
            if request.key is not None:
                self._used_keys.setdefault(request.key, entry.index)

    def _requests_in(self, entry: Entry) -> Iterator[Request]:
        orders = unpack_batch(unpack_traders(entry.data)[1])
        while orders:
            request = self._requests[orders[0].cl_ord_id]
            if orders[: len(request.orders)] != request.orders:
                self.broken(f"entry {entry.index} executes {request} in part, or with other terms")
            del orders[: len(request.orders)]
            yield request

    def _check_in_time(self, what: str, request: Request, stamp: int) -> None:
        if stamp > request.deadline_ns:
            self.broken(f"{what}, which is stamped {stamp - request.deadline_ns} ns after its deadline")
        if self.context.counts[_CLOCK_JUMP]:
            return
        if request in self._told_late:
            self.broken(f"{what}, after a gateway was told that it is late")
        if self._read_ns > request.deadline_ns:
            self.broken(f"{what}, and a read that began after its deadline has missed it")

    def read(self, client: SimulatedClient, read: BegunRead, index: Index, _answer: object) -> None:
        """See :class:`Checker`."""
        begun_ns = self.context.true_time_ns(read.at)
        self._read_ns = max(self._read_ns, begun_ns)
        if self.context.counts[_CLOCK_JUMP]:
            return
        for missed in takewhile(lambda request: self._executions[request].index > index, reversed(self._executions)):
            if begun_ns > missed.deadline_ns:
                self.broken(f"{client.id} reads at {read.node} after the deadline of {missed}, and misses it")

    # --- what gateways are told ------------------------------------------------------------

    def told(self, gateway: SimulatedClient, request: Request, outcome: RequestOutcome) -> None:
        """See :class:`Checker`."""
        if not self._is_true(request, outcome):
            self.broken(f"{gateway.id} is told {outcome} for {request}, which has had {self._executions.get(request)}")
        if outcome.status is SessionStatus.LATE:
            self._told_late.add(request)

    def _is_true(self, request: Request, outcome: RequestOutcome) -> bool:
        execution = self._executions.get(request)
        if outcome.status is SessionStatus.OK:
            return execution == _Execution(outcome.index, outcome.reports)
        if outcome.status is SessionStatus.LATE:
            was_executed = execution is not None and execution.index <= outcome.index
            return self.seen.entry(outcome.index).appended_at > request.deadline_ns and not was_executed
        if request.key is None:
            return False
        if outcome.status is SessionStatus.KEY_USED:
            is_used = request.key in self._used_keys and self._used_keys[request.key] <= outcome.index
            return is_used or self._may_be_forgotten(request.key)
        is_too_large = execution is not None and self._is_too_large(execution.reports)
        return is_too_large or self._may_be_forgotten(request.key)

    def _may_be_forgotten(self, key: IdempotencyKey) -> bool:
        """Whether the cluster may have forgotten a key that is at least as new as this one."""
        is_short_of_memory = self.context.session_limits.first_answers_bytes < SessionLimits().first_answers_bytes
        for used, index in self._used_keys.items():
            is_old = self.oracle.time - self.seen.entry(index).appended_at > KEPT_NS
            if used.made_ns >= key.made_ns and (is_old or is_short_of_memory):
                return True
        return False

    def _is_too_large(self, reports: Sequence[ReportRecord]) -> bool:
        size = ANSWER.size + ANSWER_HEADER_BYTES + len(reports) * REPORT_BYTES
        return size > self.context.session_limits.first_answer_bytes
