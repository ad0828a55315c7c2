"""The state of an order book, and the steps that its calls share, in plain Python.

A book must work without the compiled modules, and give the same results and errors with them.  All validation and all
error messages are therefore on this path.  ``fast_core.pyx`` extends it for an engine that runs on the kernel.

Rules of this file.  All arguments are checked before the engine sees any of them.  The lock is held while the engine is
used.
"""

import operator
import threading
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, Self, SupportsIndex, cast

from msgspec import structs

from matchengine.book import plain_answers
from matchengine.book.arguments import MAX_ACCOUNT, parse_client_id, parse_whole
from matchengine.book.commands import INSTRUMENT, Commands
from matchengine.book.plain_answers import Decoder
from matchengine.book.recorded_book import RecordedBook
from matchengine.book.records import Order, Trade
from matchengine.book.reports import Reporter, stop_stated_in
from matchengine.book.scales import Number, shared_scale, shown
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, CommandRecord, pack_batch
from matchengine.exchange.layout import KIND_ORDERS, KIND_TEXT_ORDERS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.types import MAX_INT64, OrdType
from matchengine.util.locks import SafeLock


class Core[Value]:
    """The engine of one book, with its clock, its reporter and its lock."""

    def __init__(
        self,
        engine: MatchingEngine,
        last_unnamed: int,
        *,
        floats: bool,
        new_bare_lock: Callable[[], AbstractContextManager[Any, None]] = threading.Lock,
    ) -> None:
        (instrument,) = engine.instruments
        self.engine = engine
        self.prices = shared_scale("tick", instrument.tick_size, instrument.price_decimals)
        self.quantities = shared_scale("lot", instrument.lot_size, instrument.quantity_decimals)
        self.half_ticks = shared_scale("half tick", 5 * instrument.tick_size, instrument.price_decimals + 1)
        self.commands = Commands(self.prices, self.quantities)
        self.decoder = Decoder(engine, self.prices, self.quantities, floats=floats)
        #: The last client id that the book made up.  The engine needs a client id for every order, so orders without
        #: one get consecutive numbers above FIRST_TEXT, where a caller's integer ids cannot lie.
        self.last_unnamed = last_unnamed
        self.price_values: dict[int, Value] = self.decoder.prices
        self.quantity_values: dict[int, Value] = self.decoder.quantities
        self.reporter: Reporter | None = None
        #: For each account in which a recording was replayed, the recording's own orders, or None if they are unknown.
        self.recorded: dict[int, RecordedBook | None] = {}
        self.time = engine.time
        #: For compiled code, which handles no signal between taking a lock and its ``try``.
        self.bare_lock = new_bare_lock()
        self.lock = SafeLock(self.bare_lock)

    def copy(self) -> Self:
        """An independent copy in the same state."""
        with self.lock:
            twin = type(self)(self.engine.clone(), self.last_unnamed, floats=self.decoder.has_floats)
            twin.recorded = {account: book and book.copy() for account, book in self.recorded.items()}
            if self.reporter:
                twin.reporter = self.reporter.copy(twin.engine, twin.decoder)
        return twin

    def switch_reports(self, *, is_on: bool) -> None:
        """Turn reports on or off.  This takes no lock, so call it only before other threads can see the book."""
        if not is_on:
            self.reporter = None
        elif self.reporter is None:
            self.reporter = Reporter(self.engine, self.decoder)
            self.reporter.find_stops()

    # --- steps that take the lock ----------------------------------------------------------

    def place(
        self,
        ord_type: OrdType,
        side: SupportsIndex | str,
        quantity: Number | None,
        price: Number | None,
        account: SupportsIndex,
        cl_ord_id: SupportsIndex | str | None,
        terms: Mapping[str, Any],
    ) -> Order[Value]:
        """Validate and execute a new order."""
        # Validate before taking the lock, because converting a caller's own number type may call back into the book.
        account = parse_whole("account", account, highest=MAX_ACCOUNT)
        partner = terms.get("partner")
        command = self.commands.new_order(ord_type, side, quantity, price, terms, _oco_leg(partner, account))
        name = 0 if cl_ord_id is None else parse_client_id("cl_ord_id", cl_ord_id)
        with self.lock:
            found = self.find(partner, None, None, account) if isinstance(partner, Order) else None
            if found and command.attributes:
                attributes = structs.replace(command.attributes, oco_leg=found.cl_ord_id)
                command = structs.replace(command, attributes=attributes)
            if not name:
                self.last_unnamed = name = self.last_unnamed + 1
            return self._send(structs.replace(command, account=account, cl_ord_id=name), cl_ord_id)

    def best_ticks(self) -> tuple[int, int]:
        """The best bid and the best ask; 0 for an empty side."""
        with self.lock:
            bids, asks = self.engine.depth(INSTRUMENT, 1)
        return bids[0][0] if bids else 0, asks[0][0] if asks else 0

    # --- steps for a caller that holds the lock --------------------------------------------

    def find(self, order: object, order_id: object, cl_ord_id: object, account: object) -> OpenOrder | None:
        """The open order that a call's arguments identify, or None."""
        if (order is None) + (order_id is None) + (cl_ord_id is None) != 2:
            raise TypeError("order: name it in one way, by an Order, by order_id= or by cl_ord_id=")
        if isinstance(order, Order):
            found = self.engine.order_by_id(order.order_id)
            if found and (found.account, found.side) != (order.account, order.side):
                raise ValueError(f"order: {order!r} is of another book")
            return found
        # A bare number could be either id, and the wrong guess would cancel another order.
        if order is not None:
            raise TypeError(f"order: {shown(order)} is not an Order; give an id as order_id= or as cl_ord_id=")
        if order_id is not None:
            return self.engine.order_by_id(parse_whole("order_id", order_id))
        name = parse_client_id("cl_ord_id", cl_ord_id)
        return self.engine.order(parse_whole("account", account, highest=MAX_ACCOUNT), name)

    def amend(
        self, found: OpenOrder | None, command: CommandRecord, new_cl_ord_id: SupportsIndex | str | None = None
    ) -> Order[Value]:
        """Execute a cancel, a reduction or a replacement for the result of :meth:`find`."""
        if found is None:
            return self.decoder.unknown_order()
        command = structs.replace(command, account=found.account, orig_cl_ord_id=found.cl_ord_id)
        return self._send(command, new_cl_ord_id)

    def _send(self, command: CommandRecord, new_cl_ord_id: SupportsIndex | str | None) -> Order[Value]:
        text = b""
        if isinstance(new_cl_ord_id, str) and command.cl_ord_id >= FIRST_TEXT:
            text = pack_text(command.account, new_cl_ord_id)
        answer = self.execute(command.pack(), text)
        if self.reporter:
            self.report(answer, self.time, stop_stated_in(command))
        return self.read_order(answer)

    def execute(self, records: bytes, text: bytes, /) -> bytes:
        """Execute one command's records, and return the response.  ``text`` registers a string client id, if any."""
        return self.engine.execute(pack_batch(records, KIND_TEXT_ORDERS if text else KIND_ORDERS) + text, self.time)

    def execute_at(self, batch: bytes, time: int) -> tuple[bytes, bytes]:
        """Set the clock and execute a valid batch.  Returns the responses to the due events, if any, and to the batch.

        On the kernel, Ctrl-C takes effect before or after all of this.
        """
        engine = self.engine
        kernel = engine.kernel
        if kernel is None:
            answer = engine.execute(batch, time)
            self.time = time
            return b"".join(engine.take_notices()), answer
        steps: tuple[Callable[[], Any], ...] = (
            partial(setattr, self, "time", time),
            partial(setattr, engine, "_time", time),
            partial(kernel.begin, batch, time, 0),
            partial(kernel.step, MAX_INT64),
            kernel.finish,
        )
        # Python handles Ctrl-C between calls that Python code makes, but not between the compiled calls of a ``map``.
        *_, outcome = map(operator.call, steps)
        return b"".join(outcome.notices), b"".join(outcome.answer)

    def read_order(self, answer: bytes, /) -> Order[Value]:
        """The order that a response refers to, with all trades in the response."""
        order: Order[Value] = plain_answers.read_order(self.decoder, answer, self.time)
        # The engine's reports carry no stop price, so query the order for it.
        found = self.engine.order_by_id(order.order_id) if order.remaining else None
        if found and found.stop_price:
            return structs.replace(order, stop_price=self.price_values[found.stop_price])
        return order

    def report(self, answer: bytes, time: int, stated_stop: int = 0, /) -> None:
        """Pass a response to the reporter, which must exist."""
        cast("Reporter", self.reporter).add(answer, time, stated_stop)

    def trades_in(self, answer: bytes) -> tuple[Trade[Value], ...]:
        """Return the trades in a response that concerns no single order, and pass it to the reporter, if any."""
        if self.reporter:
            self.report(answer, self.time)
        return self.read_order(answer).trades if len(answer) > ANSWER_HEADER_BYTES else ()


def _oco_leg(partner: Order[Any] | SupportsIndex | str | None, account: int) -> int:
    """The client id of the other OCO leg, or 0.  For an ``Order``, FIRST_TEXT stands in for the id to look up."""
    if not isinstance(partner, Order):
        return 0 if partner is None else parse_client_id("partner", partner)
    if partner.account != account:
        raise ValueError(f"partner: order {partner.order_id} is of account {partner.account}, and not of {account}")
    # No order has this client id, so the engine rejects the new order if the lookup finds that the leg has ended.
    return FIRST_TEXT
