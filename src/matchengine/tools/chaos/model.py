"""The model for the linearizability checker: the book of one instrument, matched by the exchange's reference book."""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    Definition,
    ReportRecord,
    pack_batch,
    pack_definition,
    unpack_reports,
)
from matchengine.exchange.layout import (
    KIND_ORDERS,
    KIND_RULES,
)
from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.reference_records import ReferenceOrder
from matchengine.exchange.types import CommandType, Reason, Rule
from matchengine.tools.chaos.call_history import (
    PRICE_DECIMALS,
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
    """An open order; the ``partner`` is a ``cl_ord_id``, and the other fields are those of ReferenceOrder."""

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
    is_immediate: bool = False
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
    partner: int = 0

    @property
    def is_displayed(self) -> bool:
        """Whether subscribers of the book see it: not while it waits for a stop price, or if it is pegged."""
        return not self.stop and not self.peg


class Book(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The state of an instrument.

    ``orders`` are bids, then asks, each in price-time order, then those that wait for a stop price, in the order in
    which they are triggered, then those whose prices follow the book, in the order in which they came.  ``rules``,
    ``limits`` and ``steps`` are those of the reference book, and ``positions`` are (account, bought less sold).
    ``time`` is that of the exchange at the last call that has changed something else.
    """

    orders: tuple[BookOrder, ...] = ()
    last_price: int = 0
    rules: tuple[tuple[tuple[int, int], int], ...] = ()
    limits: tuple[tuple[tuple[int, int, int], int], ...] = ()
    steps: tuple[tuple[int, int], ...] = ()
    positions: tuple[tuple[int, int], ...] = ()
    time: int = 0


class Change(msgspec.Struct, frozen=True, gc=False):
    """The state after a command, the result of the call, and all reports that subscribers get."""

    after: Book
    result: CallResult = None
    reports: tuple[SeenReport, ...] = ()


#: What changes a book.
Act: TypeAlias = Submit | Setting | Lapse | Expiry

_NUMBER: Final = 1
_DEFINITION: Final = pack_definition(Definition(b"X", PRICE_DECIMALS, 0, 1, 1))
_REASONS: Final = {int(reason): "" if reason is Reason.NONE else reason.name for reason in Reason}
_REMEMBERED: Final = 100_000
_OWN: Final = ("turn", "age", "is_top", "partner")
_COMMON: Final = tuple(field for field in BookOrder.__struct_fields__ if field not in _OWN)
_TOPS: Final = (Rule.TOP_BID, Rule.TOP_ASK)
#: Rules that are not in the state: the first one always holds, and orders tell of the others.
_KNOWN: Final = (Rule.POSITIONS, *_TOPS)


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
        if isinstance(call, Expiry) and all(order.expire_time != call.time for order in state.orders):
            return Change(state)
        known = self._changes.get((state, call))
        if known is None:
            if len(self._changes) >= _REMEMBERED:
                self._changes.clear()
            known = self._changes[state, call] = _execute(state, call)
        return known


def _execute(state: Book, call: Act) -> Change:
    engine, time = _engine(state), 0
    if isinstance(call, Expiry):
        kind, records, time = KIND_ORDERS, b"", call.time
    elif isinstance(call, Lapse):
        kind, records = KIND_ORDERS, BookCommand(CommandType.CANCEL_ALL, call.account).records(_NUMBER)
    elif isinstance(call, Setting):
        kind, records = KIND_RULES, call.records(_NUMBER)
    else:
        kind, records = KIND_ORDERS, b"".join(command.records(_NUMBER) for command in call.commands)
        time = call.time
    answer = engine.execute(pack_batch(records, kind), time)
    reported = [*_rows(engine.take_notices()), *_rows(b"".join(engine.reports))]
    if isinstance(call, Lapse):
        reported.pop()  # the last one counts the orders of all instruments, and belongs to none
    result: CallResult = None
    if isinstance(call, Submit):
        # Time never goes back, so the calls are executed in the order of their times.
        is_in_order = engine.time == call.time
        result = _rows(answer[ANSWER_HEADER_BYTES:]) if is_in_order else CallRefused("it is later at the exchange")
    after = _book(engine)
    # Otherwise calls without an answer would seem to have an effect, and each would double the search.
    if msgspec.structs.replace(after, time=state.time) == state:
        after = state
    return Change(after, result, tuple(reported))


def _engine(state: Book) -> ReferenceEngine:
    """An exchange in this state."""
    engine = ReferenceEngine()
    engine.execute(_DEFINITION, state.time)
    engine.last_prices[_NUMBER] = state.last_price
    engine.rules.values = {(_NUMBER, Rule.POSITIONS): 1, **dict(state.rules)}
    engine.rules.steps = {_NUMBER: list(state.steps)} if state.steps else {}
    engine.accounts.limits = dict(state.limits)
    engine.accounts.positions = {(account, _NUMBER): [position, 0, 0, 0, 0] for account, position in state.positions}
    known: dict[tuple[int, int], ReferenceOrder] = {}
    by_age = sorted(range(len(state.orders)), key=lambda place: state.orders[place].age)
    engine.last_order_id = len(state.orders)
    for place, order in enumerate(state.orders, -len(state.orders)):  # ranked before the new orders
        order_id = by_age.index(place + len(state.orders)) + 1
        common = {field: getattr(order, field) for field in _COMMON}
        resting = ReferenceOrder(order_id, instrument=_NUMBER, place=place, turn=order.turn, **common)
        if order.is_top:
            engine.rules.set(_NUMBER, _TOPS[order.side - 1], order_id)
        known[order.account, order.cl_ord_id] = resting
        (engine.waiting if order.stop else engine.unseen if order.peg else engine.orders).append(resting)
        if partner := known.get((order.account, order.partner)):
            resting.partner, partner.partner = partner, resting
    return engine


def _book(engine: ReferenceEngine) -> Book:
    orders = sorted(engine.orders, key=lambda order: (order.side, order.rank))
    orders += sorted(engine.waiting, key=lambda order: order.stop_rank)
    orders += sorted(engine.unseen, key=lambda order: order.place)
    turns = sorted(order.turn for order in orders if order.distance)
    ages = sorted(order.order_id for order in orders if order.expire_time)
    tops = [engine.rules.get(_NUMBER, rule) for rule in _TOPS]
    net = ((account, sums[0] - sums[2]) for (account, _), sums in engine.accounts.positions.items())
    return Book(
        tuple(_open(order, turns, ages, tops) for order in orders),
        engine.last_prices[_NUMBER],
        tuple(sorted(item for item in engine.rules.values.items() if item[0][1] not in _KNOWN)),
        tuple(sorted(engine.accounts.limits.items())),
        tuple(engine.rules.steps.get(_NUMBER, ())),
        tuple(sorted(position for position in net if position[1])),
        engine.time,
    )


def _open(order: ReferenceOrder, turns: list[int], ages: list[int], tops: list[int]) -> BookOrder:
    return BookOrder(
        **{field: getattr(order, field) for field in _COMMON},
        turn=turns.index(order.turn) - len(turns) if order.distance else 0,
        age=ages.index(order.order_id) - len(ages) if order.expire_time else 0,
        is_top=order.order_id in tops,
        partner=order.partner.cl_ord_id if order.partner else 0,
    )


def _rows(reports: bytes) -> tuple[SeenReport, ...]:
    return tuple(map(_report, unpack_reports(reports)))


def _report(report: ReportRecord) -> SeenReport:
    head = (report.exec_type, report.ord_status, report.side, _REASONS[report.reason], report.command, report.account)
    amounts = (report.price, report.last_px, report.last_qty, report.leaves_qty, report.cum_qty)
    return (*head, report.cl_ord_id, report.orig_cl_ord_id, *amounts)


def _depth(state: Book, levels: int) -> tuple[DepthLevels, DepthLevels]:
    bids, asks = _engine(state).depth(_NUMBER, levels)
    return tuple(bids), tuple(asks)


def _query(state: Book, call: OrderQuery) -> CallResult:
    for order in state.orders:
        if (order.account, order.cl_ord_id) == (call.account, call.cl_ord_id):
            return order.side, order.price, order.leaves, order.cum
    return None
