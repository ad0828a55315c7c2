# cython: auto_pickle=False, binding=False, always_allow_keywords=False
"""The core of a book whose orders are in the kernel, which it calls directly.

Rules of this file.  The caller holds the book's lock.  One call into the kernel executes a whole command, so Ctrl-C
cannot leave it half done.
"""

from cpython.bytes cimport PyBytes_AS_STRING
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.stdint cimport INT64_MAX

from matchengine.book.fast_numbers cimport text_of
from matchengine.exchange.kernel cimport texts
from matchengine.exchange.kernel.codes cimport KIND_ORDERS
from matchengine.exchange.kernel.commands cimport next_end
from matchengine.exchange.kernel.records cimport AnswerHeader, Command, Report

from functools import lru_cache

from matchengine.book.core import Core
from matchengine.exchange.codec import pack_answer_header

# Cached, so that books with the same tick size or lot size can share their Decimals.
cdef object shared_values = lru_cache(maxsize=32)(Values)


cdef class CompiledCore:
    """The compiled half of :class:`FastCore`."""

    def __init__(self, engine, last_unnamed, *, floats):
        Core.__init__(self, engine, last_unnamed, floats=floats, new_bare_lock=Lock)
        self.kernel = engine.kernel
        self.requests = Commands(self.commands)
        self.reader = Reader(self.kernel, shared_values(self.prices, floats), shared_values(self.quantities, floats))
        self.midpoints = shared_values(self.half_ticks, floats)
        self.unknown_order = self.decoder.unknown_order()

    # --- for the compiled calls --------------------------------------------------------------

    cdef object send(self, const Request* request, new_cl_ord_id):
        """Execute a command about one order, and return that order."""
        cdef Reports reports
        cdef bint has_attributes = request.attributes.type != 0
        cdef Py_ssize_t size
        cdef const char* characters
        if new_cl_ord_id is not None and request.command.cl_ord_id > <uint64_t> INT64_MAX:
            text = text_of(new_cl_ord_id)
            characters = PyUnicode_AsUTF8AndSize(text, &size)
            texts.add_one(&self.kernel.state, request.command.account, request.command.cl_ord_id, characters, size)
        # The attribute record has the size of a command, and lies directly before it.
        self.kernel.run(&request.command - has_attributes, 1 + has_attributes, self.time, &reports)
        cdef int64_t stated_stop = 0 if request.attributes.trail else request.attributes.stop_price
        trades = self.read_trades(reports, self.time, stated_stop)
        return self.reader.order(reports, trades)

    cdef tuple advance(self, int64_t goal):
        """``clock.advance``, without skipping idle days.  Returns the trades."""
        cdef Reports reports
        cdef tuple trades = ()
        while True:
            self.time = min(max(next_end(&self.kernel.state) or goal, self.time), goal)
            self.engine._time = self.time
            self.kernel.run(NULL, 0, self.time, &reports)
            if self.kernel.notices:
                notices = b"".join(self.kernel.notices)
                trades += self.read_trades(_reports_in(notices), self.time, 0)
            if self.time == goal:
                return trades

    cdef tuple read_trades(self, Reports reports, int64_t time, int64_t stated_stop):
        """Return the trades in the reports, and pass the reports to the reporter, if any."""
        cdef tuple trades = self.reader.trades(reports, time)
        if self.reporter is not None:
            self.reader.add_reports(self.reporter, reports, trades, time, stated_stop)
        return trades

    # --- for the plain calls -----------------------------------------------------------------

    def execute(self, bytes records not None, bytes text not None, /):
        cdef Reports reports
        self.kernel.add_texts(text)
        cdef const Command* first = <const Command*> PyBytes_AS_STRING(records)
        self.kernel.run(first, len(records) // sizeof(Command), self.time, &reports)
        header = pack_answer_header(KIND_ORDERS, reports.count, self.time)
        return header + (<const char*> reports.first)[:reports.count * sizeof(Report)]

    def read_order(self, bytes answer not None, /):
        cdef Reports reports = _reports_in(answer)
        return self.reader.order(reports, self.reader.trades(reports, self.time))

    def report(self, bytes answer not None, int64_t time, int64_t stated_stop=0, /):
        self.read_trades(_reports_in(answer), time, stated_stop)


class FastCore(CompiledCore, Core):
    """``Core`` for an engine whose orders are in the kernel."""


cdef Reports _reports_in(bytes answer) noexcept:
    cdef Reports reports
    reports.first = <const Report*> (PyBytes_AS_STRING(answer) + sizeof(AnswerHeader))
    reports.count = max(len(answer) - <Py_ssize_t> sizeof(AnswerHeader), 0) // sizeof(Report)
    return reports
