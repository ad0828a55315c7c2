"""A generated day of one book, in the files of Databento and of LOBSTER."""

import random
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import count, islice
from pathlib import Path
from typing import NamedTuple

from tests.support.dbn_files import LAST, MIDNIGHT_NS, Mbo, write_dbn

_BID = "B"
_ASK = "A"
_OPPOSITE = {_BID: _ASK, _ASK: _BID}
#: The direction in which a side's prices get worse.
_OUTWARDS = {_BID: -1, _ASK: 1}
_FIRST_TICKS = 19_200
_TICKS_IN_A_POINT = 4
_FIRST_ORDER_ID = 6_400_000_000_000
_FEWEST_ORDERS = 200
_USUAL_ORDERS = 5000
_MEAN_DISTANCE_TICKS = 7
_EVENT_NS = 3_000_017
_LEVELS = 5
_OPENING_S = 34_200
#: LOBSTER's types of messages.
_SUBMISSION = 1
_DELETION = 3
_EXECUTION = 4
_CSV_HEADER = (
    "ts_recv,ts_event,rtype,publisher_id,instrument_id,action,side,price,size,channel_id,order_id,flags,ts_in_delta,"
    "sequence,symbol"
)


class Day(NamedTuple):
    """Files with equal numbers of rows.  The first two have the same rows."""

    csv: Path
    dbn: Path
    messages: Path
    books: Path


class _Order(NamedTuple):
    side: str
    ticks: int
    size: int
    id: int


class _Event(NamedTuple):
    """An amendment removes an order and adds one with its id.  A trade fills the orders that it removes."""

    removed: tuple[_Order, ...] = ()
    added: _Order | None = None
    is_trade: bool = False


class _Market:
    """Random events that a book with price-time priority can explain."""

    def __init__(self) -> None:
        self._random = random.Random(1)
        self._new_ids = count(_FIRST_ORDER_ID)
        self._queues: dict[str, dict[int, dict[int, _Order]]] = {_BID: {}, _ASK: {}}
        self._orders: dict[int, _Order] = {}
        #: For a random choice.  It still has some ids of orders that have ended.
        self._ids: list[int] = []

    def __iter__(self) -> Iterator[_Event]:
        while True:
            yield self._next_event()

    def _next_event(self) -> _Event:
        side = self._random.choice((_BID, _ASK))
        share_of_new = 0.45 if len(self._orders) < _USUAL_ORDERS else 0.35
        luck = self._random.random()
        if luck < share_of_new or len(self._orders) < _FEWEST_ORDERS or not self._queues[side]:
            return _Event(added=self._add(side, self._random.randint(1, 20), next(self._new_ids)))
        if luck < 0.8:
            return _Event((self._remove(self._random_order()),))
        if luck < 0.96:
            old = self._remove(self._random_order())
            return _Event((old,), self._add(old.side, old.size + 1, old.id))
        makers = [*islice(self._queues[side][self._best(side)].values(), self._random.randint(1, 3))]
        return _Event(tuple(map(self._remove, makers)), is_trade=True)

    def _best(self, side: str) -> int:
        pick = max if side == _BID else min
        return pick(self._queues[side], default=_FIRST_TICKS + _OUTWARDS[side])

    def _add(self, side: str, size: int, order_id: int) -> _Order:
        distance = 1 + int(self._random.expovariate(1 / _MEAN_DISTANCE_TICKS))
        order = _Order(side, self._best(_OPPOSITE[side]) + _OUTWARDS[side] * distance, size, order_id)
        self._queues[side].setdefault(order.ticks, {})[order_id] = order
        self._orders[order_id] = order
        self._ids.append(order_id)
        return order

    def _remove(self, order: _Order) -> _Order:
        queues = self._queues[order.side]
        del queues[order.ticks][order.id]
        if not queues[order.ticks]:
            del queues[order.ticks]
        return self._orders.pop(order.id)

    def _random_order(self) -> _Order:
        while True:
            place = self._random.randrange(len(self._ids))
            order_id = self._ids[place]
            self._ids[place] = self._ids[-1]
            self._ids.pop()
            if order_id in self._orders:
                return self._orders[order_id]


def write_day(directory: Path, rows: int) -> Day:
    """Write the files into a new directory.  Databento's end with a whole event, which may add a few rows."""
    directory.mkdir()
    day = Day(*(directory / name for name in ("mbo.csv", "mbo.dbn.zst", "X_message_5.csv", "X_orderbook_5.csv")))
    write_dbn(day.dbn, _records(rows))
    with day.csv.open("w") as file:
        print(_CSV_HEADER, file=file)
        file.writelines(map(_csv_line, _records(rows)))
    with day.messages.open("w") as messages, day.books.open("w") as books:
        for message, book in islice(_lobster_lines(), rows):
            print(message, file=messages)
            print(book, file=books)
    return day


def _records(rows: int) -> Iterator[Mbo]:
    for sequence, event in enumerate(_Market(), 1):
        if rows <= 0:
            return
        sent_ns = MIDNIGHT_NS + sequence * _EVENT_NS
        received_ns = sent_ns + 100_000 + sequence % 10_000
        actions = _actions(event)
        for number, (action, order) in enumerate(actions, 1):
            price = order.ticks * 10**9 // _TICKS_IN_A_POINT
            flags = LAST if number == len(actions) else 0
            yield Mbo(
                action,
                order.side,
                price,
                order.size,
                order.id,
                flags,
                received_ns,
                sent_ns,
                sequence,
                ts_in_delta=15_000,
            )
        rows -= len(actions)


def _actions(event: _Event) -> list[tuple[str, _Order]]:
    if event.added:
        return [("M" if event.removed else "A", event.added)]
    cancels = [("C", order) for order in event.removed]
    if not event.is_trade:
        return cancels
    first = event.removed[0]
    taker = _Order(_OPPOSITE[first.side], first.ticks, sum(order.size for order in event.removed), 0)
    return [("T", taker), *(("F", order) for order in event.removed), *cancels]


def _csv_line(record: Mbo) -> str:
    times = (_pretty_time(record.ts_recv), _pretty_time(record.ts_event))
    source = (record.rtype, record.publisher_id, record.instrument_id)
    order = (record.action, record.side, f"{record.price / 10**9:.9f}", record.size, record.channel_id, record.order_id)
    cells = (*times, *source, *order, record.flags, record.ts_in_delta, record.sequence, "ESH4")
    return ",".join(map(str, cells)) + "\n"


def _pretty_time(time_ns: int) -> str:
    seconds, nanoseconds = divmod(time_ns, 10**9)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{nanoseconds:09}Z"


def _lobster_lines() -> Iterator[tuple[str, str]]:
    """The lines of both files.  As in LOBSTER's own, a message beyond the recorded price levels is left out."""
    sizes = {_BID: Counter(), _ASK: Counter()}
    for time_s, kind, order in _messages():
        levels = sizes[order.side]
        levels[order.ticks] += order.size if kind == _SUBMISSION else -order.size
        if not levels[order.ticks]:
            del levels[order.ticks]
        asks = sorted(sizes[_ASK])[:_LEVELS]
        bids = sorted(sizes[_BID], reverse=True)[:_LEVELS]
        has_all_levels = len(asks) == len(bids) == _LEVELS
        if has_all_levels and bids[-1] <= order.ticks <= asks[-1]:
            message = f"{time_s:.9f},{kind},{order.id},{order.size},{order.ticks}00,{-_OUTWARDS[order.side]}"
            pairs = zip(asks, bids, strict=True)
            yield message, ",".join(f"{ask}00,{sizes[_ASK][ask]},{bid}00,{sizes[_BID][bid]}" for ask, bid in pairs)


def _messages() -> Iterator[tuple[float, int, _Order]]:
    """The time, the type and the order of each of LOBSTER's messages.  An amended order gets a new id."""
    ids = {}
    for number, event in enumerate(_Market(), 1):
        time_s = _OPENING_S + number * _EVENT_NS / 10**9
        for order in event.removed:
            yield time_s, _EXECUTION if event.is_trade else _DELETION, order._replace(id=ids.pop(order.id))
        if event.added:
            ids[event.added.id] = 10**7 + number
            yield time_s, _SUBMISSION, event.added._replace(id=ids[event.added.id])
