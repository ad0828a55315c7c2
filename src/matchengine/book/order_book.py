"""An order book in the caller's process, on the same engine that the nodes run.

Research and tests need the exchange's matching without a cluster.  ``OrderBook`` wraps an engine with one instrument,
and takes and returns ordinary prices and quantities instead of ticks and lots.

Rules of this file.  Every method is written here, with its checks and errors, and is what subclasses, mocks and
``help`` see.  ``fast_calls.pyx`` puts a compiled version in front of the frequent ones, which must give the same
results.  All state is in one ``Core``, whose lock guards the engine.  Pickles refer to this module by name and contain
an engine snapshot, so both must stay loadable.
"""

import copyreg
from collections.abc import Callable, Collection
from contextlib import suppress
from copy import deepcopy
from datetime import datetime, timedelta
from decimal import Decimal
from types import GenericAlias
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, Self, SupportsIndex, Unpack, cast, overload

from matchengine.book import arguments, clock
from matchengine.book.arguments import MAX_ACCOUNT, SIDES, BookRules, BookTerms, parse_choice, parse_whole
from matchengine.book.commands import INSTRUMENT
from matchengine.book.copies import copied, copied_or_shared, picklable
from matchengine.book.core import Core
from matchengine.book.plain_answers import NAMED_SIDES
from matchengine.book.recorded_book import RecordedBook
from matchengine.book.records import Depth, Order, Replay, Report, Trade, Uncrossing, Value
from matchengine.book.reports import Reporter
from matchengine.book.scales import Number, parse_scale
from matchengine.book.times import parse_time
from matchengine.errors import NewerVersionError
from matchengine.exchange import codec
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64, CommandType, OrdType, Phase, Rule
from matchengine.venue.client.order_constants import BUY, SELL

#: Format 1, which is only read, has neither floats nor reports.
_PICKLE_FORMAT: Final = 2
#: How many price levels per side a printed book shows.
_PRINTED_LEVELS: Final = 10
#: A subclass that overrides one of these methods controls how it is pickled and copied.
_STATE_METHODS: Final = ("__getstate__", "__setstate__")
_PICKLE_METHODS: Final = (*_STATE_METHODS, "__reduce__", "__reduce_ex__", "__getnewargs__", "__getnewargs_ex__")

if TYPE_CHECKING:

    class _Generic(Generic[Value]):  # noqa: UP046 - see ``Value``
        __slots__ = ()

else:
    # With the real Generic as a base, Python could not order the bases of ``class Mine(Generic[T], OrderBook)``.
    class _Generic:
        __slots__ = ()
        __class_getitem__ = classmethod(GenericAlias)


class OrderBook(_Generic[Value]):
    """An in-process order book for one instrument.  See ``docs/guides/order-book.md`` for an introduction.

    Prices are multiples of ``tick``, and quantities of ``lot``.  Give them as ``int``, ``str``, ``Decimal``, ``float``
    or NumPy's scalars; they come back as ``Decimal``, or with ``floats`` as the nearest ``float``.  With ``reports``,
    the book keeps execution reports for :meth:`take_reports`.  ``rules`` are the keywords of :meth:`set_rules`.

    A malformed argument raises TypeError or ValueError.  An order, cancel or amendment that the book's state or rules
    forbid returns an order with the status ``rejected``.  Neither changes the book.  ``len(book)`` counts its open
    orders.  Threads may share a book, and it can be copied and pickled.
    """

    # The book's own state is in a slot, so ``vars(book)`` holds only what a user or a subclass has added.
    __slots__ = ("__core", "__dict__", "__weakref__")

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
        core = _core_of(engine, FIRST_TEXT, floats=arguments.parse_flag("floats", floats))
        core.switch_reports(is_on=arguments.parse_flag("reports", reports))
        engine.execute(core.commands.rules(rules), 0)
        self.__core: Core[Value] = core

    # --- new orders ------------------------------------------------------------------------

    def limit(
        self,
        side: SupportsIndex | str,
        quantity: Number | None = None,
        price: Number | None = None,
        *,
        account: SupportsIndex = 0,
        cl_ord_id: SupportsIndex | str | None = None,
        **terms: Unpack[BookTerms],
    ) -> Order[Value]:
        """Place a limit order, or with ``stop_price`` or ``trail`` a stop-limit order, and return its state and trades.

        ``side`` is ``BUY`` or ``SELL``.  Only an order with a ``peg`` may omit its ``price``.  ``cl_ord_id`` is an id
        of your own, which must be unique among the account's open orders: a positive integer, or up to 36 printable
        ASCII characters without spaces.  An order with ``time_in_force=IOC`` may have an ``amount`` instead of a
        ``quantity``.
        """
        # Accept any number that equals a side, such as 1.0 from a row of floats.
        with suppress(KeyError, TypeError, ValueError):
            side = SIDES[side]
        return self.__core.place(OrdType.LIMIT, side, quantity, price, account, cl_ord_id, terms)

    def market(
        self,
        side: SupportsIndex | str,
        quantity: Number | None = None,
        *,
        account: SupportsIndex = 0,
        cl_ord_id: SupportsIndex | str | None = None,
        **terms: Unpack[BookTerms],
    ) -> Order[Value]:
        """Place a market order, or with ``stop_price`` or ``trail`` a stop order, and return its state and trades.

        Give ``quantity`` or ``amount``.  The unfilled remainder is cancelled.  To take part in an auction, the order
        needs a ``time_in_force`` that lets it wait, such as ``GTC``.
        """
        return self.__core.place(OrdType.MARKET, side, quantity, None, account, cl_ord_id, terms)

    # --- cancels and amendments ------------------------------------------------------------

    def cancel(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value]:
        """Cancel an order, and return its state.  Identify the order as in :meth:`order`.

        If the order is not open, the status is ``rejected``, and the reason ``UNKNOWN_ORDER``.
        """
        core = self.__core
        with core.lock:
            return core.amend(core.find(order, order_id, cl_ord_id, account), CommandRecord(CommandType.CANCEL))

    def reduce(
        self,
        order: Order[Any] | None = None,
        *,
        quantity: Number,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value]:
        """Reduce an open order by ``quantity``, and return its state.

        The order keeps its place in the queue, or is cancelled if nothing is left.
        """
        core = self.__core
        command = CommandRecord(CommandType.REDUCE, quantity=core.quantities.count("quantity", quantity))
        with core.lock:
            return core.amend(core.find(order, order_id, cl_ord_id, account), command)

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
        """Amend an open order, and return its state and its trades.

        The order keeps its ``order_id``, and any value that you omit.  ``quantity`` is the new total including fills,
        or the new open quantity if ``quantity_is_leaves`` is set.  A new price, a larger quantity or ``lose_place``
        sends the order to the back of the queue.  An untriggered stop queues by its stop price, so only a new
        ``stop_price`` or a larger quantity sends it back.
        """
        core = self.__core
        command = core.commands.replacement(
            quantity=quantity,
            price=price,
            stop_price=stop_price,
            quantity_is_leaves=quantity_is_leaves,
            lose_place=lose_place,
            post_only=post_only,
            self_trade=self_trade,
            new_cl_ord_id=new_cl_ord_id,
        )
        with core.lock:
            return core.amend(core.find(order, order_id, cl_ord_id, account), command, new_cl_ord_id)

    def cancel_all(
        self, *, account: SupportsIndex, side: SupportsIndex | str | None = None
    ) -> tuple[Trade[Value], ...]:
        """Cancel an account's orders, optionally on one side only, and return any resulting trades.

        Cancelling can change the best prices, which can make floating pegs cross and trade.
        """
        command = CommandRecord(
            CommandType.CANCEL_ALL,
            side=0 if side is None else parse_choice("side", side, SIDES),
            account=parse_whole("account", account, highest=MAX_ACCOUNT),
        )
        core = self.__core
        with core.lock:
            return core.trades_in(core.execute(command.pack(), b""))

    # --- rules, time and replays -----------------------------------------------------------

    def set_rules(self, **rules: Unpack[BookRules]) -> tuple[Trade[Value], ...]:
        """Change the given rules, and return any resulting trades, for example when a new ``phase`` ends an auction.

        After ``closes_at``, any ``phase`` but "halted" raises ValueError, unless the same call moves that time.
        """
        core = self.__core
        batch = core.commands.rules(rules)
        with core.lock:
            clock.check_phase(core, batch)
            _, answer = core.execute_at(batch, core.time)
            return core.trades_in(answer)

    def advance_to(self, time: SupportsIndex | float | datetime | timedelta) -> tuple[Trade[Value], ...]:
        """Advance the clock, process the events that are due, such as an auction's end, and return their trades.

        The time is a whole number in any unit.  A datetime with a time zone becomes nanoseconds since the epoch, and a
        timedelta nanoseconds since time 0; NumPy's and pandas' times count likewise.  ``DAY`` orders and the daily
        phase schedule assume that the time is in nanoseconds since the epoch.
        """
        goal = parse_time("time", time)
        core = self.__core
        with core.lock:
            if goal < core.time:
                raise ValueError(f"time: {goal} is before the book's time, {core.time}")
            _, trades = clock.advance(core, goal)
            return tuple(trades)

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
        """Execute the rows of a table in order, and return the trades as columns.  This needs NumPy.

        The first argument is a table of pandas, Polars or Arrow, a dict of columns, or the ``rest`` of a replay.
        Columns can also be given as arguments, each as a list, an array or one value for all rows.

        A row's ``action`` names a method: "limit", "market", "cancel", "reduce" or "replace".  "new" is a limit order
        if it has a price or a peg, and otherwise a market order.  The other columns are the method's keywords, and an
        empty cell is an omitted keyword.  An order is found by its ``account`` and ``cl_ord_id``.  Cells that an action
        does not use are ignored.  However, a "replace" refuses the :class:`BookTerms` that it cannot change, such as a
        ``peg``; of these, it ignores only ``time_in_force``.  The clock advances to each row's ``time``.

        With ``levels``, the result records that many price levels per side after each row.  With ``until``, only the
        rows up to and including that time are executed, and the clock advances to it.  An unknown column is skipped if
        it is empty or listed in ``ignore``.  Any other unknown column is an error if it might change an order, and
        otherwise causes a warning, unless it is purely descriptive, like ``note``.  If any cell is malformed, no row is
        executed.

        A table with the columns ``time``, ``message`` and ``unexplained``, in which only "ioc" orders trade, is a
        recording of market data.  Its orders lose their recorded fills even if other orders get them, and a row that
        finds its order taken is no rejection.  The action "clear" ends the recording's orders, including those of
        earlier replays, and leaves yours.  In any other table, it cancels all orders of its account.
        """
        from matchengine.book import replays  # noqa: PLC0415 - NumPy is optional

        columns |= {"quantity": quantity, "price": price, "time": time, "cl_ord_id": cl_ord_id}
        columns["time_in_force"] = time_in_force
        # Pass these two only if they differ from their defaults, which would otherwise clash with the table's columns.
        if not (isinstance(action, str) and action == "limit"):
            columns["action"] = action
        if not (isinstance(account, int) and account == 0):
            columns["account"] = account
        core = self.__core
        with core.lock:
            try:
                return replays.Replayer(core).replay(side, columns, levels=levels, until=until, ignore=ignore)
            finally:
                core.time = core.engine._time  # noqa: SLF001 - Ctrl-C could interrupt the property

    # --- reports ---------------------------------------------------------------------------

    def take_reports(self) -> list[Report[Value]]:
        """Return the execution reports since the last call, the oldest first, and remove them from the book.

        Raises RuntimeError unless the book has ``reports=True``.
        """
        core = self.__core
        with core.lock:
            if core.reporter is None:
                raise RuntimeError(
                    "take_reports: this book keeps none; use OrderBook(reports=True) or copy(reports=True)"
                )
            return core.reporter.take()

    # --- queries ---------------------------------------------------------------------------

    @property
    def tick(self) -> Value:
        """The tick size, of which every price is a multiple."""
        return self.__core.price_values[1]

    @property
    def lot(self) -> Value:
        """The lot size, of which every quantity is a multiple."""
        return self.__core.quantity_values[1]

    @property
    def time(self) -> int:
        """The book's time, which begins at 0."""
        return self.__core.time

    @property
    def phase(self) -> str:
        """The trading phase, such as "continuous" or "opening-auction"."""
        core = self.__core
        with core.lock:
            return arguments.word_for(Phase(core.engine.rule(INSTRUMENT, Rule.PHASE)))

    @property
    def best_bid(self) -> Value | None:
        """The highest displayed bid price, or None."""
        core = self.__core
        bid, _ = core.best_ticks()
        return core.price_values[bid] if bid else None

    @property
    def best_ask(self) -> Value | None:
        """The lowest displayed ask price, or None."""
        core = self.__core
        _, ask = core.best_ticks()
        return core.price_values[ask] if ask else None

    @property
    def spread(self) -> Value | None:
        """The best ask minus the best bid; None if a side is empty."""
        core = self.__core
        bid, ask = core.best_ticks()
        return core.price_values[ask - bid] if bid and ask else None

    @property
    def midpoint(self) -> Value | None:
        """The mean of the best bid and ask, which may lie between two ticks; None if a side is empty."""
        core = self.__core
        bid, ask = core.best_ticks()
        values: dict[int, Value] = core.half_ticks.results(floats=core.decoder.has_floats)
        return values[bid + ask] if bid and ask else None

    @property
    def last_price(self) -> Value | None:
        """The price of the last trade, or None."""
        core = self.__core
        with core.lock:
            ticks = core.engine.last_price(INSTRUMENT)
        return core.price_values[ticks] if ticks else None

    def depth(self, levels: SupportsIndex | None = None) -> Depth[Value]:
        """Return the best ``levels`` price levels of each side (all by default), with their displayed quantities."""
        most = MAX_INT64 if levels is None else parse_whole("levels", levels, lowest=1)
        core = self.__core
        with core.lock:
            bids, asks = core.engine.depth(INSTRUMENT, most)
        return Depth(core.decoder.price_levels(BUY, bids), core.decoder.price_levels(SELL, asks))

    def depth_arrays(self, levels: SupportsIndex) -> dict[str, Any]:
        """Return the best ``levels`` prices of each side as NumPy arrays of that length, the best first.

        The keys are ``bid_price``, ``bid_quantity``, ``bid_orders``, and the same for ``ask``.  Prices and quantities
        are the nearest floats.  If a side has too few levels, its prices are padded with NaN, and its other arrays
        with 0.
        """
        from matchengine.book.depth_arrays import present_depth  # noqa: PLC0415 - NumPy is optional

        core = self.__core
        with core.lock:
            return present_depth(core.engine, core.prices, core.quantities, levels)

    def order(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Order[Value] | None:
        """Return an order's current state, or None if it is not open.  The book does not keep finished orders.

        Identify the order by an ``Order`` from an earlier call, by ``order_id``, or by ``cl_ord_id`` and ``account``.
        """
        core = self.__core
        with core.lock:
            found = core.find(order, order_id, cl_ord_id, account)
            return None if found is None else core.decoder.open_order(found)

    def ahead(
        self,
        order: Order[Any] | None = None,
        *,
        order_id: SupportsIndex | None = None,
        cl_ord_id: SupportsIndex | str | None = None,
        account: SupportsIndex = 0,
    ) -> Value | None:
        """Return the quantity ahead of an order in the queue at its price.  Identify the order as in :meth:`order`.

        An iceberg counts with its displayed quantity only, because its next slice queues at the back.  The result is
        None if the order is not in the displayed book: a finished order, an untriggered stop, a floating peg, a market
        order, or an at-the-close order before its auction.
        """
        core = self.__core
        with core.lock:
            found = core.find(order, order_id, cl_ord_id, account)
            lots = None if found is None else core.engine.quantity_ahead(found)
        return None if lots is None else core.quantity_values[lots]

    def orders_at(self, side: SupportsIndex | str | None, price: Number | None) -> list[Order[Value]]:
        """Return the displayed orders at a price, in queue order.  The list is empty if ``price`` is None."""
        if price is None:
            return []
        direction = parse_choice("side", side, SIDES)
        core = self.__core
        ticks = core.prices.count("price", price)
        with core.lock:
            return [*map(core.decoder.open_order, core.engine.orders_at(INSTRUMENT, direction, ticks))]

    def open_orders(self, *, account: SupportsIndex) -> list[Order[Value]]:
        """Return an account's open orders, including stops and hidden orders, oldest first."""
        account = parse_whole("account", account, highest=MAX_ACCOUNT)
        core = self.__core
        with core.lock:
            return [*map(core.decoder.open_order, core.engine.open_orders(account))]

    def uncrossing(self) -> Uncrossing[Value] | None:
        """Return what an auction would trade if it ended now, or None if no orders cross."""
        core = self.__core
        with core.lock:
            result = core.engine.auction_result(INSTRUMENT)
        if not result.quantity:
            return None
        return Uncrossing(
            price=core.price_values[result.price],
            quantity=core.quantity_values[result.quantity],
            surplus=core.quantity_values[result.surplus],
            surplus_side=NAMED_SIDES[result.surplus_side],
        )

    def __len__(self) -> int:
        core = self.__core
        with core.lock:
            open_orders, _, _ = core.engine.totals()
        return open_orders

    def __repr__(self) -> str:
        bids, asks = self.depth(_PRINTED_LEVELS + 1)
        ladder = repr(Depth(bids[:_PRINTED_LEVELS], asks[:_PRINTED_LEVELS]))
        is_cut = max(len(bids), len(asks)) > _PRINTED_LEVELS
        return f"{ladder}\n(depth() has further prices)" if is_cut else ladder

    # --- copies ----------------------------------------------------------------------------

    def copy(self, *, reports: bool | None = None) -> Self:
        """Return an independent book with the same orders, rules, time, id counters and pending reports.

        ``reports`` turns the copy's reports on or off.  Attributes that you or a subclass have added are deep-copied.
        An attribute, or an item of a list or dict, is shared with the original instead if it is a function, a method
        of another object or a bare ``object()``, or if it cannot be copied, like a file or a lock.
        """
        twin = type(self).__new__(type(self))
        added_slots = _added_slots(self)
        has_own_state = _overrides(type(self), _STATE_METHODS)
        state = self.__getstate__() if has_own_state else vars(self)
        # Copy the attributes one by one first, so that an uncopyable attribute does not cause the others to be shared.
        attributes = [*vars(self).values(), *added_slots.values()]
        *_, state, added_slots = copied([*attributes, state, added_slots], {id(self): twin})
        _set_slots(twin, added_slots)
        if has_own_state:
            twin.__setstate__(state)
        else:
            twin.__core = self.__core.copy()  # noqa: SLF001 - it is a book too
            vars(twin).update(state)
        if reports is not None:
            twin.__core.switch_reports(is_on=arguments.parse_flag("reports", reports))  # noqa: SLF001
        return twin

    @property
    def __deepcopy__(self) -> Callable[[dict[int, Any]], Self]:  # noqa: PLE0302
        # This is a property so that it can raise AttributeError for a subclass that customizes pickling.
        # ``copy.deepcopy`` then falls back to the pickle protocol, and so respects that customization.
        has_own_way = _overrides(type(self), _PICKLE_METHODS) or type(self) in copyreg.dispatch_table
        if has_own_way or hasattr(super(), "__deepcopy__"):
            return super().__deepcopy__  # type: ignore[misc, no-any-return]
        return self.__deep_copy

    def __deep_copy(self, memo: dict[int, Any]) -> Self:
        memo[id(self)] = twin = type(self).__new__(type(self))
        twin.__core = self.__core.copy()  # noqa: SLF001 - it is a book too
        vars(twin).update(deepcopy(vars(self), memo))
        _set_slots(twin, {name: copied_or_shared(value, memo) for name, value in _added_slots(self).items()})
        return twin

    def __getstate__(self) -> dict[str, Any]:
        core = self.__core
        with core.lock:
            state = {
                "format": _PICKLE_FORMAT,
                "snapshot": [*core.engine.snapshot()],
                "last_unnamed": core.last_unnamed,
                "attributes": vars(self),
                "floats": core.decoder.has_floats,
                "recorded": {account: book and book.state() for account, book in core.recorded.items()},
            }
            if core.reporter:
                state["reporter"] = core.reporter.state()
        # A subclass with its own state methods takes care of its slots itself.
        if not _overrides(type(self), _STATE_METHODS) and (slots := _added_slots(self)):
            state["slots"] = picklable(slots, OrderBook)
        return state

    def __setstate__(self, state: dict[str, Any]) -> None:
        if state["format"] > _PICKLE_FORMAT:
            raise NewerVersionError(f"order book: format {state['format']} is newer than {_PICKLE_FORMAT}; upgrade")
        engine = MatchingEngine()
        engine.restore(state["snapshot"])
        # The snapshot has the level of the version that wrote it, and thereby that version's rules.
        engine.raise_level(NEWEST_LEVEL)
        core = _core_of(engine, state["last_unnamed"], floats=state.get("floats", False))
        # A pickle of 0.11.0 does not say whether a recording was replayed.
        for account, recorded in state.get("recorded", {0: None}).items():
            core.recorded[account] = recorded and RecordedBook.from_state(account, recorded)
        if "reporter" in state:
            core.reporter = Reporter(engine, core.decoder)
            core.reporter.restore(state["reporter"])
        self.__core = core
        vars(self).update(state["attributes"])
        _set_slots(self, state.get("slots", {}))


#: The core of a book whose engine runs on the kernel, the compiled matching code.
KernelCore: type[Core[Any]]
try:
    from matchengine.book import fast_calls
except ImportError:
    KernelCore = Core
else:
    KernelCore = fast_calls.FastCore
    fast_calls.compile_calls(OrderBook)


def _core_of(engine: MatchingEngine, last_unnamed: int, *, floats: bool) -> Core[Any]:
    kind = KernelCore if engine.is_on_kernel else Core
    return kind(engine, last_unnamed, floats=floats)


def _added_slots(book: OrderBook[Any]) -> dict[str, Any]:
    """The values in the slots that subclasses have added."""
    _, slots = cast("tuple[object, dict[str, Any]]", object.__getstate__(book))
    return {name: value for name, value in slots.items() if name not in vars(OrderBook)}


def _set_slots(book: OrderBook[Any], slots: dict[str, Any]) -> None:
    for name, value in slots.items():
        object.__setattr__(book, name, value)


def _overrides(kind: type, names: tuple[str, ...]) -> bool:
    """Whether a subclass overrides or adds any of these methods."""
    return any(getattr(kind, name, None) is not getattr(OrderBook, name, None) for name in names)
