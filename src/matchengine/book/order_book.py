"""An order book in the caller's process, on the engine that the nodes run.

Rules of this file.  All arguments are checked before the engine sees any of them.  Each call holds the book's lock
while it uses the engine.  Pickles name this module and hold a snapshot of the engine, so both stay readable.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from datetime import datetime
from decimal import Decimal
from types import GenericAlias
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, Self, SupportsIndex, Unpack, cast, overload

from msgspec import structs

from matchengine.book import arguments
from matchengine.book.arguments import MAX_ACCOUNT, SIDES, BookRules, BookTerms, parse_choice, parse_whole
from matchengine.book.commands import INSTRUMENT, Commands
from matchengine.book.copies import copied
from matchengine.book.plain_answers import NAMED_SIDES, Decoder
from matchengine.book.records import Depth, Order, PriceLevel, Replay, Report, Trade, Uncrossing, Value
from matchengine.book.reports import Reporter
from matchengine.book.scales import Number, parse_scale, shared_scale, shown
from matchengine.errors import NewerVersionError
from matchengine.exchange import codec, layout
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
from matchengine.exchange.codec import CommandRecord, pack_batch, pack_header_and_command
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import Level, OpenOrder
from matchengine.exchange.types import MAX_INT64, CommandType, OrdType, Phase, Rule, TimeInForce
from matchengine.venue.client.order_constants import BUY, SELL

if TYPE_CHECKING:
    from matchengine.book.plain_answers import read_order
else:
    try:
        from matchengine.book.fast_answers import read_order
    except ImportError:
        from matchengine.book.plain_answers import read_order

#: A book with floats or reports has this format, which older versions refuse.  They still open all other books.
_PICKLE_FORMAT: Final = 2
_PLAIN_PICKLE_FORMAT: Final = 1
#: The price levels of each side that a printed book shows.
_PRINTED_LEVELS: Final = 10
_ONE_COMMAND: Final = codec.pack_batch_header(layout.KIND_ORDERS, 1)
_NEW: Final = int(CommandType.NEW)
_CANCEL: Final = CommandRecord(CommandType.CANCEL)
_LIMIT_GTC: Final = OrdType.LIMIT | TimeInForce.GTC << 4


if TYPE_CHECKING:

    class _Generic(Generic[Value]):
        __slots__ = ()

else:
    # With the real Generic as a base, Python could not order the bases of ``class Mine(Generic[T], OrderBook)``.
    class _Generic:
        __slots__ = ()
        __class_getitem__ = classmethod(GenericAlias)


class OrderBook(_Generic[Value]):
    """The order book of one instrument, in your process.  ``docs/guides/order-book.md`` is its guide.

    Prices are multiples of ``tick``, and quantities of ``lot``.  Give them as ``int``, ``str``, ``Decimal``, ``float``
    or NumPy's scalars; they come back as ``Decimal``, or with ``floats`` as the nearest ``float``.  With ``reports``,
    the book keeps all that happens to orders for :meth:`take_reports`.  ``rules`` are those of :meth:`set_rules`.

    A malformed argument raises TypeError or ValueError.  A call that the book's state or rules forbid returns an order
    with the status ``rejected``.  Neither changes the book.  ``len(book)`` counts its open orders.  Threads may share a
    book, and it can be copied and pickled.
    """

    # With these, ``vars(book)`` has only what a user or a subclass has added.
    __slots__ = (
        "__dict__",
        "__reporter",  # a subclass may well have a _reporter of its own
        "__weakref__",
        "_commands",
        "_decoder",
        "_engine",
        "_execute",
        "_lock",
        "_price_values",
        "_prices",
        "_quantities",
        "_quantity_values",
        "_time",
    )  # fmt: skip

    @overload
    def __init__(
        self: OrderBook[Decimal], tick: Number = ..., lot: Number = ..., *,
        floats: Literal[False] = ..., reports: bool = ..., **rules: Unpack[BookRules],
    ) -> None: ...  # fmt: skip

    @overload
    def __init__(
        self: OrderBook[float], tick: Number = ..., lot: Number = ..., *,
        floats: Literal[True], reports: bool = ..., **rules: Unpack[BookRules],
    ) -> None: ...  # fmt: skip

    @overload
    def __init__(
        self: OrderBook[Any], tick: Number = ..., lot: Number = ..., *,
        floats: bool, reports: bool = ..., **rules: Unpack[BookRules],
    ) -> None: ...  # fmt: skip

    def __init__(
        self,
        tick: Number = "0.01",
        lot: Number = 1,
        *,
        floats: bool = False,
        reports: bool = False,
        **rules: Unpack[BookRules],
    ) -> None:
        prices = parse_scale("tick", tick)
        quantities = parse_scale("lot", lot)
        definition = codec.Definition(b"BOOK", prices.decimals, quantities.decimals, prices.units, quantities.units)
        engine = MatchingEngine()
        engine.execute(codec.pack_definition(definition), 0)
        self._adopt(engine, FIRST_TEXT, floats=arguments.parse_flag("floats", floats))
        self._switch_reports(is_on=arguments.parse_flag("reports", reports))
        engine.execute(self._commands.rules(rules), 0)

    def _adopt(self, engine: MatchingEngine, last_unnamed: int, *, floats: bool) -> None:
        (instrument,) = engine.instruments
        self._prices = shared_scale("tick", instrument.tick_size, instrument.price_decimals)
        self._quantities = shared_scale("lot", instrument.lot_size, instrument.quantity_decimals)
        self._commands = Commands(self._prices, self._quantities)
        self._decoder = Decoder(engine, self._prices, self._quantities, last_unnamed, floats=floats)
        self._price_values: dict[int, Value] = self._decoder.prices
        self._quantity_values: dict[int, Value] = self._decoder.quantities
        self.__reporter: Reporter | None = None
        self._engine = engine
        self._execute = engine.order_executor()
        self._time = engine.time
        self._lock = threading.Lock()

    # --- new orders ------------------------------------------------------------------------

    def limit(
        self,
        side: SupportsIndex | str,
        quantity: Number,
        price: Number | None = None,
        *,
        account: SupportsIndex = 0,
        cl_ord_id: SupportsIndex | str | None = None,
        **terms: Unpack[BookTerms],
    ) -> Order[Value]:
        """Place a limit order, or a stop-limit order if ``stop_price`` is given, and return its state and its trades.

        ``side`` is ``BUY`` or ``SELL``.  Only an order with a ``peg`` may omit its ``price``.  ``cl_ord_id`` is an id
        of your own, which must be unique among the account's open orders: a positive integer, or up to 36 characters.
        """
        if terms or isinstance(cl_ord_id, str):
            return self._place(OrdType.LIMIT, side, quantity, price, account, cl_ord_id, terms)
        # Most orders of a simulation are this plain, and are several times as fast without a record in between.
        try:
            direction = SIDES[side]
            ticks = self._prices.counts[type(price), price]
            lots = self._quantities.counts[type(quantity), quantity]
        except (KeyError, TypeError, ValueError):
            return self._place(OrdType.LIMIT, side, quantity, price, account, cl_ord_id, terms)
        if type(account) is not int or not 0 <= account <= MAX_ACCOUNT:
            account = parse_whole("account", account, highest=MAX_ACCOUNT)
        with self._lock:
            name = self._name_for(cl_ord_id)
            batch = pack_header_and_command(
                _ONE_COMMAND, _NEW, direction, _LIMIT_GTC, 0, INSTRUMENT, account, 0, name, 0, ticks, lots
            )
            answer = self._execute(batch, self._time)
            if self.__reporter:
                self.__reporter.add(answer, self._time)
            return read_order(self._decoder, answer, self._time)

    def market(
        self,
        side: SupportsIndex | str,
        quantity: Number | None = None,
        *,
        account: SupportsIndex = 0,
        cl_ord_id: SupportsIndex | str | None = None,
        **terms: Unpack[BookTerms],
    ) -> Order[Value]:
        """Place a market order, or a stop order if ``stop_price`` is given, and return its state and its trades.

        Give ``quantity`` or ``amount``.  What cannot trade is cancelled.  To take part in an auction, the order needs a
        ``time_in_force`` that lasts, such as ``GTC``.
        """
        return self._place(OrdType.MARKET, side, quantity, None, account, cl_ord_id, terms)

    def _place(
        self,
        ord_type: OrdType,
        side: SupportsIndex | str,
        quantity: Number | None,
        price: Number | None,
        account: SupportsIndex,
        cl_ord_id: SupportsIndex | str | None,
        terms: Mapping[str, Any],
    ) -> Order[Value]:
        account = parse_whole("account", account, highest=MAX_ACCOUNT)
        with self._lock:
            oco_leg = self._oco_leg(terms.get("partner"), account)
            command = self._commands.new_order(ord_type, side, quantity, price, terms, oco_leg)
            return self._send(structs.replace(command, account=account, cl_ord_id=self._name_for(cl_ord_id)), cl_ord_id)

    def _name_for(self, cl_ord_id: SupportsIndex | str | None) -> int:
        if cl_ord_id is not None:
            return arguments.parse_client_id("cl_ord_id", cl_ord_id)
        self._decoder.last_unnamed = name = self._decoder.last_unnamed + 1
        return name

    def _oco_leg(self, partner: Order[Any] | SupportsIndex | str | None, account: int) -> int:
        if not isinstance(partner, Order):
            return 0 if partner is None else arguments.parse_client_id("partner", partner)
        if partner.account != account:
            raise ValueError(f"partner: order {partner.order_id} is of account {partner.account}, and not of {account}")
        found = self._find(partner, None, None, account)
        # No order has the client id FIRST_TEXT, so the engine rejects it.
        return found.cl_ord_id if found else FIRST_TEXT

    def _send(self, command: CommandRecord, new_cl_ord_id: SupportsIndex | str | None) -> Order[Value]:
        if isinstance(new_cl_ord_id, str) and command.cl_ord_id >= FIRST_TEXT:
            batch = pack_batch(command.pack(), layout.KIND_TEXT_ORDERS) + pack_text(command.account, new_cl_ord_id)
            answer = self._engine.execute(batch, self._time)
        else:
            answer = self._execute(pack_batch(command.pack()), self._time)
        if self.__reporter:
            self.__reporter.add(answer, self._time, command)
        order = read_order(self._decoder, answer, self._time)
        # The engine's reports do not tell a stop price.
        found = self._engine.order_by_id(order.order_id) if order.remaining else None
        if found and found.stop_price:
            return structs.replace(order, stop_price=self._price_values[found.stop_price])
        return order

    def _trades_in(self, answer: bytes) -> tuple[Trade[Value], ...]:
        if self.__reporter:
            self.__reporter.add(answer, self._time)
        has_reports = len(answer) > codec.ANSWER_HEADER_BYTES
        return read_order(self._decoder, answer, self._time).trades if has_reports else ()

    # --- cancels and amendments ------------------------------------------------------------

    def cancel(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value]:
        """Cancel an order, which is named as for :meth:`order`, and return its state.

        If the order is not open, the status is ``rejected``, and the reason ``UNKNOWN_ORDER``.
        """
        with self._lock:
            return self._amend(self._find(order, order_id, cl_ord_id, account), _CANCEL)

    def reduce(
        self,
        order: Order[Any] | None = None,
        *,
        quantity: Number,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value]:
        """Take ``quantity`` off an open order, which keeps its place in the queue, and return its state."""
        command = CommandRecord(CommandType.REDUCE, quantity=self._quantities.count("quantity", quantity))
        with self._lock:
            return self._amend(self._find(order, order_id, cl_ord_id, account), command)

    def replace(
        self,
        order: Order[Any] | None = None,
        *,
        quantity: Number | None = None,
        price: Number | None = None,
        stop_price: Number | None = None,
        new_cl_ord_id: SupportsIndex | str | None = None,
        quantity_is_leaves: bool = False,
        lose_place: bool = False,
        post_only: bool | None = None,
        self_trade: SupportsIndex | str | None = None,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value]:
        """Amend an open order, and return its state and its trades.  Omitted values and its ``order_id`` stay.

        ``quantity`` is the new total including fills, or with ``quantity_is_leaves`` what remains.  The order goes to
        the back of the queue with a new price, a larger quantity or ``lose_place``.
        """
        command = self._commands.replacement(
            quantity=quantity,
            price=price,
            stop_price=stop_price,
            quantity_is_leaves=quantity_is_leaves,
            lose_place=lose_place,
            post_only=post_only,
            self_trade=self_trade,
        )
        if new_cl_ord_id is not None:
            command = structs.replace(command, cl_ord_id=arguments.parse_client_id("new_cl_ord_id", new_cl_ord_id))
        with self._lock:
            return self._amend(self._find(order, order_id, cl_ord_id, account), command, new_cl_ord_id)

    def cancel_all(
        self, *, account: SupportsIndex, side: SupportsIndex | str | None = None
    ) -> tuple[Trade[Value], ...]:
        """Cancel an account's orders, optionally on one side.  Return the trades of floating pegs that then meet."""
        command = CommandRecord(
            CommandType.CANCEL_ALL,
            side=0 if side is None else parse_choice("side", side, SIDES),
            account=parse_whole("account", account, highest=MAX_ACCOUNT),
        )
        with self._lock:
            return self._trades_in(self._execute(pack_batch(command.pack()), self._time))

    def _amend(
        self, found: OpenOrder | None, command: CommandRecord, new_cl_ord_id: SupportsIndex | str | None = None
    ) -> Order[Value]:
        if found is None:
            nothing = self._quantity_values[0]
            return Order(0, None, None, nothing, nothing, "rejected", "UNKNOWN_ORDER", 0, None)
        command = structs.replace(command, account=found.account, orig_cl_ord_id=found.cl_ord_id)
        return self._send(command, new_cl_ord_id)

    def _find(self, order: object, order_id: object, cl_ord_id: object, account: object) -> OpenOrder | None:
        if (order is None) + (order_id is None) + (cl_ord_id is None) != 2:
            raise TypeError("order: name it in one way, by an Order, by order_id= or by cl_ord_id=")
        if isinstance(order, Order):
            found = self._engine.order_by_id(order.order_id)
            if found and (found.account, found.side) != (order.account, order.side):
                raise ValueError(f"order: {order!r} is of another book")
            return found
        # A bare number could be either id, and the wrong guess would cancel another order.
        if order is not None:
            raise TypeError(f"order: {shown(order)} is not an Order; give an id as order_id= or as cl_ord_id=")
        if order_id is not None:
            return self._engine.order_by_id(parse_whole("order_id", order_id))
        name = arguments.parse_client_id("cl_ord_id", cl_ord_id)
        return self._engine.order(parse_whole("account", account, highest=MAX_ACCOUNT), name)

    # --- rules, time and replays -----------------------------------------------------------

    def set_rules(self, **rules: Unpack[BookRules]) -> tuple[Trade[Value], ...]:
        """Change these rules, and return the trades that follow, as when a new ``phase`` ends an auction."""
        batch = self._commands.rules(rules)
        with self._lock:
            return self._trades_in(self._engine.execute(batch, self._time))

    def advance_to(self, time: SupportsIndex | datetime) -> tuple[Trade[Value], ...]:
        """Move the clock forward, end what is due, and return the trades that follow, as at the end of an auction.

        The time is a whole number in any unit, or a datetime with a time zone, which becomes nanoseconds since the
        epoch.  ``DAY`` orders and daily phases need those nanoseconds.
        """
        goal = arguments.parse_time("time", time)
        with self._lock:
            if goal < self._time:
                raise ValueError(f"time: {goal} is before the book's time, {self._time}")
            self._engine.execute(pack_batch(b""), goal)
            self._time = goal
            return self._trades_in(b"".join(self._engine.take_notices()))

    def replay(
        self,
        side: Any = None,
        quantity: Any = None,
        price: Any = None,
        *,
        action: Any = "limit",
        time: Any = None,
        account: Any = 0,
        cl_ord_id: Any = None,
        time_in_force: Any = None,
        levels: SupportsIndex | None = None,
        until: Any = None,
        ignore: Collection[str] = (),
        **columns: Any,
    ) -> Replay:
        """Execute the rows of a table in their order, and return the trades as columns.  This needs NumPy.

        The first argument is a table of pandas, Polars or Arrow, a dict of columns, or the ``rest`` of a replay.
        Columns can also be given as arguments, each as a list, an array or one value for all rows.

        A row's ``action`` names a method: "limit", "market", "cancel", "reduce" or "replace".  "new" is a limit order
        if it has a price or a peg, and otherwise a market order.  The other columns are the method's keywords, and an
        empty cell is an omitted keyword.  An order is found by its ``account`` and ``cl_ord_id``.  Cells that an action
        does not use are ignored.  The clock advances to each row's ``time``, which may also be a timedelta since 0.

        With ``levels``, the result has that many price levels after each row.  With ``until``, only the rows up to and
        including that time are executed, and the clock advances to it.  Unless listed in ``ignore``, an unknown column
        causes a warning, or an error if it might change an order.  If any cell is malformed, no row is executed.
        """
        from matchengine.book import replays  # noqa: PLC0415 - NumPy is optional

        columns |= {"quantity": quantity, "price": price, "time": time, "cl_ord_id": cl_ord_id}
        columns["time_in_force"] = time_in_force
        # A default must not collide with the table's own column.
        if not (isinstance(action, str) and action == "limit"):
            columns["action"] = action
        if not (isinstance(account, int) and account == 0):
            columns["account"] = account
        with self._lock:
            replayer = replays.Replayer(self._engine, self._prices, self._quantities, self._decoder, self.__reporter)
            try:
                return replayer.replay(side, columns, levels=levels, until=until, ignore=ignore)
            finally:
                self._time = self._engine.time

    # --- reports ---------------------------------------------------------------------------

    def take_reports(self) -> list[Report[Value]]:
        """Return all that has happened to orders since the last such call, the oldest first, and forget it.

        Raises RuntimeError unless the book has ``reports=True``.
        """
        with self._lock:
            if self.__reporter is None:
                raise RuntimeError(
                    "take_reports: this book keeps none; use OrderBook(reports=True) or copy(reports=True)"
                )
            return self.__reporter.take()

    # --- queries ---------------------------------------------------------------------------

    @property
    def tick(self) -> Value:
        """The step of prices."""
        return self._price_values[1]

    @property
    def lot(self) -> Value:
        """The step of quantities."""
        return self._quantity_values[1]

    @property
    def time(self) -> int:
        """The book's time, which begins at 0."""
        return self._time

    @property
    def phase(self) -> str:
        """The trading phase, such as "continuous" or "opening-auction"."""
        with self._lock:
            return arguments.word_for(Phase(self._engine.rule(INSTRUMENT, Rule.PHASE)))

    @property
    def best_bid(self) -> Value | None:
        """The highest displayed price of a buyer, or None."""
        bid, _ = self._best_ticks()
        return self._price_values[bid] if bid else None

    @property
    def best_ask(self) -> Value | None:
        """The lowest displayed price of a seller, or None."""
        _, ask = self._best_ticks()
        return self._price_values[ask] if ask else None

    @property
    def spread(self) -> Value | None:
        """The best ask minus the best bid; None if a side is empty."""
        bid, ask = self._best_ticks()
        return self._price_values[ask - bid] if bid and ask else None

    @property
    def midpoint(self) -> Value | None:
        """The mean of the best bid and ask, which may lie between two ticks; None if a side is empty."""
        bid, ask = self._best_ticks()
        half_ticks = shared_scale("half tick", 5 * self._prices.units, self._prices.decimals + 1)
        values: dict[int, Value] = half_ticks.results(floats=self._decoder.has_floats)
        return values[bid + ask] if bid and ask else None

    @property
    def last_price(self) -> Value | None:
        """The price of the last trade, or None."""
        with self._lock:
            ticks = self._engine.last_price(INSTRUMENT)
        return self._price_values[ticks] if ticks else None

    def _best_ticks(self) -> tuple[int, int]:
        with self._lock:
            bids, asks = self._engine.depth(INSTRUMENT, 1)
        return bids[0][0] if bids else 0, asks[0][0] if asks else 0

    def depth(self, levels: SupportsIndex | None = None) -> Depth[Value]:
        """Return the best ``levels`` prices of each side, or all, with what is displayed there."""
        most = MAX_INT64 if levels is None else parse_whole("levels", levels, lowest=1)
        with self._lock:
            bids, asks = self._engine.depth(INSTRUMENT, most)
        return Depth(self._price_levels(BUY, bids), self._price_levels(SELL, asks))

    def depth_arrays(self, levels: SupportsIndex) -> dict[str, Any]:
        """Return the best ``levels`` prices of each side as NumPy arrays of that length, the best first.

        The keys are ``bid_price``, ``bid_quantity``, ``bid_orders``, and the same for ``ask``.  Prices and quantities
        are the nearest floats.  Where a side has no further price level, the price is NaN, and the others are 0.
        """
        from matchengine.book.depth_arrays import present_depth  # noqa: PLC0415 - NumPy is optional

        with self._lock:
            return present_depth(self._engine, self._prices, self._quantities, levels)

    def _price_levels(self, side: int, levels: list[Level]) -> list[PriceLevel[Value]]:
        return [
            PriceLevel(side, self._price_values[ticks], self._quantity_values[lots], orders)
            for ticks, lots, orders in levels
        ]

    def order(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value] | None:
        """Return an order's present state, or None if it is not open.  The book forgets the orders that have ended.

        Name it by what an earlier call has returned, by its ``order_id``, or by its ``cl_ord_id`` and ``account``.
        """
        with self._lock:
            found = self._find(order, order_id, cl_ord_id, account)
            return None if found is None else self._decoder.open_order(found)

    def ahead(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Value | None:
        """Return the quantity that is before an order in the queue of its price.  Name the order as for :meth:`order`.

        An iceberg counts with what it shows, because its next part queues at the back.  The result is None for an order
        that is in no such queue: one that has ended, an untriggered stop, a floating peg, or a market order.
        """
        with self._lock:
            found = self._find(order, order_id, cl_ord_id, account)
            lots = None if found is None else self._engine.quantity_ahead(found)
        return None if lots is None else self._quantity_values[lots]

    def orders_at(self, side: SupportsIndex | str | None, price: Number | None) -> list[Order[Value]]:
        """Return the displayed orders at a price, from the front of the queue to its back.  The price None has none."""
        if price is None:
            return []
        direction = parse_choice("side", side, SIDES)
        ticks = self._prices.count("price", price)
        with self._lock:
            return [*map(self._decoder.open_order, self._engine.orders_at(INSTRUMENT, direction, ticks))]

    def open_orders(self, *, account: SupportsIndex) -> list[Order[Value]]:
        """Return an account's open orders, also its stops and hidden ones, the oldest first."""
        account = parse_whole("account", account, highest=MAX_ACCOUNT)
        with self._lock:
            return [*map(self._decoder.open_order, self._engine.open_orders(account))]

    def uncrossing(self) -> Uncrossing[Value] | None:
        """Return what an auction would trade if it ended now, or None if nothing would."""
        with self._lock:
            result = self._engine.auction_result(INSTRUMENT)
        if not result.quantity:
            return None
        return Uncrossing(
            price=self._price_values[result.price],
            quantity=self._quantity_values[result.quantity],
            surplus=self._quantity_values[result.surplus],
            surplus_side=NAMED_SIDES[result.surplus_side],
        )

    def __len__(self) -> int:
        with self._lock:
            open_orders, _, _ = self._engine.totals()
        return open_orders

    def __repr__(self) -> str:
        bids, asks = self.depth(_PRINTED_LEVELS + 1)
        ladder = repr(Depth(bids[:_PRINTED_LEVELS], asks[:_PRINTED_LEVELS]))
        is_cut = max(len(bids), len(asks)) > _PRINTED_LEVELS
        return f"{ladder}\n(depth() has further prices)" if is_cut else ladder

    # --- copies ----------------------------------------------------------------------------

    def copy(self, *, reports: bool | None = None) -> Self:
        """Return an independent book with the same orders, rules, time, next ids and untaken reports.

        ``reports`` turns the copy's reports on or off.  Attributes that you or a subclass have added are copied deeply.
        What cannot be copied, such as a file or a lock, is shared.
        """
        twin = type(self).__new__(type(self))
        _, slots = cast("tuple[object, dict[str, Any]]", object.__getstate__(self))
        added_slots = {name: value for name, value in slots.items() if name not in vars(OrderBook)}
        state, added_slots = copied((self.__getstate__(), added_slots), {id(self): twin})
        for name, value in added_slots.items():
            object.__setattr__(twin, name, value)
        twin.__setstate__(state)
        if reports is not None:
            twin._switch_reports(is_on=arguments.parse_flag("reports", reports))  # noqa: SLF001 - it is a book too
        return twin

    def _switch_reports(self, *, is_on: bool) -> None:
        if not is_on:
            self.__reporter = None
        elif self.__reporter is None:
            self.__reporter = Reporter(self._engine, self._decoder)
            self.__reporter.find_stops()

    def __getstate__(self) -> dict[str, Any]:
        with self._lock:
            state = {
                "format": _PLAIN_PICKLE_FORMAT,
                "snapshot": [*self._engine.snapshot()],
                "last_unnamed": self._decoder.last_unnamed,
                "attributes": vars(self),
            }
            if self._decoder.has_floats:
                state |= {"format": _PICKLE_FORMAT, "floats": True}
            if self.__reporter:
                state |= {"format": _PICKLE_FORMAT, "reporter": self.__reporter.state()}
            return state

    def __setstate__(self, state: dict[str, Any]) -> None:
        if state["format"] > _PICKLE_FORMAT:
            raise NewerVersionError(f"order book: format {state['format']} is newer than {_PICKLE_FORMAT}; upgrade")
        engine = MatchingEngine()
        engine.restore(state["snapshot"])
        self._adopt(engine, state["last_unnamed"], floats=state.get("floats", False))
        if "reporter" in state:
            self.__reporter = Reporter(engine, self._decoder)
            self.__reporter.restore(state["reporter"])
        vars(self).update(state["attributes"])
