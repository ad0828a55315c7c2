# The reports, steps and trades that a ``Match`` asks for, and the candles of trades.

from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.codes cimport BUY, CROSSED, HAS_FEE_ROUNDING, HAS_MOVEMENT, HAS_SETTLEMENT, SELL
from matchengine.exchange.kernel.records cimport (
    BookUpdate, FullReport, Movement, PublicTrade, Report, ReportedBalance, Settlement, Sum, add_to, integer_of,
    uint128_t,
)
from matchengine.venue.journal.columns cimport *

# The fields of a ``Match`` that hold for both columns.
cdef struct Range:
    int64_t key, first_sequence, first_index, last_index, first_time, last_time, first_trade_id, last_trade_id


cdef inline Range range_of(match) except *:
    return Range(
        match.key, match.first_sequence, match.first_index, match.last_index, match.first_time, match.last_time,
        match.first_trade_id, match.last_trade_id,
    )


cdef inline bint _is_within(const Range* wanted, const Position* position) noexcept:
    return (
        position.sequence >= wanted.first_sequence
        and wanted.first_index <= position.index <= wanted.last_index
        and wanted.first_time <= position.time <= wanted.last_time
    )


cdef inline bint _moves(Record record, int64_t asset) noexcept:
    cdef uint8_t parts = (<const FullReport*> record).description.parts
    cdef bint is_settled = parts & HAS_SETTLEMENT != 0, has_movement = parts & HAS_MOVEMENT != 0
    cdef Py_ssize_t end = size_of(record, REPORTS) - sizeof(uint64_t) * (parts & HAS_FEE_ROUNDING != 0)
    cdef Py_ssize_t settlement = end - sizeof(Movement) * has_movement - sizeof(Settlement) * is_settled
    cdef Py_ssize_t balance = settlement - sizeof(ReportedBalance)
    if not (is_settled or has_movement) or balance < min_size(REPORTS):
        return False
    return (
        asset == ANY
        or asset == (<const ReportedBalance*> (record + balance)).asset
        or (is_settled and asset == (<const Settlement*> (record + settlement)).received_asset)
    )


cdef inline bytes selected_reports(bytes records, match):
    cdef Range wanted = range_of(match)
    cdef int64_t account = match.account, exec_type = match.exec_type, key
    cdef int64_t first_order_id = match.first_order_id, last_order_id = match.last_order_id
    cdef uint64_t cl_ord_id = match.cl_ord_id
    cdef bint must_move = match.asset is not None
    cdef int64_t asset = match.asset or 0
    cdef bytes instruments = <bytes?> match.instruments, out = blank(len(records))
    cdef Py_ssize_t size, found = 0, numbers = len(instruments)
    cdef Record at = start_of(records), end = at + len(records)
    cdef const uint8_t* is_wanted = start_of(instruments)
    cdef uint8_t* copies = start_of(out)
    cdef const Report* report
    while at < end:
        size = checked_size(at, end, REPORTS)
        key, report = key_of(at, REPORTS), report_of(at)
        if (
            (key == wanted.key or (wanted.key == ANY and key != UNNUMBERED))
            and first_order_id <= <int64_t> report.order_id <= last_order_id
            and (not cl_ord_id or cl_ord_id == report.cl_ord_id)
            and (exec_type == ANY or exec_type == report.exec_type)
            and _is_within(&wanted, position_of(at, REPORTS))
            and wanted.first_trade_id <= trade_id_of(at, REPORTS) <= wanted.last_trade_id
            and (account == ANY or account == report.account)
            and (not numbers or (report.instrument < numbers and is_wanted[report.instrument]))
            and (not must_move or _moves(at, asset))
        ):
            memcpy(copies + found, at, size)
            found += size
        at += size
    return records if found == len(records) else copy_of(copies, found)


cdef inline Record end_of_books(bytes records) except NULL:
    require_whole(len(records) % sizeof(BookUpdate) == 0)
    return start_of(records) + len(records)


cdef inline const Mark* next_step(Record* at, Record end, const Range* wanted) noexcept:
    """The next matching mark, or NULL; ``at`` moves to the end of its updates."""
    cdef Record mark = at[0]
    while mark < end and not (
        key_of(mark, BOOKS) == wanted.key and position_of(mark, BOOKS) and _is_within(wanted, position_of(mark, BOOKS))
    ):
        mark += sizeof(BookUpdate)
    if mark == end:
        return NULL
    at[0] = mark + sizeof(Mark)
    while at[0] < end and not position_of(at[0], BOOKS) and key_of(at[0], BOOKS) == wanted.key:
        at[0] += sizeof(BookUpdate)
    return <const Mark*> mark


cdef inline bytes selected_trades(bytes records, match):
    cdef Range wanted = range_of(match)
    cdef Record at = start_of(records), end = end_of_books(records)
    cdef const Mark* mark = next_step(&at, end, &wanted)
    cdef const BookUpdate* update
    cdef bytes out = blank(len(records) // sizeof(BookUpdate) * sizeof(PublicTrade))
    cdef PublicTrade* trade = <PublicTrade*> start_of(out)
    while mark:
        update = <const BookUpdate*> (mark + 1)
        while <Record> update < at:
            if is_trade(<Record> update) and wanted.first_trade_id <= <int64_t> update.trade_id <= wanted.last_trade_id:
                memset(trade, 0, sizeof(PublicTrade))
                trade.trade_id, trade.price, trade.quantity = update.trade_id, update.price, update.quantity
                trade.index, trade.time = mark.position.index, mark.position.time
                trade.taker_side = 0 if update.action == CROSSED else BUY + SELL - update.side
                trade += 1
            update += 1
        mark = next_step(&at, end, &wanted)
    return copy_of(start_of(out), <uint8_t*> trade - start_of(out))


cdef inline object _value_of(Sum total):
    return <object> total.high << 128 | integer_of(total.low)


cdef inline list candles_of(bytes packed, int64_t interval, int64_t origin):
    require_whole(len(packed) % sizeof(PublicTrade) == 0)
    cdef const PublicTrade* trade = <const PublicTrade*> start_of(packed)
    cdef const PublicTrade* end = trade + len(packed) // sizeof(PublicTrade)
    cdef const PublicTrade* first
    cdef int64_t high, low
    cdef uint64_t offset
    cdef uint128_t notional
    cdef Sum[4] sums
    cdef list found = []
    while trade < end:
        first, high, low = trade, trade.price, trade.price
        offset = (<object> first.time - origin) % <object> interval
        memset(sums, 0, sizeof(sums))
        while trade < end and <uint64_t> trade.time - <uint64_t> first.time + offset < <uint64_t> interval:
            high, low = max(high, trade.price), min(low, trade.price)
            notional = <uint128_t> <uint64_t> trade.price * <uint64_t> trade.quantity
            add_to(&sums[0], <uint64_t> trade.quantity)
            add_to(&sums[1], notional)
            if trade.taker_side == BUY:
                add_to(&sums[2], <uint64_t> trade.quantity)
                add_to(&sums[3], notional)
            trade += 1
        found.append([
            <object> first.time - offset, first.price, high, low, (trade - 1).price, trade - first, first.trade_id,
            (trade - 1).trade_id, _value_of(sums[0]), _value_of(sums[1]), _value_of(sums[2]), _value_of(sums[3]),
        ])
    return found
