# cython: auto_pickle=False, boundscheck=False, wraparound=False
"""Builds a book's records straight from the kernel's memory, like ``plain_answers.py`` and ``reports.py``.

Rules of this file.  The caller holds the book's lock, so the kernel's rows and reports cannot move during a read.
"""

cimport cython
from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t, uint64_t

from matchengine.book.fast_numbers cimport Values
from matchengine.book.fast_objects cimport call_11, new_named_tuple, pack_2, pack_4, pack_11
from matchengine.exchange.kernel cimport texts
from matchengine.exchange.kernel.codes cimport AUCTION, BUY, EXEC_CANCEL_REJECTED, EXEC_REJECTED, EXEC_TRADE, SELL
from matchengine.exchange.kernel.kernel cimport Kernel, Reports
from matchengine.exchange.kernel.ladder cimport Level, level_at
from matchengine.exchange.kernel.records cimport Report
from matchengine.exchange.kernel.state cimport Text, instrument_at, key_of

from matchengine.book import plain_answers, records
from matchengine.book.reports import REPORT_TYPES

cdef object Order = records.Order
cdef object Trade = records.Trade
cdef object OrderReport = records.Report
cdef object PriceLevel = records.PriceLevel
cdef object Depth = records.Depth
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
        return self._order(own, status, REASON_NAMES[own.reason], own.cl_ord_id, trades)

    cdef tuple trades(self, Reports reports, int64_t time):
        cdef const Report* taker = NULL
        cdef const Report* report
        cdef list trades = None
        for report in reports.first[:reports.count]:
            if report.exec_type != EXEC_TRADE:
                continue
            if taker == NULL:
                taker = report
                continue
            if trades is None:
                trades = []
            trades.append(self._trade(taker, report, time))
            taker = NULL
        return () if trades is None else tuple(trades)

    cdef int add_reports(self, list taken, Reports reports, tuple trades, int64_t time) except -1:
        """Append a ``Report`` to ``taken`` for each report about an order.  None of the orders may be a stop."""
        cdef const Report* report
        cdef Py_ssize_t fills = 0
        cdef uint64_t name
        for report in reports.first[:reports.count]:
            if not report.order_id and report.exec_type != EXEC_REJECTED:
                continue
            trade = None
            if report.exec_type == EXEC_TRADE:
                trade = trades[fills // 2]
                fills += 1
            reason = REASON_NAMES[report.reason]
            # A rejected amendment's ClOrdID is the id that it requested.  The order still has the OrigClOrdID.
            name = report.orig_cl_ord_id if report.exec_type == EXEC_CANCEL_REJECTED else report.cl_ord_id
            order = self._order(report, STATUSES[report.ord_status], None if report.leaves_qty else reason, name, ())
            taken.append(OrderReport(order, TYPES[report.exec_type], trade, time, reason))
        return 0

    cdef object depth(self, uint32_t instrument, int64_t most):
        return new_named_tuple(Depth, pack_2(self._levels(instrument, BUY, most), self._levels(instrument, SELL, most)))

    cdef object _order(self, const Report* report, status, reason, uint64_t cl_ord_id, tuple trades):
        return call_11(
            Order,
            report.order_id,
            NAMED_SIDES[report.side],
            self.prices.of(report.price) if report.price else None,
            self.quantities.of(report.cum_qty),
            self.quantities.of(report.leaves_qty),
            status,
            reason,
            report.account,
            self._client_id(report.account, cl_ord_id),
            trades,
            None,
        )

    cdef object _trade(self, const Report* taker, const Report* maker, int64_t time):
        fields = pack_11(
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
        return new_named_tuple(Trade, fields)

    cdef object _client_id(self, uint32_t account, uint64_t number):
        if number <= <uint64_t> INT64_MAX:
            return number if number else None
        cdef const Text* text = texts.find(&self.kernel.state, account, number)
        return text.characters[:text.size].decode("ascii") if text.size else None

    cdef list _levels(self, uint32_t instrument, uint8_t side, int64_t most):
        cdef uint32_t slot = instrument_at(&self.kernel.state, instrument).book[side].best
        cdef const Level* level
        cdef list levels = []
        named_side = NAMED_SIDES[side]
        while slot and most:
            level = level_at(&self.kernel.state.pools.ladders, slot)
            price = self.prices.of(key_of(side, level.key))
            quantity = self.quantities.of_sum(level.shown)
            levels.append(new_named_tuple(PriceLevel, pack_4(named_side, price, quantity, level.count)))
            slot = level.worse
            most -= 1
        return levels
