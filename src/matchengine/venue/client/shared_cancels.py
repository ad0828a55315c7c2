"""Cancels that share a batch with orders, and so their deadline.  If the batch is late, they are sent again alone.

To end the batch at each cancel instead would leave a market maker's batches with one or two commands.

Rules of this file.  Until it is known that a cancel has reached the log, no order or amendment with its client id is
sent.  So a cancel that is sent again cannot hit a newer order.  Only the cancel of one order shares a batch: any
command could be in the way of a mass cancellation.
"""

import asyncio
from collections.abc import Iterable, Sequence
from functools import cached_property

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.callers import Caller

#: An account, and a client id as a text.
type _Name = tuple[int, str]


class _CancelsOfBatch:
    """Most batches are answered before the next one leaves, so their ids are collected only when they are needed."""

    def __init__(self, callers: Sequence[Caller[pb.Report]]) -> None:
        self._callers = callers

    @cached_property
    def _names(self) -> set[_Name] | None:
        """None if a cancel has the hash of a text, as reports give it.  To hash each order's id is too slow."""
        names = set[_Name]()
        for caller in self._callers:
            for command in caller.commands:
                cancel = command.cancel
                if cancel.orig_cl_ord_id >= FIRST_TEXT:
                    return None
                names.add((command.account, cancel.orig_text_id or str(cancel.orig_cl_ord_id)))
        return names

    def may_hit(self, names: set[_Name]) -> bool:
        """Whether one of the cancels may be for an order with one of these names."""
        return self._names is None or not self._names.isdisjoint(names)


class SharedCancels:
    """The cancels that may have to be sent again."""

    def __init__(self) -> None:
        self._open: dict[asyncio.Future[None], _CancelsOfBatch] = {}

    def add(self, cancels: Sequence[Caller[pb.Report]], settled: asyncio.Future[None]) -> None:
        """Note the cancels of a batch, until ``settled`` is done."""
        self._open[settled] = _CancelsOfBatch(cancels)
        settled.add_done_callback(self._open.pop)

    def in_the_way_of(self, callers: Sequence[Caller[pb.Report]]) -> list[asyncio.Future[None]]:
        """What has to be settled, so that these callers cannot overtake a cancel with one of their client ids."""
        if not self._open:
            return []
        names = _names_in([command for caller in callers if caller.window for command in caller.commands])
        return [settled for settled, cancels in self._open.items() if cancels.may_hit(names)]


def _names_in(commands: Iterable[pb.Command]) -> set[_Name]:
    """The client ids that commands give to orders, or take from them."""
    names = set[_Name]()
    for command in commands:
        if command.HasField("new_order"):
            order = command.new_order
            names.add((command.account, order.text_id or str(order.cl_ord_id)))
        elif command.HasField("replace"):
            change = command.replace
            names.add((command.account, change.text_id or str(change.cl_ord_id)))
            names.add((command.account, change.orig_text_id or str(change.orig_cl_ord_id)))
    return names
