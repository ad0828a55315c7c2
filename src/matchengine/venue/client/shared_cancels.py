"""Cancels that share a batch with orders, and so their deadline.  If the batch is late, they are sent again alone.

To end the batch at each cancel instead would leave a market maker's batches with one or two commands.

Rules of this file.  Until it is known that a cancel has reached the log, no order or amendment with its client id is
sent.  So a cancel that is sent again cannot hit a newer order.  Only the cancel of one order shares a batch: any
command could be in the way of a mass cancellation.
"""

import asyncio
from collections.abc import Iterable, Sequence

from matchengine.exchange.client_ids import number_of
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.callers import Caller

#: An account, and the number of a client id.
type _Name = tuple[int, int]


class SharedCancels:
    """The orders that are named by cancels which may have to be sent again."""

    def __init__(self) -> None:
        self._names: dict[asyncio.Future[None], set[_Name]] = {}

    def add(self, cancels: Iterable[Caller[pb.Report]], settled: asyncio.Future[None]) -> None:
        """Note the cancels of a batch, until ``settled`` is done."""
        commands = [command for caller in cancels for command in caller.commands]
        self._names[settled] = {_target(command.account, command.cancel) for command in commands}
        settled.add_done_callback(self._names.pop)

    async def make_way_for(self, callers: Sequence[Caller[pb.Report]]) -> None:
        """Return when these callers cannot overtake a cancel that has one of their client ids."""
        if not self._names:
            return
        wanted = _names_in([command for caller in callers if caller.window for command in caller.commands])
        if in_the_way := [settled for settled, names in self._names.items() if not names.isdisjoint(wanted)]:
            await wait_until_done(in_the_way)


def _names_in(commands: Iterable[pb.Command]) -> set[_Name]:
    """The client ids that commands give to orders, or take from them."""
    names = set[_Name]()
    for command in commands:
        if command.HasField("new_order"):
            names.add(_new_name(command.account, command.new_order))
        elif command.HasField("replace"):
            names.add(_new_name(command.account, command.replace))
            names.add(_target(command.account, command.replace))
    return names


def _new_name(account: int, order: pb.NewOrder | pb.ReplaceOrder) -> _Name:
    return account, order.cl_ord_id or number_of(order.text_id)


def _target(account: int, change: pb.CancelOrder | pb.ReplaceOrder) -> _Name:
    return account, change.orig_cl_ord_id or number_of(change.orig_text_id)
