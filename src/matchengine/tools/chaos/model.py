"""The model for the linearizability checker: the book of one instrument, matched by the exchange's reference book."""

from typing import Final

import msgspec

from matchengine.exchange.codec import ANSWER_HEADER_BYTES, ReportRecord, pack_batch, unpack_reports
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.queries import Position
from matchengine.exchange.reference.accounts import NO_POSITION
from matchengine.exchange.reference.books import ReferenceBooks
from matchengine.exchange.reference.orders import Order
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_INT64, CommandType, Reason, Rule, Side
from matchengine.tools.chaos.call_history import (
    BookCommand,
    CallArguments,
    CallRefused,
    CallResult,
    Depth,
    DepthLevels,
    Expiry,
    Lapse,
    OrderQuery,
    SeenReport,
    Setting,
    Submit,
)


class BookOrder(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """An open order; ``oco_leg`` is a ``cl_ord_id``, and the other fields are those of the reference book's Order."""

    account: int
    cl_ord_id: int
    side: int
    price: int
    leaves: int
    cum: int = 0
    shown: int = 0
    display: int = 0
    stop: int = 0
    is_reached: bool = False
    self_trade: int = 0
    is_for_auction: bool = False
    is_for_opening: bool = False
    is_for_day: bool = False
    is_take_profit: bool = False
    activation: int = 0
    waits_for_loss: bool = False
    expire_time: int = 0
    distance: int = 0
    mark: int = 0
    peg: int = 0
    peg_offset: int = 0
    #: Compared with that of other orders.
    turn: int = 0
    #: Compared with that of other orders which end by time: the older one ends first.
    age: int = 0
    #: Whether the instrument prefers it, because it has made the best price.
    is_top: bool = False
    oco_leg: int = 0

    @property
    def is_displayed(self) -> bool:
        """Whether subscribers of the book see it: not while it waits for a stop price, or if it is pegged."""
        return not self.stop and not self.peg


class Book(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The state of an instrument.

    ``orders`` are bids, then asks, each in price-time order, then those that wait for a stop price, in the order in
    which they are triggered, then those whose prices follow the book, in the order in which they came.  ``rules``,
    ``limits`` and ``steps`` are those of the reference book, and ``positions`` have only what was bought less sold.
    ``time`` is that of the exchange at the last call that has changed something else.
    """

    orders: tuple[BookOrder, ...] = ()
    last_price: int = 0
    rules: tuple[tuple[int, int], ...] = ()
    limits: tuple[tuple[tuple[int, int], int], ...] = ()
    steps: tuple[tuple[int, int], ...] = ()
    positions: tuple[tuple[int, Position], ...] = ()
    time: int = 0


class Change(msgspec.Struct, frozen=True, gc=False):
    """The state after a command, the result of the call, and all reports that subscribers get."""

    after: Book
    result: CallResult = None
    reports: tuple[SeenReport, ...] = ()


#: What changes a book.
Act = Submit | Setting | Lapse | Expiry

_NUMBER: Final = 1
_REASONS: Final = {int(reason): "" if reason is Reason.NONE else reason.name for reason in Reason}
_REMEMBERED: Final = 100_000
_OWN: Final = ("turn", "age", "is_top", "oco_leg", "distance", "mark")
_COMMON: Final = tuple(field for field in BookOrder.__struct_fields__ if field not in _OWN)
_TOPS: Final[dict[int, Rule]] = {Side.BUY: Rule.TOP_BID, Side.SELL: Rule.TOP_ASK}
#: Rules that are not in the state: the first one always holds, and orders tell of the others.
_KNOWN: Final = (Rule.POSITIONS, *_TOPS.values())


class BookModel:
    """See :class:`matchengine.testing.linearizability.Model`."""

    def __init__(self) -> None:
        self._changes: dict[tuple[Book, Act], Change] = {}

    def initial(self) -> Book:
        """An empty book."""
        return Book()

    def step(self, state: Book, call: CallArguments) -> tuple[Book, CallResult]:
        """Execute one batch, one operator's command or one read."""
        if isinstance(call, Act):
            change = self.change(state, call)
            return change.after, change.result
        if isinstance(call, Depth):
            return state, _depth(state, call.levels)
        return state, _query(state, call) if isinstance(call, OrderQuery) else None

    def agrees(self, right: CallResult, seen: CallResult) -> bool:
        """Whether all fields of all reports, levels or orders are equal."""
        return right == seen

    def change(self, state: Book, call: Act) -> Change:
        """What a command does."""
        if isinstance(call, Expiry) and not _ends_at(state, call.time):
            return Change(state)
        known = self._changes.get((state, call))
        if known is None:
            if len(self._changes) >= _REMEMBERED:
                self._changes.clear()
            known = self._changes[state, call] = _execute(state, call)
        return known


def _ends_at(state: Book, time: int) -> bool:
    return (Rule.DAY_END, time) in state.rules or any(order.expire_time == time for order in state.orders)


def _execute(state: Book, call: Act) -> Change:
    books, time = _books(state), 0
    if isinstance(call, Expiry):
        kind, records, time = KIND_ORDERS, b"", call.time
    elif isinstance(call, Lapse):
        kind, records = KIND_ORDERS, BookCommand(CommandType.CANCEL_ALL, call.account).records(_NUMBER)
    elif isinstance(call, Setting):
        kind, records = KIND_RULES, call.records(_NUMBER)
    else:
        kind, records = KIND_ORDERS, b"".join(command.records(_NUMBER) for command in call.commands)
        time = call.time
    books.begin(pack_batch(records, kind), max(state.time, time), 0)
    books.step(MAX_INT64)
    outcome = books.finish()
    reported = [*_rows(outcome.notices), *_rows(outcome.answer)]
    if isinstance(call, Lapse):
        reported.pop()  # the last one counts the orders of all instruments, and belongs to none
    result: CallResult = None
    if isinstance(call, Submit):
        # Time never goes back, so the calls are executed in the order of their times.
        own = books.own_reports(b"".join(outcome.answer), ANSWER_HEADER_BYTES, None)
        is_in_order = state.time <= call.time
        result = tuple(map(_report, unpack_reports(own))) if is_in_order else CallRefused("it is later at the exchange")
    after = _book(books.state)
    # Otherwise calls without an answer would seem to have an effect, and each would double the search.
    if msgspec.structs.replace(after, time=state.time) == state:
        after = state
    return Change(after, result, tuple(reported))


def _books(book: Book) -> ReferenceBooks:
    """An exchange in this state."""
    books = ReferenceBooks(NEWEST_LEVEL, 0, is_recorded=False)
    state, queues = books.state, books.state.open_book()
    queues.last_price, queues.rules.steps = book.last_price, list(book.steps)
    for rule, value in ((Rule.POSITIONS, 1), *book.rules):
        queues.rules[rule] = value
    state.accounts.limits = dict(book.limits)
    state.accounts.positions = {(account, _NUMBER): position for account, position in book.positions}
    state.last_order_id = state.last_turn = len(book.orders)
    pairs = [
        (known, Order(0, instrument=_NUMBER, place=place, **{field: getattr(known, field) for field in _COMMON}))
        for place, known in enumerate(book.orders, 1)
    ]
    for order_id, (_, order) in enumerate(sorted(pairs, key=lambda pair: pair[0].age), 1):
        order.order_id = order_id
        state.open(order)
    for known, order in pairs:
        queues.add(order)
        if known.is_top:
            queues.rules[_TOPS[order.side]] = order.order_id
        if leg := state.find(order.account, known.oco_leg):
            order.oco_leg = leg.order_id
    for known, order in sorted(pairs, key=lambda pair: pair[0].turn):
        queues.trail(order, known.mark, known.distance)
    return books


def _book(state: State) -> Book:
    queues, accounts = state.books[_NUMBER], state.accounts
    sides = queues.sides.values()
    orders = [order for side in sides for order in side.displayed] + [order for side in sides for order in side.stops]
    orders += [order for side in sides for order in side.inactive]
    orders += sorted((order for side in sides for order in side.hidden_orders()), key=lambda order: order.place)
    turns = [order.order_id for side in sides for order in side.trailing]
    ages = sorted(order.order_id for order in state.expiries)
    positions = ((account, _net(position)) for (account, _), position in accounts.positions.items())
    return Book(
        orders=tuple(_open(state, order, turns, ages) for order in orders),
        last_price=queues.last_price,
        rules=tuple((rule, value) for rule, value in queues.rules.in_force() if rule not in _KNOWN),
        limits=tuple(sorted((key, value) for key, value in accounts.limits.items() if value)),
        steps=tuple(queues.rules.steps),
        positions=tuple(sorted((account, net) for account, net in positions if net != NO_POSITION)),
        time=state.time,
    )


def _open(state: State, order: Order, turns: list[int], ages: list[int]) -> BookOrder:
    return BookOrder(
        **{field: getattr(order, field) for field in _COMMON},
        distance=order.distance,
        mark=order.mark,
        turn=turns.index(order.order_id) - len(turns) if order.mark else 0,
        age=ages.index(order.order_id) - len(ages) if order.expire_time else 0,
        is_top=state.books[_NUMBER].rules[_TOPS[order.side]] == order.order_id,
        oco_leg=state.orders[order.oco_leg].cl_ord_id if order.oco_leg else 0,
    )


def _net(position: Position) -> Position:
    """What limits depend on, so that histories that differ only in the rest have equal states."""
    net = position.bought - position.sold
    return msgspec.structs.replace(
        position, bought=net, bought_amount=0, sold=0, sold_amount=0, fees=0, has_base_fees=False
    )


def _rows(answer: tuple[bytes, ...]) -> tuple[SeenReport, ...]:
    return tuple(map(_report, unpack_reports(b"".join(answer)[ANSWER_HEADER_BYTES:])))


def _report(report: ReportRecord) -> SeenReport:
    return SeenReport(
        exec_type=report.exec_type,
        ord_status=report.ord_status,
        side=report.side,
        reason=_REASONS[report.reason],
        command=report.command,
        account=report.account,
        cl_ord_id=report.cl_ord_id,
        orig_cl_ord_id=report.orig_cl_ord_id,
        price=report.price,
        last_px=report.last_px,
        last_qty=report.last_qty,
        leaves_qty=report.leaves_qty,
        cum_qty=report.cum_qty,
    )


def _depth(state: Book, levels: int) -> tuple[DepthLevels, DepthLevels]:
    books = _books(state)
    bids, asks = (tuple(books.levels(_NUMBER, side, 0, levels)) for side in Side)
    return bids, asks


def _query(state: Book, call: OrderQuery) -> CallResult:
    for order in state.orders:
        if (order.account, order.cl_ord_id) == (call.account, call.cl_ord_id):
            return order.side, order.price, order.leaves, order.cum
    return None
