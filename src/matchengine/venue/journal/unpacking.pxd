# Full reports as the objects of matchengine.exchange.full_reports, which gateways make for every order.
#
# Rules of this file.  ``plain`` is that module.  It unpacks the records with attributes or a movement, which are few,
# and decides what is wrong with those that are not as the kernel writes them.

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport *
from matchengine.venue.journal.columns cimport Record, start_of


cdef inline list full_reports_in(bytes records, plain):
    cdef Record first = start_of(records)
    cdef Py_ssize_t at = 0, total = len(records)
    cdef list found = []
    while at < total:
        if _is_usual(first + at, total - at):
            found.append(_unpacked(first + at, plain))
        else:
            found.append(plain.unpack_full_report(records, at))
        at += (<const FullReport*> (first + at)).size
    return found


cdef inline bint _is_usual(Record record, Py_ssize_t left) noexcept:
    """Whether a record is whole, has no rare part, and has just the size of its parts."""
    cdef const FullReport* full = <const FullReport*> record
    if left < <Py_ssize_t> sizeof(FullReport) or left < full.size:
        return False
    cdef uint8_t parts = full.description.parts
    if parts & (HAS_ATTRIBUTES | HAS_MOVEMENT):
        return False
    cdef size_t size = sizeof(FullReport)
    size += sizeof(Notional) if parts & HAS_NOTIONAL else 0
    size += sizeof(Booking) if parts & HAS_BOOKING else 0
    if parts & HAS_TEXTS:
        if size + 2 > full.size:
            return False
        size += _size_of_texts(record + size)
    size += sizeof(ReportedBalance) if parts & HAS_BALANCE else 0
    size += sizeof(Settlement) if parts & HAS_SETTLEMENT else 0
    size += sizeof(uint64_t) if parts & HAS_FEE_ROUNDING else 0
    return size == full.size


cdef inline size_t _size_of_texts(Record texts) noexcept:
    """Two lengths, two texts, and zeros up to a multiple of 8."""
    return (2 + texts[0] + texts[1] + 7) & ~7


cdef inline object _unpacked(Record record, plain):
    cdef const FullReport* full = <const FullReport*> record
    cdef const Report* report = &full.report
    cdef uint8_t parts = full.description.parts
    cdef Record at = record + sizeof(FullReport)
    cdef const ReportedBalance* held
    cdef uint32_t fee_rounding = 0
    notional = fee = position = balance = settlement = None
    text = orig_text = ""
    if parts & HAS_NOTIONAL:
        notional = integer_of((<const Notional*> at).value)
        at += sizeof(Notional)
    if parts & HAS_BOOKING:
        fee = integer_of((<const Booking*> at).fee)
        position = <object> <int64_t> (<const Booking*> at).position.high << 128
        position |= integer_of((<const Booking*> at).position.low)
        at += sizeof(Booking)
    if parts & HAS_TEXTS:
        text = (<const char*> at + 2)[:at[0]].decode("ascii")
        orig_text = (<const char*> at + 2 + at[0])[:at[1]].decode("ascii")
        at += _size_of_texts(at)
    if parts & HAS_BALANCE:
        held = <const ReportedBalance*> at
        balance = plain.BalancePart(held.asset, integer_of(held.free), integer_of(held.locked))
        at += sizeof(ReportedBalance)
    if parts & HAS_SETTLEMENT:
        settlement = _settlement(<const Settlement*> at, plain)
        at += sizeof(Settlement)
    if parts & HAS_FEE_ROUNDING:
        fee_rounding = (<const uint32_t*> at)[0]
    return plain.FullReport(
        report.exec_type, report.ord_status, report.side, report.reason,
        report.command, report.instrument, report.account,
        report.order_id, report.cl_ord_id, report.orig_cl_ord_id, report.trade_id,
        report.price, report.last_px, report.last_qty, report.leaves_qty, report.cum_qty,
        full.sequence, full.index, full.time, full.order_qty, full.entry_time,
        full.description.ord_type, full.description.time_in_force, full.description.flags, full.liquidity,
        notional, fee, position, None, text, orig_text, balance, settlement, None, fee_rounding,
    )


cdef inline object _settlement(const Settlement* settled, plain):
    # A rebate is below 0.
    fee = <object> <int64_t> (settled.fee >> 64) << 64 | <object> <uint64_t> settled.fee
    return plain.SettlementPart(
        integer_of(settled.paid), integer_of(settled.received), fee, settled.fee_asset, settled.received_asset,
        integer_of(settled.free), integer_of(settled.locked),
    )
