"""Requests of a client whose first reports have not come in the feed of the account.

Rules of this file.  A rejection is not in the feed, but has to reach the client between the reports of the requests
around it.  So the first report of a request is held until the exchange has answered, and all rejections before it are
sent.  The exchange executes requests in their order, so equal reports go to their requests in that order.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Iterator
from typing import Final

import msgspec

from matchengine.exchange.full_reports import ReportType
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.messages import CANCEL, NEW_ORDER, REPLACE
from matchengine.gateways.fix.order_terms import FixTerms, fault_in, new_stop_price, terms_of
from matchengine.gateways.fix.orders import plain_request
from matchengine.gateways.fix.tags import Tag
from matchengine.v1 import exchange_pb2 as pb

#: By the type of a request: the ExecType of its first report, and the tag of the name that the order has there.
FIRST_REPORTS: Final[dict[str, tuple[str, int]]] = {
    NEW_ORDER: (ReportType.NEW, Tag.ClOrdID),
    CANCEL: (ReportType.CANCELED, Tag.OrigClOrdID),
    REPLACE: (ReportType.REPLACED, Tag.ClOrdID),
}
#: A client that sends orders and reads nothing must not fill the memory.  The reports of older ones come all the same.
_MAX_PENDING: Final = 10_000


class FixRequest(msgspec.Struct, eq=False, gc=False):
    """A message with its ``command``, or with the ``reason`` against it."""

    message: Message
    command: pb.Command | None = None
    reason: str = ""
    is_held: bool = True
    #: A cancel loses its window once it cannot hit a newer order.
    has_window: bool = True
    #: Those of the order that it changes, once it is known to fit them.
    order_terms: FixTerms | None = None

    @property
    def terms(self) -> FixTerms:
        """Those of its order if they are known, or else those that it names."""
        return self.order_terms or terms_of(plain_request(self.message))

    def fit_to(self, named: FixTerms, terms: FixTerms) -> str:
        """Make this a request about an order with these ``terms``; returns why what it has ``named`` does not fit."""
        # A stop price that is only repeated stays out of the command: with one, the exchange would take it neither for
        # a reduction nor for a triggered order.
        stop_price = new_stop_price(named, terms)
        terms = terms | {Tag.StopPx: stop_price} if stop_price else terms
        if fault := fault_in(named, terms):
            return fault
        self.order_terms = terms
        if stop_price and self.command is not None:
            self.command.replace.stop_price = stop_price
        return ""


class PendingRequests:
    """The requests in their order, and by their first reports."""

    def __init__(self) -> None:
        self._requests: dict[tuple[str, str], list[FixRequest]] = {}
        #: With the ExecType and the name by which the first report of each is found.
        self._in_order: OrderedDict[FixRequest, tuple[str, str]] = OrderedDict()
        self._has_released = asyncio.Event()

    def __iter__(self) -> Iterator[FixRequest]:
        return iter(self._in_order)

    def add(self, request: FixRequest) -> None:
        """Note a request that is about to be executed."""
        kind, tag = FIRST_REPORTS[request.message.type]
        self._in_order[request] = key = kind, request.message.values[tag]
        self._requests.setdefault(key, []).append(request)
        if len(self._in_order) > _MAX_PENDING:
            self.remove(next(iter(self)))

    def first(self, exec_type: str, name: str) -> FixRequest | None:
        """The request that the next such report answers, unless the exchange rejects it."""
        some = self._requests.get((exec_type, name))
        return some[0] if some else None

    def naming(self, name: str) -> list[FixRequest]:
        """The orders and replacements that give an order this ClOrdID."""
        return self._requests.get((ReportType.NEW, name), []) + self._requests.get((ReportType.REPLACED, name), [])

    def release(self, request: FixRequest) -> None:
        """Let the reports of a request go to the client."""
        request.is_held = False
        self._has_released.set()

    def remove(self, request: FixRequest) -> None:
        """Forget a request whose report has come, or will not come."""
        if (key := self._in_order.pop(request, None)) is not None:
            equal = self._requests[key]
            equal.remove(request)
            if not equal:
                del self._requests[key]
        if request.is_held:
            self.release(request)

    async def until_released(self, request: FixRequest) -> None:
        """Return when a request is released or removed."""
        while request.is_held:
            self._has_released.clear()
            await self._has_released.wait()
