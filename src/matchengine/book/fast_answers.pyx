"""``plain_answers.py``, compiled.  In plain Python, to read an order's reports takes far longer than to match it."""

from cpython.bytes cimport PyBytes_AsString
from libc.stdint cimport INT64_MAX, uint64_t

from matchengine.exchange.kernel.codes cimport AUCTION, EXEC_CANCEL_REJECTED, EXEC_TRADE
from matchengine.exchange.kernel.records cimport AnswerHeader, Report

from matchengine.book import plain_answers, records

cdef object Order = records.Order
cdef object Trade = records.Trade
cdef tuple NAMED_SIDES = plain_answers.NAMED_SIDES
cdef dict STATUSES = plain_answers.STATUSES
cdef dict REASON_NAMES = plain_answers.REASON_NAMES
# It skips the constructor of a named tuple, which is written in Python.
cdef object new_tuple = tuple.__new__


def read_order(decoder, bytes answer not None, time):
    if <size_t> len(answer) < sizeof(AnswerHeader) + sizeof(Report):
        raise ValueError("answer: it has no report")
    cdef size_t count = (len(answer) - sizeof(AnswerHeader)) // sizeof(Report)
    cdef const Report* first = <const Report*> (PyBytes_AsString(answer) + sizeof(AnswerHeader))
    cdef const Report* own = first
    cdef const Report* taker = NULL
    cdef const Report* report
    cdef uint64_t last_unnamed = decoder.last_unnamed
    cdef list trades = []
    # Cython 3.3 never finishes inferring the type of a tuple of const fields.
    cdef tuple fields
    prices = decoder.prices
    quantities = decoder.quantities
    for report in first[:count]:
        if report.order_id == first.order_id:
            own = report
        if report.exec_type != EXEC_TRADE:
            continue
        if taker == NULL:
            taker = report
            continue
        fields = (
            taker.trade_id,
            time,
            prices[taker.last_px],
            quantities[taker.last_qty],
            None if taker.reason == AUCTION else NAMED_SIDES[taker.side],
            taker.order_id,
            report.order_id,
            taker.account,
            report.account,
            _client_id(decoder, taker, last_unnamed),
            _client_id(decoder, report, last_unnamed),
        )
        trades.append(new_tuple(Trade, fields))
        taker = NULL
    return Order(
        own.order_id,
        NAMED_SIDES[own.side],
        prices[own.price] if own.price else None,
        quantities[own.cum_qty],
        quantities[own.leaves_qty],
        "rejected" if own.exec_type == EXEC_CANCEL_REJECTED else STATUSES[own.ord_status],
        REASON_NAMES[own.reason],
        own.account,
        _client_id(decoder, own, last_unnamed),
        tuple(trades),
    )


cdef object _client_id(decoder, const Report* report, uint64_t last_unnamed):
    if 0 < report.cl_ord_id <= <uint64_t> INT64_MAX:
        return report.cl_ord_id
    return None if report.cl_ord_id <= last_unnamed else decoder.client_id(report.account, report.cl_ord_id)
