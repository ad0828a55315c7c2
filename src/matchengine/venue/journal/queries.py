"""The queries of journal.proto on packed records.

Each is a function of a view, for :meth:`Journal.read` or :meth:`Journal.search`.  It sees the log up to the index
``until``, which has been applied.  Rejections are in no answer but that of :func:`last_report`.

Rules of this file.  A token counts in the log, never in segments, so it holds on every node.  An answer has
``complete_since`` unless the journal can prove that nothing of it lies in a gap.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import islice
from struct import Struct
from typing import Final, Generic, TypeAlias, TypeVar, cast

import msgspec
from msgspec.structs import replace

from matchengine.errors import InputError
from matchengine.exchange.full_reports import INDEX_AT, Liquidity, unpack_full_report
from matchengine.exchange.layout import MAX_INSTRUMENTS, TRADE
from matchengine.exchange.movements import Movement
from matchengine.exchange.movements import movements as movements_of
from matchengine.exchange.types import MAX_INT64, ExecType, OrdStatus
from matchengine.venue.journal.cursors import sequence_at
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import (
    ACCOUNT,
    ANY,
    BOOKS,
    CLIENT_ID,
    FILLS,
    INSTRUMENT,
    OLD_ORDER,
    REPORTS,
    TRADES,
    UNNUMBERED,
    Gap,
    Match,
    Search,
)
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.view import JournalView, Part

R = TypeVar("R")

#: A page that has rows to come ends with the part in which it has looked through so much.
MAX_SCAN_BYTES: Final = 64 * 2**20
#: What opening a part counts.
_PART_BYTES: Final = 256 * 1024
#: Searching so many reports takes about a millisecond.
_FEW_REPORTS: Final = 4096
#: Of reports and trades: a log index, and how many matching rows of that entry have been sent.  Of orders: an order id.
#: Of candles: a time.
_TOKEN: Final = Struct("<qq")
#: Single fields of a full report: to unpack all of them takes much longer.
_ORDER_ID, _TRADE_ID, _INDEX = Struct("<16xq"), Struct("<40xq"), Struct(f"<{INDEX_AT}xQ")
_FILL: Final = int(ExecType.TRADE)
_OPEN: Final = bytes([OrdStatus.NEW, OrdStatus.PARTIALLY_FILLED])
#: The client id in these reports is that of a mass cancel, or one that another order may have by now.
_NAMELESS: Final = bytes([ExecType.ALL_CANCELED, ExecType.TRADE_CANCEL])


class Paging(msgspec.Struct, frozen=True):
    """As in journal.proto; ``limit`` is at least 1."""

    limit: int = 1000
    after: bytes = b""
    newest: bool = False


class ReportQuery(msgspec.Struct, frozen=True, kw_only=True):
    """As in journal.proto; ``account`` is None for all, and ``instruments`` are those that have had the symbol.

    ``sequence`` is that of the account at ``until``.  With it, a gap in which the account has no report does not count.
    """

    account: int | None
    sequence: int | None = None
    instruments: Collection[int] | None = None
    from_time: int = 0
    to_time: int = 0
    order_id: int = 0
    cl_ord_id: int = 0
    first_order_id: int = 0
    first_trade_id: int = 0
    executions: bool = False


class TradeQuery(msgspec.Struct, frozen=True, kw_only=True):
    """As in journal.proto, for trades and candles; ``instruments`` are those that have had the symbol.

    ``sequence`` is that of the last of them, as in :class:`ReportQuery`.
    """

    instruments: Collection[int]
    sequence: int | None = None
    from_time: int = 0
    to_time: int = 0
    first_trade_id: int = 0


class TickCandle(msgspec.Struct):
    """The trades of one instrument in an interval, in ticks and lots."""

    instrument: int
    time: int
    open: int
    high: int
    low: int
    close: int
    trades: int
    first_trade_id: int
    last_trade_id: int
    volume: int
    notional: int
    taker_buy_volume: int
    taker_buy_notional: int

    def add(self, later: TickCandle) -> None:
        """Take in the later trades of the same interval."""
        self.high, self.low = max(self.high, later.high), min(self.low, later.low)
        self.close, self.last_trade_id = later.close, later.last_trade_id
        self.trades += later.trades
        self.volume += later.volume
        self.notional += later.notional
        self.taker_buy_volume += later.taker_buy_volume
        self.taker_buy_notional += later.taker_buy_notional


class Page(msgspec.Struct, Generic[R]):
    """As the pages in journal.proto."""

    rows: list[R]
    next: bytes = b""
    more: bool = False
    complete_since: int = 0


#: Yields those of the parts that are worth reading, in their order.
_Filter: TypeAlias = Callable[[Iterable[Part]], Iterator[Part]]
#: Yields the matching rows of a part, block by block, each with its log index, and the size of the block.
_Reader: TypeAlias = Callable[[Part, Match, bool], Iterator[tuple[list[tuple[int, R]], int]]]


# --- reports and orders --------------------------------------------------------------------


def from_memory(view: JournalView, query: ReportQuery, read: Callable[[JournalView], Page[R]]) -> Page[R] | None:
    """The page of a query if memory has all of it, and the search there is too short to need a thread."""
    # After a repair of the exchange's time, only the files know whether they have anything from a time on.
    if query.account is None or query.from_time or view.in_memory is None:
        return None
    if sum(table.columns[REPORTS].count(query.account) for table in view.tables) > _FEW_REPORTS:
        return None
    page = read(view.in_memory)
    return None if page.complete_since else page


def finish(search: Search[R]) -> R:
    """The result of a search, without its pauses."""
    while True:
        try:
            next(search)
        except StopIteration as end:
            return cast("R", end.value)


def reports(view: JournalView, query: ReportQuery, paging: Paging, until: int) -> Search[Page[bytes]]:
    """Full reports, in the order of the log."""
    match = _report_match(query, until)
    if query.executions:
        match = replace(match, exec_type=ExecType.TRADE)
    if not query.order_id and not query.cl_ord_id:
        page, gaps = yield from _page(view, _report_parts(view, match), match, paging, _read_reports)
        return _with_gaps(view, page, gaps, query)
    last, gaps = _find_order(view, query, until)
    if not last:
        return _with_gaps(view, Page([], paging.after), _within(view, gaps, match), query)
    order = unpack_full_report(last)
    match = replace(match, key=order.account, last_order_id=order.order_id)
    match = replace(match, first_order_id=max(match.first_order_id, order.order_id))
    parts = {*_entered(view.parts, [order.order_id]), *_with_old_orders(view, view.parts, [order.order_id])}
    page, passed = yield from _page(view, partial(filter, parts.__contains__), match, paging, _read_reports)
    return _with_gaps(view, page, [*gaps, *[gap for gap in passed if gap.after < order.index]], query)


def orders(view: JournalView, query: ReportQuery, paging: Paging, until: int) -> Search[Page[bytes]]:
    """The last report of each order, in the order of their ids.  A list has the orders whose first report is kept."""

    def wanted(rows: Iterable[bytes]) -> list[bytes]:
        return [row for row in rows if not query.executions or unpack_full_report(row).cum_qty]

    after = _token(paging)[0]
    match = _report_match(query, until)
    match = replace(match, first_order_id=max(match.first_order_id, min(after + 1, MAX_INT64)), first_trade_id=0)
    if query.order_id or query.cl_ord_id:
        last, gaps = _find_order(view, query, until)
        rows = loops.split(loops.select(last, replace(match, first_time=-MAX_INT64, last_time=MAX_INT64)))
        rows = [row for row in rows if match.first_time <= unpack_full_report(row).entry_time <= match.last_time]
        page = Page(wanted(rows))
    else:
        match = replace(match, exec_type=ExecType.NEW)
        page, gaps, parts = Page([]), [], _report_parts(view, match)
        while True:
            some = Paging(paging.limit, b"", paging.newest)
            entered, passed = yield from _page(view, parts, match, some, _read_reports, needs_row=True)
            by_id = dict.fromkeys(map(_order_id, entered.rows), b"")
            for later in _later_reports(view, query.account, [*by_id], until):
                by_id |= later
                yield
            rows = [*by_id.values()]
            gaps += passed + _gaps_while_open(view, rows)
            page.rows, page.more = (wanted(rows) + page.rows)[-paging.limit :], entered.more
            # A page of the newest has no next one, so earlier orders take the place of those without a fill.
            if not paging.newest or len(page.rows) == paging.limit or len(rows) < paging.limit:
                break
            match = replace(match, last_index=_index(entered.rows[0]), last_order_id=_order_id(rows[0]) - 1)
    if not paging.newest:
        page.next = _TOKEN.pack(_order_id(rows[-1]) if rows else after, 0)
    return _with_gaps(view, page, gaps, query)


def last_report(view: JournalView, query: ReportQuery, until: int) -> Page[bytes]:
    """The last report of the order with the id or the client id of the query, which may be its rejection."""
    last, gaps = _find_order(view, query, until)
    if query.account is not None and not query.order_id:
        match = Match(key=UNNUMBERED, account=query.account, cl_ord_id=query.cl_ord_id, exec_type=ExecType.REJECTED)
        match = replace(match, first_index=_index(last) if last else 0, last_index=until)
        rejection, part = _last_named(view, query.account, match)
        if part is not None and last and _index(rejection) == _index(last):
            entry = _entry_reports(part, _index(last))
            last = max(last, rejection, key=entry.rfind)
        elif rejection:
            last, gaps = rejection, [gap for gap in view.query_gaps if _index(rejection) <= gap.after < until]
    return _with_gaps(view, Page([last] if last else []), gaps, query)


def parties(view: JournalView, trade_id: int, until: int) -> Page[bytes]:
    """Both reports of a trade, the taker's or in an auction the buyer's first; or none."""
    if not 0 < trade_id <= MAX_INT64:
        return Page([])
    match = Match(key=ANY, last_index=until, first_trade_id=trade_id, last_trade_id=trade_id)
    blocks = (block for part in _overlapping(view.parts, match) for block in part.blocks(REPORTS, match))
    rows = [*islice((row for block in blocks for row in loops.split(loops.select(block, match))), 2)]
    rows.sort(key=lambda row: ((report := unpack_full_report(row)).liquidity == Liquidity.MAKER, report.side))
    return Page(rows, complete_since=0 if rows else view.complete_since(_within(view, view.query_gaps, match)))


def _report_match(query: ReportQuery, until: int) -> Match:
    wanted = bytearray(MAX_INSTRUMENTS + 1 if query.instruments is not None else 0)
    for number in query.instruments or ():
        wanted[number] = 1
    return replace(
        _match(query, until),
        key=ANY if query.account is None else query.account,
        first_order_id=min(query.first_order_id, MAX_INT64),
        instruments=bytes(wanted),
    )


def _report_parts(view: JournalView, match: Match) -> _Filter:
    if match.key == ANY:
        return iter
    are_fills = match.exec_type == ExecType.TRADE or match.first_trade_id
    return partial(view.having, [loops.term(FILLS if are_fills else ACCOUNT, match.key)])


def _read_reports(part: Part, match: Match, is_reversed: bool) -> Iterator[tuple[list[tuple[int, bytes]], int]]:
    if match.key == ANY:
        # Only batches have the reports of different accounts in the order of the log.
        chunks = [chunk for batch in part.batches(match.first_index - 1) for chunk in batch.reports]
        blocks = reversed(chunks) if is_reversed else iter(chunks)
    else:
        blocks = part.blocks(REPORTS, match, is_reversed=is_reversed)
    for block in blocks:
        yield [(_INDEX.unpack_from(row)[0], row) for row in loops.split(loops.select(block, match))], len(block)


def _entered(parts: Sequence[Part], order_ids: Iterable[int]) -> dict[Part, list[int]]:
    """Orders by the part in which they are entered, unless that is in a gap."""
    entering, found = [part for part in parts if part.summary.first_order_id], dict[Part, list[int]]()
    for order_id in order_ids:
        if place := bisect_right(entering, order_id, key=lambda part: part.summary.first_order_id):
            found.setdefault(entering[place - 1], []).append(order_id)
    return found


def _with_old_orders(view: JournalView, parts: Sequence[Part], order_ids: Sequence[int]) -> Iterable[Part]:
    """The parts that may have reports of orders that were entered before them, the newest first."""
    if not order_ids:
        return []
    later = _overlapping(parts, Match(key=ANY, first_order_id=min(order_ids)))
    return view.having([loops.term(OLD_ORDER, 0, order_id) for order_id in order_ids], reversed(later))


def _later_reports(view: JournalView, account: int | None, ids: list[int], until: int) -> Iterator[dict[int, bytes]]:
    """Reports of these orders by id, part by part.  The last one that comes for an order is its last report."""
    parts = _overlapping(view.parts, Match(key=ANY, last_index=until))

    def look(part: Part, wanted: Sequence[int]) -> dict[int, bytes]:
        found, key = dict.fromkeys(wanted, b""), ANY if account is None else account
        match = Match(key=key, last_index=until, first_order_id=min(wanted), last_order_id=max(wanted))
        for block in part.blocks(REPORTS, match):
            loops.last_of_orders(loops.select(block, match), found)
        return {order_id: report for order_id, report in found.items() if report}

    # Most orders end in the part in which they are entered, and need no search.
    left = {*ids}
    for part, wanted in _entered(parts, ids).items():
        yield (found := look(part, wanted))
        left -= {order_id for order_id, report in found.items() if report[1] not in _OPEN}
    for part in _with_old_orders(view, parts, [*left]):
        yield (found := look(part, [*left]))
        left -= found.keys()
        if not left:
            break


def _find_order(view: JournalView, query: ReportQuery, until: int) -> tuple[bytes, list[Gap]]:
    """The last report of the order that a query names, or nothing, and the gaps that may have a better one."""
    order_id, gaps = query.order_id, list[Gap]()
    if query.cl_ord_id:
        if query.account is None:
            raise InputError("client_id: a client id names an order of one account; give the account")
        match = Match(key=query.account, cl_ord_id=query.cl_ord_id, last_index=until)
        named, _ = _last_named(view, query.account, match)
        gaps = [gap for gap in view.query_gaps if (_index(named) if named else 0) <= gap.after < until]
        if not named or order_id not in (0, _order_id(named)):
            return b"", gaps
        order_id = _order_id(named)
    ids = [order_id] if 0 < order_id <= MAX_INT64 else []
    if found := [later[order_id] for later in _later_reports(view, query.account, ids, until) if later]:
        return found[-1], gaps + _gaps_while_open(view, found[-1:])
    return b"", _within(
        view, view.query_gaps, Match(key=ANY, last_index=until, first_order_id=min(order_id, MAX_INT64))
    )


def _last_named(view: JournalView, account: int, match: Match) -> tuple[bytes, Part | None]:
    """The last matching report with a client id, and its part."""
    parts = reversed(_overlapping(view.parts, match))
    for part in view.having([loops.term(CLIENT_ID, account, match.cl_ord_id)], parts):
        for block in part.blocks(REPORTS, match, is_reversed=True):
            if found := [row for row in loops.split(loops.select(block, match)) if row[0] not in _NAMELESS]:
                return found[-1], part
    return b"", None


def _entry_reports(part: Part, index: int) -> bytes:
    return b"".join([chunk for batch in part.batches(index - 1) if batch.index == index for chunk in batch.reports])


def _index(report: bytes) -> int:
    return int(_INDEX.unpack_from(report)[0])


def trade_ids(rows: Iterable[bytes]) -> list[int]:
    """Those of the fills among full reports."""
    return [_TRADE_ID.unpack_from(row)[0] for row in rows if row[0] == _FILL]


def _order_id(report: bytes) -> int:
    return int(_ORDER_ID.unpack_from(report)[0])


# --- movements -----------------------------------------------------------------------------


def movements(
    view: JournalView, query: ReportQuery, paging: Paging, until: int, asset: int = ANY
) -> Search[Page[Movement]]:
    """Those of an asset, or of all, in the order of the log."""

    def read(part: Part, match: Match, is_reversed: bool) -> Iterator[tuple[list[tuple[int, Movement]], int]]:
        for found, size in _read_reports(part, match, is_reversed):
            rows = (row for _, report in found for row in movements_of(unpack_full_report(report)))
            yield [(row.index, row) for row in rows if asset in (ANY, row.asset)], size

    match = replace(_report_match(query, until), asset=asset)
    page, gaps = yield from _page(view, _report_parts(view, match), match, paging, read)
    # No money has moved at machine level 0.
    return _with_gaps(view, page, [gap for gap in gaps if gap in view.gaps], query)


# --- trades and candles --------------------------------------------------------------------


def trades(view: JournalView, query: TradeQuery, paging: Paging, until: int) -> Search[Page[tuple[int, bytes]]]:
    """Packed trades, each with its instrument."""

    def read(part: Part, match: Match, is_reversed: bool) -> Iterator[tuple[list[tuple[int, tuple[int, bytes]]], int]]:
        # The instruments of a symbol follow each other.
        for number in sorted(query.instruments, reverse=is_reversed):
            one = replace(match, key=number)
            for block in part.blocks(BOOKS, one, is_reversed=is_reversed):
                found = loops.trades(block, one)
                each = (found[at : at + TRADE.size] for at in range(0, len(found), TRADE.size))
                yield [(TRADE.unpack(trade)[3], (number, trade)) for trade in each], len(block)

    match = _match(query, until)
    page, gaps = yield from _page(view, _trade_parts(view, query), match, paging, read)
    return _with_gaps(view, page, gaps, query)


def candles(
    view: JournalView, query: TradeQuery, paging: Paging, until: int, *, interval: int, origin: int = 0
) -> Search[Page[TickCandle]]:
    """Candles by time and instrument.  The limit counts times, and a candle is never divided between pages."""
    origin %= interval

    def start(time: int) -> int:
        return max(-MAX_INT64, min(time + (origin - time) % interval, MAX_INT64))

    match = _match(query, until)
    first = max(match.first_time, _token(paging)[0]) if paging.after else match.first_time
    match = replace(match, first_time=start(first), last_time=start(match.last_time + 1) - 1)
    found, more, scanned = dict[int, dict[int, TickCandle]](), False, 0
    parts = _overlapping(view.parts, match)[:: -1 if paging.newest else 1]
    # The match narrows as soon as the page is full.
    for part in _trade_parts(view, query)(part for part in parts if _overlapping([part], match)):
        yield
        time = _only_interval(part, match, interval, origin)
        for number in query.instruments:
            if time is None:
                _add_candles(found, _fold(part, replace(match, key=number), interval, origin))
            else:
                _add_candles(found, [replace(candle, time=time) for candle in _whole_candle(part, number)])
        scanned += part.summary.size if time is None else _PART_BYTES
        # The last one may go on in the next part.
        limit = min(paging.limit, len(found) - 1) if scanned >= MAX_SCAN_BYTES and not paging.newest else paging.limit
        if 0 < limit < len(found) and (not more or len(found) > paging.limit):
            # From here on, only what belongs to these candles is read.
            times, more = sorted(found, reverse=paging.newest)[:limit], True
            found = {time: found[time] for time in times}
            if paging.newest:
                match = replace(match, first_time=times[-1])
            else:
                match = replace(match, last_time=min(times[-1] + interval - 1, MAX_INT64))
    rows = [candle for time in sorted(found) for _, candle in sorted(found[time].items())]
    page = _with_gaps(view, Page(rows), _within(view, view.query_gaps, match), query)
    if not paging.newest:
        page.next, page.more = _TOKEN.pack(min(rows[-1].time + 1, MAX_INT64), 0) if rows else paging.after, more
    return page


def _trade_parts(view: JournalView, query: TradeQuery) -> _Filter:
    return partial(view.having, [loops.term(TRADES, number) for number in query.instruments])


def _add_candles(found: dict[int, dict[int, TickCandle]], more: Iterable[TickCandle]) -> None:
    for candle in more:
        known = found.setdefault(candle.time, {}).setdefault(candle.instrument, candle)
        if known is not candle:
            earlier, later = sorted((known, candle), key=lambda each: each.first_trade_id)
            earlier.add(later)
            found[candle.time][candle.instrument] = earlier


def _only_interval(part: Part, match: Match, interval: int, origin: int) -> int | None:
    """When the interval begins in which a whole segment lies, if all of it matches."""
    summary = part.summary
    time = summary.min_time - (summary.min_time - origin) % interval
    if (
        isinstance(part, JournalSegment)
        and match.first_time <= time <= summary.max_time <= min(time + interval - 1, match.last_time)
        and summary.until <= match.last_index
        and match.first_trade_id <= summary.first_trade_id
    ):
        return time
    return None


def _fold(part: Part, match: Match, interval: int, origin: int) -> list[TickCandle]:
    packed = b"".join([loops.trades(block, match) for block in part.blocks(BOOKS, match)])
    return [TickCandle(match.key, *fields) for fields in loops.fold(packed, interval, origin)]


# The statistics of a day are asked for again and again.
@lru_cache(maxsize=8192)
def _whole_candle(segment: Part, instrument: int) -> list[TickCandle]:
    return _fold(segment, Match(key=instrument, first_trade_id=1), MAX_INT64, 0)


# --- pages ---------------------------------------------------------------------------------


def _match(query: ReportQuery | TradeQuery, until: int) -> Match:
    return Match(
        key=ANY,
        last_index=until,
        first_time=query.from_time or -MAX_INT64,
        last_time=max(query.to_time - 1, -MAX_INT64) if query.to_time else MAX_INT64,
        # Parts and blocks without a trade have 0 as their last id, and are skipped for any other.
        first_trade_id=min(query.first_trade_id or isinstance(query, TradeQuery), MAX_INT64),
    )


def _token(paging: Paging) -> tuple[int, int]:
    if not paging.after:
        return 0, 0
    if len(paging.after) != _TOKEN.size:
        raise InputError(f"after: {len(paging.after)} bytes are not the field next of a page")
    first, count = _TOKEN.unpack(paging.after)
    return first, count


def _overlapping(parts: Sequence[Part], match: Match) -> list[Part]:
    """The parts that may have matching records, by their summaries."""
    if match.first_order_id:
        # No order has a report before it is entered.
        entered = (place for place, part in enumerate(parts) if 0 < part.summary.first_order_id <= match.first_order_id)
        parts = parts[max(entered, default=0) :]
    return [
        part
        for part in parts
        if (each := part.summary).until >= match.first_index and each.after < match.last_index
        if each.min_time <= match.last_time and each.max_time >= match.first_time
        if each.first_trade_id <= match.last_trade_id and each.last_trade_id >= match.first_trade_id
    ]


def _page(
    view: JournalView, chosen: _Filter, match: Match, paging: Paging, read: _Reader[R], *, needs_row: bool = False
) -> Search[tuple[Page[R], list[Gap]]]:
    """A page of the matching rows, and the gaps that it passes.  With ``needs_row``, it is empty only at the end."""
    index, count = _token(paging)
    match = replace(match, first_index=max(index, 0))
    parts = chosen(_overlapping(view.parts, match)[:: -1 if paging.newest else 1])
    found = list[tuple[int, R]]()
    if paging.newest:
        # The rows that the token skips are the first ones, so they are known only when all are found.
        for part in parts:
            yield
            for rows, _ in read(part, match, True):
                found += reversed(rows)
                if len(found) >= paging.limit and (first := found[paging.limit - 1][0]) > index:
                    page = Page([row for _, row in found[paging.limit - 1 :: -1]])
                    return page, _within(view, view.query_gaps, replace(match, first_index=first))
        found = [row for place, row in enumerate(reversed(found)) if place >= count or row[0] != index]
        return Page([row for _, row in found[-paging.limit :]]), _within(view, view.query_gaps, match)
    to_skip, scanned = count, 0
    page = Page[R]([])
    for part in parts:
        if scanned >= MAX_SCAN_BYTES and (page.rows or not needs_row):
            index, count, page.more = part.summary.after + 1, 0, True
            match = replace(match, last_index=part.summary.after)
            break
        yield
        scanned += _PART_BYTES
        for rows, size in read(part, match, False):
            scanned += size
            for row_index, row in rows:
                if row_index == match.first_index and to_skip > 0:
                    to_skip -= 1
                elif len(page.rows) == paging.limit:
                    page.next, page.more = _TOKEN.pack(index, count), True
                    return page, _within(view, view.query_gaps, replace(match, last_index=index))
                else:
                    page.rows.append(row)
                    index, count = row_index, count + 1 if row_index == index else 1
    page.next = _TOKEN.pack(index, count)
    return page, _within(view, view.query_gaps, match)


# --- gaps ----------------------------------------------------------------------------------


def _within(view: JournalView, gaps: Iterable[Gap], match: Match) -> list[Gap]:
    """The gaps that may have matching records, by what is known of the parts around them."""
    found = [
        gap
        for gap in gaps
        if gap.until >= match.first_index and gap.after < match.last_index
        # The first condition only saves the work of the second.
        if gap.time >= match.first_time and _meets(view.period(gap), match)
    ]
    if found and (match.first_order_id or match.first_trade_id):
        first, last = 0, MAX_INT64
        for each in (part.summary for part in view.parts):
            if 0 < each.first_order_id <= match.first_order_id or 0 < each.first_trade_id <= match.first_trade_id:
                first = each.until
            if each.last_trade_id >= match.last_trade_id:
                last = min(last, each.until)
        found = [gap for gap in found if first <= gap.after < last]
    return found


def _meets(period: tuple[int, int], match: Match) -> bool:
    return period[1] >= match.first_time and period[0] <= match.last_time


def _gaps_while_open(view: JournalView, last: Iterable[bytes]) -> list[Gap]:
    """The gaps behind any of the reports that leaves its order open."""
    first = min((_index(report) for report in last if report[1] in _OPEN), default=MAX_INT64)
    return [gap for gap in view.query_gaps if gap.after >= first]


def _with_gaps(view: JournalView, page: Page[R], gaps: Sequence[Gap], query: ReportQuery | TradeQuery) -> Page[R]:
    """The page with ``complete_since``, unless the sequence of the query goes on without a break across all gaps."""
    if isinstance(query, TradeQuery):
        column, kind, keys = BOOKS, INSTRUMENT, query.instruments
    else:
        column, kind, keys = REPORTS, ACCOUNT, () if query.account is None else (query.account,)
    if gaps and keys:
        parts = [*view.having([loops.term(kind, key) for key in keys], view.parts)]

        def sequences(some: Sequence[Part], *, is_end: bool) -> list[int]:
            return [found for key in keys if (found := sequence_at(some, column, key, is_end=is_end)) is not None]

        def is_harmless(gap: Gap) -> bool:
            before = sequences([part for part in parts if part.summary.after < gap.after], is_end=True)
            behind = sequences([part for part in parts if part.summary.after >= gap.until], is_end=False)
            return max(before, default=0) == min(behind, default=query.sequence)

        gaps = [gap for gap in set(gaps) if gap == view.unnumbered or not is_harmless(gap)]
    page.complete_since = view.complete_since(gaps)
    return page
