# cython: language_level=3, cdivision=True
"""Executes runs of plain commands in C, in the arrays of the typed kernel.

Plain are limit and market orders that are GTC or IOC and have no flags, and the cancels, reductions and replacements
of orders without terms.  The typed kernel is the definition of all commands, and executes all others.

Rules of this file.  A command is checked completely before anything changes.  If it is not plain or not valid, the run
ends in front of it.  Nothing is allocated.  Indexes are not checked, so no number of a command becomes one, except for
an instrument that is in range and for masked hash codes.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.stdint cimport INT64_MAX, int32_t as i32, int64_t as i64, uint8_t as u8

from matchengine.exchange.kernel.codes cimport (
    ACCEPTED, AMEND_REJECTED, BUY, CANCEL, CANCELED, COMMAND_SIZE, DELETED, GTC, IOC, IOC_REMAINDER, LIMIT, LOSE_PLACE,
    MARKET, MARKET_REMAINDER, NEW, OLD_FLAGS, QUANTITY_IS_LEAVES, REDUCE, REDUCED, REPLACE, REPLACED_NEW, REPLACED_PART,
    REPORT_WORDS, SELL, UNKNOWN_ORDER,
)
from matchengine.exchange.kernel.fast_index cimport Hashed, add_name, covers, find, hashed, remove_name
from matchengine.exchange.kernel.fast_levels cimport leave_queue, shrink
from matchengine.exchange.kernel.fast_records cimport has_room, report, sequence_of, update, write
from matchengine.exchange.kernel.fast_state cimport InstrumentRules, Matching, PriceSteps, Run, run_of
from matchengine.exchange.kernel.fast_takers cimport Taker, execute_taker, has_terms, price_at, release
from matchengine.exchange.kernel.matching cimport COMMAND_WORK
from matchengine.exchange.kernel.order_pool cimport ACCOUNT, BEHIND, LEVEL
from matchengine.exchange.kernel.price_levels cimport SIDE

from matchengine.exchange.kernel import matching

cdef extern from *:
    void prefetch "__builtin_prefetch" (const void*)

cdef object MATCHING = matching.Matching

#: A command record; see layout.py.  Packed, because it need not be aligned.
ctypedef packed struct Command:
    u8 type
    u8 way
    u8 how
    u8 flags
    i32 instrument
    i32 account
    i32 invalid
    i64 cl_ord_id
    i64 orig_cl_ord_id
    i64 price
    i64 quantity

#: An open order that a command names.
ctypedef struct Target:
    i64 n
    i64 level
    i64 side
    i64 price
    i64* sequence

cdef enum Outcome:
    #: Nothing has changed, and the typed kernel has to execute the command.
    DECLINED
    DONE
    #: The order of the command is the taker, with which the typed kernel has to go on.
    BEGUN


def run(books):
    """Execute the next commands of the batch; see ``Matching._run_fast_path``."""
    if type(books) is not MATCHING:
        raise TypeError(f"books: {type(books).__name__} is not the compiled Matching")
    execute_commands(<Matching*><void*>books)


cdef inline void execute_commands(Matching* books) noexcept:
    cdef Run run = run_of(books)
    cdef const char* batch = PyBytes_AS_STRING(<object>books.batch)
    cdef i64 last = PyBytes_GET_SIZE(<object>books.batch) - COMMAND_SIZE
    if not (0 <= books.at <= last and covers(run.index, run.orders)):
        return
    cdef Hashed following = look_ahead(&run, <Command*>(batch + books.at))
    cdef Hashed name
    cdef Outcome outcome = DONE
    while outcome == DONE and books.at <= last and books.budget > 0 and has_room(&run):
        name = following
        following = look_ahead(&run, <Command*>(batch + min(books.at + COMMAND_SIZE, last)))
        run.reports.command = books.position << 32
        outcome = execute(&run, <Command*>(batch + books.at), name)
        if outcome != DECLINED:
            books.at += COMMAND_SIZE
            books.position += 1
            books.budget -= COMMAND_WORK
    run.reports.count += (run.reports.used - run.reports.numbered) // REPORT_WORDS
    run.reports.numbered = run.reports.used


cdef inline Hashed look_ahead(Run* run, Command* c) noexcept:
    """The name that a command begins with.  Its bucket is loaded while the command before runs."""
    cdef i64 other = c.orig_cl_ord_id
    cdef i64 cl_ord_id = other ^ ((other ^ c.cl_ord_id) & -<i64>(c.type == NEW))
    cdef Hashed name = hashed(run.names, run.index, c.account, cl_ord_id)
    prefetch(name.head)
    # The processor's own reading ahead stops at each page.  Behind the batch, this has no effect.
    prefetch(c + 16)
    return name


cdef inline Outcome execute(Run* run, Command* c, Hashed name) noexcept:
    cdef i64* sequence = sequence_of(run, c.account)
    if c.invalid != 0 or sequence == NULL:
        return DECLINED
    if c.type == NEW:
        return enter(run, c, name, sequence)
    if c.type == CANCEL or c.type == REPLACE or c.type == REDUCE:
        return amend(run, c, name, sequence)
    return DECLINED


cdef inline bint has_rules(Run* run, i64 instrument) noexcept:
    cdef InstrumentRules* rules = <InstrumentRules*>run.books.rules
    return rules.is_used and (rules.counts[instrument] != 0 or (<PriceSteps*>rules.steps).first[instrument] != 0)


# --- new orders ------------------------------------------------------------------------------

cdef inline Outcome enter(Run* run, Command* c, Hashed name, i64* sequence) noexcept:
    cdef i64 n = run.orders.free
    if n == 0 or not is_plain_order(run, c):
        return DECLINED
    if find(run.index, run.orders, c.account, c.cl_ord_id, name) != 0:
        return DECLINED
    run.books.last_order_id += 1
    run.orders.free = run.orders.links[2 * n + BEHIND]
    run.orders.leaves[n] = c.quantity
    run.orders.cum[n] = 0
    run.orders.cl_ord_id[n] = c.cl_ord_id
    run.orders.order_id[n] = run.books.last_order_id
    run.orders.places[2 * n + ACCOUNT] = c.account
    cdef i64 remainder = MARKET_REMAINDER if c.price == 0 else IOC_REMAINDER * (c.how >> 4 == IOC)
    cdef Taker taker = Taker(n, 2 * <i64>c.instrument + c.way - 1, c.price, remainder, False, name, sequence)
    report(run, sequence, ACCEPTED, n, taker.side, c.price, c.quantity, 0)
    return DONE if execute_taker(run, &taker) else BEGUN


cdef inline bint is_plain_order(Run* run, Command* c) noexcept:
    """Whether a NEW is plain and valid; that its name is free is left to be checked."""
    if c.flags != 0 or c.quantity <= 0 or c.cl_ord_id == 0 or not BUY <= c.way <= SELL:
        return False
    if c.instrument <= 0 or c.instrument > run.books.instruments or has_rules(run, c.instrument):
        return False
    if c.how >> 4 != GTC and c.how >> 4 != IOC:
        return False
    return c.price > 0 if c.how & 0xF == LIMIT else c.how & 0xF == MARKET and c.price == 0


# --- commands on open orders -----------------------------------------------------------------

cdef inline Outcome amend(Run* run, Command* c, Hashed name, i64* sequence) noexcept:
    cdef i64 n = find(run.index, run.orders, c.account, c.orig_cl_ord_id, name)
    if n == 0:
        write(run, AMEND_REJECTED | UNKNOWN_ORDER << 24, c.instrument, c.account, 0, c.cl_ord_id, c.orig_cl_ord_id)
        return DONE
    if has_terms(run, n):
        return DECLINED
    cdef i64 level = run.orders.places[2 * n + LEVEL]
    cdef Target order = Target(n, level, run.levels.links[4 * level + SIDE], price_at(run, level), sequence)
    if c.instrument != 0 and c.instrument != order.side >> 1:
        return DECLINED
    if c.type == REPLACE:
        return replace(run, c, &order)
    if c.flags != 0:
        return DECLINED
    if c.type == CANCEL:
        report(run, sequence, CANCELED, n, order.side, order.price, 0, c.orig_cl_ord_id)
        leave(run, &order)
        release(run, n, True)
        return DONE
    if not 0 < c.quantity < run.orders.leaves[n]:
        return DECLINED
    keep_place(run, c, &order, run.orders.leaves[n] - c.quantity)
    return DONE


cdef inline Outcome replace(Run* run, Command* c, Target* order) noexcept:
    cdef i64 n = order.n
    if c.flags > OLD_FLAGS or c.price <= 0 or c.quantity <= 0 or has_rules(run, order.side >> 1):
        return DECLINED
    cdef i64 leaves = c.quantity if c.flags & QUANTITY_IS_LEAVES else c.quantity - run.orders.cum[n]
    if leaves <= 0 or leaves > INT64_MAX - run.orders.cum[n]:
        return DECLINED
    # Last of all checks, because it changes the order if it succeeds.
    if c.cl_ord_id != 0 and c.cl_ord_id != c.orig_cl_ord_id and not rename(run, c, n):
        return DECLINED
    if c.price == order.price and leaves <= run.orders.leaves[n] and not c.flags & LOSE_PLACE:
        keep_place(run, c, order, leaves)
        return DONE
    leave(run, order)
    run.orders.leaves[n] = leaves
    report_replaced(run, c, order, c.price)
    cdef Taker taker = Taker(n, order.side, c.price, 0, True, Hashed(0, NULL), order.sequence)
    return DONE if execute_taker(run, &taker) else BEGUN


cdef inline bint rename(Run* run, Command* c, i64 n) noexcept:
    """Give an order the new name of a REPLACE; False, and no change, if another order has it."""
    cdef Hashed name = hashed(run.names, run.index, c.account, c.cl_ord_id)
    if find(run.index, run.orders, c.account, c.cl_ord_id, name) != 0:
        return False
    run.orders.cl_ord_id[n] = c.cl_ord_id
    remove_name(run.index, n)
    add_name(run.index, n, name)
    return True


cdef inline void leave(Run* run, Target* order) noexcept:
    update(run, DELETED, order.n, order.side, order.price, run.orders.leaves[order.n], 0)
    leave_queue(run.levels, run.orders, order.level, order.n)


cdef inline void keep_place(Run* run, Command* c, Target* order, i64 leaves) noexcept:
    cdef i64 less = run.orders.leaves[order.n] - leaves
    if less != 0:
        run.orders.leaves[order.n] = leaves
        shrink(run.levels, order.level, less)
        update(run, REDUCED, order.n, order.side, order.price, less, 0)
    report_replaced(run, c, order, order.price)


cdef inline void report_replaced(Run* run, Command* c, Target* order, i64 price) noexcept:
    cdef i64 word = REPLACED_PART if run.orders.cum[order.n] != 0 else REPLACED_NEW
    report(run, order.sequence, word, order.n, order.side, price, run.orders.leaves[order.n], c.orig_cl_ord_id)
