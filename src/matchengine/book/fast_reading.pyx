# cython: auto_pickle=False, boundscheck=False, wraparound=False
"""Builds a book's records straight from the kernel's memory, like ``plain_answers.py`` and ``reports.py``.

Rules of this file.  The caller holds the book's lock, so the kernel's rows and reports cannot move during a read.
"""

cimport cython
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM
from cpython.unicode cimport PyUnicode_DecodeASCII
from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.book.fast_numbers cimport Values
from matchengine.book.fast_objects cimport (
    fill_slot, named_tuple_2, named_tuple_4, named_tuple_11, new_record, slots_of,
)
from matchengine.exchange.kernel cimport names, texts
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.kernel cimport Kernel, Reports
from matchengine.exchange.kernel.ladder cimport Level, level_at
from matchengine.exchange.kernel.records cimport Report
from matchengine.exchange.kernel.state cimport State, Text, account_at, instrument_at, key_of, order_at, terms_of

from matchengine.book import plain_answers, records
from matchengine.book.reports import REPORT_TYPES

cdef struct OrderSlots:
    Py_ssize_t order_id, side, price, filled, remaining, status, reason, account, cl_ord_id, trades, stop_price

cdef struct ReportSlots:
    Py_ssize_t order, type, trade, time, reason

cdef object Order = records.Order
cdef object Trade = records.Trade
cdef object OrderReport = records.Report
cdef object PriceLevel = records.PriceLevel
cdef object Depth = records.Depth
cdef OrderSlots ORDER = slots_of(Order)
cdef ReportSlots REPORT = slots_of(OrderReport)
cdef tuple NAMED_SIDES = plain_answers.NAMED_SIDES
# These tables are indexed by a one-byte field of a report.
cdef tuple STATUSES = tuple(map(plain_answers.STATUSES.get, range(256)))
cdef tuple REASON_NAMES = tuple(map(plain_answers.REASON_NAMES.get, range(256)))
cdef tuple TYPES = tuple(map(REPORT_TYPES.get, range(256)))


@cython.final
cdef class Reader:
    """Converts one kernel's ticks, lots and ids into the values that the caller sees."""

    def __cinit__(self, Kernel kernel not None, Values prices not None, Values quantities not None):
        self.kernel = kernel
        self.prices = prices
        self.quantities = quantities

    cdef object order(self, Reports reports, tuple trades):
        """The final state of the order that the first report refers to."""
        if not reports.count:
            raise ValueError("answer: it has no report")
        cdef const Report* own = reports.first + reports.count - 1
        while own.order_id != reports.first.order_id:
            own -= 1
        status = "rejected" if own.exec_type == EXEC_CANCEL_REJECTED else STATUSES[own.ord_status]
        # The kernel's reports carry no stop price.
        cdef int64_t stop = self._terms(own.order_id).stop_price if own.leaves_qty else 0
        return self._order(own, status, REASON_NAMES[own.reason], own.cl_ord_id, trades, stop)

    cdef tuple trades(self, Reports reports, int64_t time):
        cdef const Report* taker = NULL
        cdef const Report* report
        cdef Py_ssize_t fills = 0, made = 0
        for report in reports.first[:reports.count]:
            fills += report.exec_type == EXEC_TRADE
        if not fills:
            return ()
        cdef tuple trades = PyTuple_New(fills // 2)
        for report in reports.first[:reports.count]:
            if report.exec_type != EXEC_TRADE:
                continue
            if taker == NULL:
                taker = report
                continue
            trade = self._trade(taker, report, time)
            Py_INCREF(trade)
            PyTuple_SET_ITEM(trades, made, trade)
            made += 1
            taker = NULL
        return trades

    cdef int add_reports(self, reporter, Reports reports, tuple trades, int64_t time, int64_t stated_stop) except -1:
        """``Reporter.add``, for reports whose trades have been made."""
        cdef list untaken = reporter.untaken
        cdef dict stops = reporter.stops
        cdef set trailing = reporter.trailing
        cdef const Report* report
        cdef const Terms* terms
        cdef Py_ssize_t fills = 0
        cdef uint64_t name
        cdef int64_t stop
        for report in reports.first[:reports.count]:
            if not report.order_id and report.exec_type != EXEC_REJECTED:
                continue
            if report.exec_type in (EXEC_NEW, EXEC_REPLACED):
                terms = self._terms(report.order_id)
                if terms.distance:
                    trailing.add(report.order_id)
                if terms.stop_price or stated_stop:
                    stops[report.order_id] = terms.stop_price or stated_stop
            if (stops or trailing) and (report.exec_type == EXEC_TRIGGERED or not report.leaves_qty):
                stops.pop(report.order_id, None)
                trailing.discard(report.order_id)
            trade = None
            if report.exec_type == EXEC_TRADE:
                trade = trades[fills // 2]
                fills += 1
            reason = REASON_NAMES[report.reason]
            # A rejected amendment's ClOrdID is the id that it requested.  The order still has the OrigClOrdID.
            name = report.orig_cl_ord_id if report.exec_type == EXEC_CANCEL_REJECTED else report.cl_ord_id
            stop = stops.get(report.order_id, 0) if stops else 0
            status = STATUSES[report.ord_status]
            order = self._order(report, status, None if report.leaves_qty else reason, name, (), stop)
            untaken.append(_report(order, TYPES[report.exec_type], trade, time, reason))
        if trades and trailing:
            reporter.report_moved_stops(time)
        return 0

    cdef object open_order(self, const OrderRow* row):
        cdef const State* state = &self.kernel.state
        cdef Report report
        report.order_id = row.order_id
        report.side = row.side
        report.price = row.price
        report.cum_qty = row.cum
        report.leaves_qty = row.leaves
        report.account = account_at(state, row.account).number
        status = STATUSES[STATUS_PARTIALLY_FILLED if row.cum else STATUS_NEW]
        return self._order(&report, status, None, row.cl_ord_id, (), terms_of(state, row).stop_price)

    cdef object depth(self, uint32_t instrument, int64_t most):
        return named_tuple_2(Depth, self._levels(instrument, BUY, most), self._levels(instrument, SELL, most))

    cdef const Terms* _terms(self, uint64_t order_id) noexcept:
        """All zeros if the order is not open, or has no terms."""
        cdef const State* state = &self.kernel.state
        cdef uint32_t slot = names.find_order_id(state, order_id) if state.pools.terms.count else 0
        return terms_of(state, order_at(state, slot))

    cdef object _order(self, const Report* report, status, reason, uint64_t cl_ord_id, tuple trades, int64_t stop):
        order = new_record(Order)
        fill_slot(order, ORDER.order_id, report.order_id)
        fill_slot(order, ORDER.side, NAMED_SIDES[report.side])
        fill_slot(order, ORDER.price, self.prices.of(report.price) if report.price else None)
        fill_slot(order, ORDER.filled, self.quantities.of(report.cum_qty))
        fill_slot(order, ORDER.remaining, self.quantities.of(report.leaves_qty))
        fill_slot(order, ORDER.status, status)
        fill_slot(order, ORDER.reason, reason)
        fill_slot(order, ORDER.account, report.account)
        fill_slot(order, ORDER.cl_ord_id, self._client_id(report.account, cl_ord_id))
        fill_slot(order, ORDER.trades, trades)
        fill_slot(order, ORDER.stop_price, self.prices.of(stop) if stop else None)
        return order

    cdef object _trade(self, const Report* taker, const Report* maker, int64_t time):
        return named_tuple_11(
            Trade,
            taker.trade_id,
            time,
            self.prices.of(taker.last_px),
            self.quantities.of(taker.last_qty),
            None if taker.reason == AUCTION else NAMED_SIDES[taker.side],
            taker.order_id,
            maker.order_id,
            taker.account,
            maker.account,
            self._client_id(taker.account, taker.cl_ord_id),
            self._client_id(maker.account, maker.cl_ord_id),
        )

    cdef object _client_id(self, uint32_t account, uint64_t number):
        if number <= <uint64_t> INT64_MAX:
            return number if number else None
        # The numbers that the book makes up for orders without an id are in the same range as those of texts.
        if not self.kernel.state.pools.texts.count:
            return None
        cdef const Text* text = texts.find(&self.kernel.state, account, number)
        return PyUnicode_DecodeASCII(text.characters, text.size, NULL) if text.size else None

    cdef list _levels(self, uint32_t instrument, uint8_t side, int64_t most):
        cdef uint32_t slot = instrument_at(&self.kernel.state, instrument).book[side].best
        cdef const Level* level
        cdef list levels = []
        named_side = NAMED_SIDES[side]
        while slot and most:
            level = level_at(&self.kernel.state.pools.ladders, slot)
            price = self.prices.of(key_of(side, level.key))
            quantity = self.quantities.of_sum(level.shown)
            levels.append(named_tuple_4(PriceLevel, named_side, price, quantity, level.count))
            slot = level.worse
            most -= 1
        return levels


cdef inline object _report(order, kind, trade, int64_t time, reason):
    report = new_record(OrderReport)
    fill_slot(report, REPORT.order, order)
    fill_slot(report, REPORT.type, kind)
    fill_slot(report, REPORT.trade, trade)
    fill_slot(report, REPORT.time, time)
    fill_slot(report, REPORT.reason, reason)
    return report
