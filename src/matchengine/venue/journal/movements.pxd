# The packed movements of full reports, by the rules of matchengine.exchange.movements.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel.codes cimport EXEC_TRADE_CANCEL, HAS_BALANCE, HAS_MOVEMENT, HAS_SETTLEMENT
from matchengine.exchange.kernel.records cimport FullReport, Movement, ReportedBalance, Settlement, uint128_t
from matchengine.venue.journal.columns cimport ANY, REPORTS, Record, blank, checked_size, copy_of, start_of
from matchengine.venue.journal.parts cimport part_of

# Amounts are in two's complement.
cdef packed struct MovementRow:
    uint32_t account, asset, instrument, other_account
    uint64_t sequence, index
    int64_t time
    uint64_t order_id, trade_id, number
    uint128_t amount, balance, reserved
    uint8_t kind, has_other_account, source_size
    uint8_t padding[5]
    char source[16]

# The values of MovementKind.
cdef enum:
    KIND_TRANSFER = 2, KIND_WITHDRAWAL_RESERVED = 3, KIND_WITHDRAWAL_POSTED = 4, KIND_WITHDRAWAL_VOIDED = 5
    KIND_FEE = 6, KIND_BUST = 7, KIND_COVER = 8, KIND_TRADE = 9


cdef inline bytes movements_in(bytes records, int64_t asset):
    cdef Record at = start_of(records), end = at + len(records)
    # No record with three rows is shorter than this.
    cdef Py_ssize_t shortest = sizeof(FullReport) + sizeof(ReportedBalance) + sizeof(Movement)
    cdef bytes out = blank(len(records) // shortest * 3 * sizeof(MovementRow))
    cdef MovementRow* found = <MovementRow*> start_of(out)
    cdef MovementRow[3] rows
    cdef Py_ssize_t size, count = 0, place
    while at < end:
        size = checked_size(at, end, REPORTS)
        for place in range(_write_rows(at, rows)):
            if asset == ANY or asset == rows[place].asset:
                found[count] = rows[place]
                count += 1
        at += size
    return copy_of(found, count * sizeof(MovementRow))


cdef inline Py_ssize_t _write_rows(Record record, MovementRow* rows) except -1:
    """Write the rows of one report, and return their number."""
    cdef Py_ssize_t balance = part_of(record, HAS_BALANCE)
    cdef Py_ssize_t settlement = part_of(record, HAS_SETTLEMENT), movement = part_of(record, HAS_MOVEMENT)
    if not balance or not (settlement or movement):
        return 0
    cdef const FullReport* full = <const FullReport*> record
    cdef const ReportedBalance* held = <const ReportedBalance*> (record + balance)
    memset(rows, 0, sizeof(MovementRow))
    rows.account = full.report.account
    rows.instrument = full.report.instrument
    rows.sequence = full.sequence
    rows.index = full.index
    rows.time = full.time
    rows.order_id = full.report.order_id
    rows.trade_id = full.report.trade_id
    if settlement:
        return _settled(rows, held, <const Settlement*> (record + settlement), full.report.exec_type == EXEC_TRADE_CANCEL)
    _moved(rows, held, <const Movement*> (record + movement))
    return 1


cdef inline void _change(MovementRow* row, uint32_t asset, uint8_t kind, uint128_t amount) noexcept:
    row.asset = asset
    row.kind = kind
    row.amount = amount


cdef inline void _moved(MovementRow* row, const ReportedBalance* held, const Movement* moved) noexcept:
    _change(row, held.asset, moved.kind, <uint128_t> moved.amount)
    row.balance = held.free + held.locked
    if moved.kind in (KIND_WITHDRAWAL_RESERVED, KIND_WITHDRAWAL_VOIDED):
        row.reserved = ~row.amount + 1
        row.amount = 0
    elif moved.kind == KIND_WITHDRAWAL_POSTED:
        row.reserved = row.amount
    elif moved.kind in (KIND_TRANSFER, KIND_FEE, KIND_COVER):
        row.has_other_account = True
        row.other_account = moved.other_account
    row.number = moved.number
    row.source_size = min(moved.source_size, sizeof(row.source))
    memcpy(row.source, moved.source, row.source_size)


cdef inline Py_ssize_t _settled(
    MovementRow* rows, const ReportedBalance* paying, const Settlement* settled, bint is_bust
) noexcept:
    cdef uint8_t kind = KIND_BUST if is_bust else KIND_TRADE
    cdef bint is_fee_first = is_bust and settled.fee < 0
    cdef Py_ssize_t count = 3 if settled.fee else 2, place
    rows[1] = rows[0]
    rows[2] = rows[0]
    _change(rows + is_fee_first, paying.asset, kind, ~settled.paid + 1)
    _change(rows + is_fee_first + 1, settled.received_asset, kind, settled.received)
    _change(rows + (0 if is_fee_first else 2), settled.fee_asset, KIND_FEE, ~(<uint128_t> settled.fee) + 1)
    cdef uint128_t paid_balance = paying.free + paying.locked, received_balance = settled.free + settled.locked
    cdef uint128_t* balance
    for place in reversed(range(count)):
        balance = &received_balance if rows[place].asset == settled.received_asset else &paid_balance
        rows[place].balance = balance[0]
        balance[0] -= rows[place].amount
    return count
