"""The rules of calls with request ids, worked out from what the callers have asked and the machine has executed."""

from collections import defaultdict
from itertools import count
from typing import NamedTuple

from matchengine.exchange.codec import batch_header, unpack_answer, unpack_batch
from matchengine.exchange.grants import unpack_traders
from matchengine.exchange.layout import KIND_ORDERS, KIND_TRADERS
from matchengine.testing.simulator.checkers import Checker


class IdRequest(NamedTuple):
    """No two requests have the same ``command``, but some have the same ``id``.  One without an id is not repeated."""

    id: str | None
    command: object
    first_used_at: int


class Execution(NamedTuple):
    request: IdRequest
    index: int
    result: object


class RequestIdRules(Checker):
    """Each id executes once.  A call gets the first result, or is refused because the id had another command."""

    name = "request ids"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._requests = {}
        #: By the id, or else by the command.
        self._executions = {}
        #: Each process with what it has executed, and where.
        self._seen = set()

    def called(self, _session, request):
        self._requests[request.command] = request

    def executed(self, process, entry, answer):
        for command, result in self._results_in(entry, answer):
            request = self._requests[command]
            execution = Execution(request, entry.index, result)
            first = self._executions.setdefault(request.id or command, execution)
            if first is execution:
                self._executed_first(entry.client, request)
            elif first != execution or (process, command, entry.index) in self._seen:
                self.broken(f"{process.id} executes {request} at {entry.index} again, after {first}")
            self._seen.add((process, command, entry.index))

    def restored(self, process):
        """A snapshot may interrupt an entry, or be older than the state."""
        self._seen = {each for each in self._seen if each[0] is not process}

    def _results_in(self, entry, answer):
        return [(entry.data, answer)] if entry.data in self._requests else []

    def _executed_first(self, _session, _request):
        """The library promises no order among calls with ids."""

    def returned(self, client, request, result):
        first = self._executions.get(request.id or request.command)
        if first is None or (first.request, first.result) != (request, result):
            self.broken(f"{client.id} gets {result} for {request}, and the first result is {first}")
        self.context.count("results of calls with ids", request.id is not None)

    def told_used(self, client, request):
        first = self._executions.get(request.id)
        if first is None or first.request == request:
            self.broken(f"{client.id} is told that {request} has the id of another command, which is {first}")
        self.context.count("ids used for another command")


class OrderIdRules(RequestIdRules):
    """The calls of one client of the exchange also execute in their order, with or without ids."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._numbers = count(1)
        #: The numbers of the calls that each session has made for a request.
        self._calls = defaultdict(list)
        #: The number of the last executed call of each session.
        self._last = defaultdict(int)

    def called(self, session, request):
        super().called(session, request)
        self._calls[session, request].append(next(self._numbers))

    def _results_in(self, entry, answer):
        batch = entry.data
        if batch_header(batch).kind == KIND_TRADERS:
            _, batch = unpack_traders(batch)
        if batch_header(batch).kind != KIND_ORDERS:
            return []
        orders = [order.cl_ord_id for order in unpack_batch(batch) if order.cl_ord_id in self._requests]
        reports = [*unpack_answer(answer)] if orders else []
        return [
            (order, report_ids([each for each in reports if each.command == place], order))
            for place, order in enumerate(orders)
        ]

    def _executed_first(self, session, request):
        later = [number for number in self._calls[session, request] if number > self._last[session]]
        if not later:
            self.broken(f"{request} of {session} is executed after a later call")
        self._last[session] = later[0]


def report_ids(reports, cl_ord_id):
    """What an order's own reports have in common as records and as messages."""
    return [(report.order_id, report.trade_id) for report in reports if report.cl_ord_id == cl_ord_id]
