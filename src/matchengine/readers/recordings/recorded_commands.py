"""Turns the rows of a table of orders into commands for a running exchange, where others may trade too.

Rules of this file.  No order of a recording of market data has more open than it has in the recording.  The sender does
not see what others do, so each execution is followed by commands that lower its orders to their recorded quantities.
The exchange rejects those if the execution has done that already.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from matchengine.book.commands import INSTRUMENT
from matchengine.book.recorded_book import Clear, Effect, Execution, RecordedBook, RestingOrder
from matchengine.exchange.codec import BATCH_HEADER_BYTES, COMMAND_BYTES
from matchengine.exchange.decimals import format_quantity
from matchengine.exchange.instruments import Instrument
from matchengine.readers.recordings.order_file import command_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_commands import pack_commands


class Commands(NamedTuple):
    """Commands to send in order.  ``added`` has the positions of those whose rejection means nothing."""

    commands: list[pb.Command]
    added: set[int]


class RecordedCommands:
    """The commands for a recording of market data, whose rows must be given in order.

    ``earlier`` are the orders that the recording has in the market already, by priority.
    """

    def __init__(self, instrument: Instrument, account: int, earlier: Iterable[RestingOrder] = ()) -> None:
        self._instrument = replace(instrument, number=INSTRUMENT)
        self._account = account
        #: None once the rows have proved to be no recording of market data.
        self._book = RecordedBook.with_orders(account, earlier)

    def for_rows(self, rows: Iterable[Mapping[str, Any]]) -> Commands:
        """The commands for the next rows."""
        given = [command_of(row, self._instrument.symbol, self._account) for row in rows]
        effects = self._effects(given)
        result = Commands([], set())
        for at, command in enumerate(given):
            effect = effects.get(at)
            if not isinstance(effect, Clear):
                result.commands.append(command)
            for correction in self._corrections(effect):
                result.added.add(len(result.commands))
                result.commands.append(correction)
        return result

    def _effects(self, commands: list[pb.Command]) -> dict[int, Effect]:
        if self._book is None:
            return {}
        records = pack_commands(commands, lambda _symbol: self._instrument)[BATCH_HEADER_BYTES:]
        # No reader of market data gives an order a text id or a further attribute, which take more room.
        are_plain = len(records) == len(commands) * COMMAND_BYTES
        outcome = self._book.play(records) if are_plain else None
        if outcome is None:
            self._book = None
            return {}
        return outcome.effects

    def _corrections(self, effect: Effect | None) -> Iterator[pb.Command]:
        if isinstance(effect, Clear):
            yield from (self._lowering(cl_ord_id, 0) for cl_ord_id in effect.cl_ord_ids)
        elif isinstance(effect, Execution):
            yield from (self._lowering(cl_ord_id, lots) for cl_ord_id, lots in effect.left.items())

    def _lowering(self, cl_ord_id: int, lots: int) -> pb.Command:
        """The command after which an order has at most ``lots`` open, at its place in the queue."""
        command = pb.Command(account=self._account, symbol=self._instrument.symbol)
        if not lots:
            command.cancel.orig_cl_ord_id = cl_ord_id
            return command
        command.replace.orig_cl_ord_id = cl_ord_id
        command.replace.quantity = format_quantity(self._instrument, lots)
        command.replace.quantity_is_leaves = True
        command.conditions.only_lower = True
        return command
