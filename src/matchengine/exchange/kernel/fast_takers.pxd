"""An order trades, and then rests or ends, as in trading.py.

Rules of this file.  The typed kernel can take over before each fill and before the order rests.  It does so where the
budget of the step is used, where something has to grow, and at an order with terms.
"""

from libc.stdint cimport INT64_MAX, int32_t as i32, int64_t as i64

from matchengine.exchange.kernel.codes cimport ADDED, CANCELED, TRADED, TRADED_FULL, TRADED_PART
from matchengine.exchange.kernel.fast_index cimport Hashed, add, remove
from matchengine.exchange.kernel.fast_levels cimport join_queue, leave_queue, level_at, meeting, shrink
from matchengine.exchange.kernel.fast_records cimport add_fill, has_room, note_trade, report, sequence_of, update
from matchengine.exchange.kernel.fast_state cimport Run
from matchengine.exchange.kernel.order_pool cimport ACCOUNT, BEHIND
from matchengine.exchange.kernel.trading cimport LEVEL_WORK

#: An order that stands in no queue.  Most fields are those of ``Trading.start``.
ctypedef struct Taker:
    i64 n
    i64 side
    i64 price
    i64 remainder
    bint is_named
    #: Its name, if that is not in the index yet.
    Hashed name
    i64* sequence


cdef inline bint execute_taker(Run* run, Taker* taker) noexcept:
    """Let a taker trade and settle; False if the typed kernel has to go on with it."""
    cdef i64 price = taker.price if taker.price != 0 or taker.side & 1 else INT64_MAX
    # Negative for a bid.  Without a branch, because the processor cannot predict the side.
    cdef i64 limit = price * (2 * (taker.side & 1) - 1)
    if trade(run, taker, limit) and settle(run, taker, limit):
        return True
    run.books.taker = taker.n
    run.books.side = taker.side
    run.books.price = taker.price
    run.books.remainder = taker.remainder
    run.books.is_named = taker.is_named
    return False


cdef inline bint trade(Run* run, Taker* taker, i64 limit) noexcept:
    """Trade until the taker has nothing left or meets no order; False if it has to stop before that."""
    cdef i64 level = meeting(run.levels, taker.side ^ 1, limit)
    cdef i64 reached = 0
    cdef i64 maker
    cdef i64* sequence
    while level != 0:
        maker = run.levels.first[level]
        sequence = sequence_of(run, run.orders.places[2 * maker + ACCOUNT])
        if run.books.budget <= 0 or sequence == NULL or has_terms(run, maker) or not has_room(run):
            return False
        run.books.budget -= 1 + LEVEL_WORK * (level != reached)
        reached = level
        fill(run, taker, level, maker, sequence)
        if run.orders.leaves[taker.n] == 0:
            break
        level = meeting(run.levels, taker.side ^ 1, limit)
    return True


cdef inline void fill(Run* run, Taker* taker, i64 level, i64 maker, i64* sequence) noexcept:
    """One trade with the first order of a level; ``sequence`` is that of its account."""
    cdef i64 side = taker.side ^ 1
    cdef i64 price = price_at(run, level)
    cdef i64 quantity = min(run.orders.leaves[taker.n], run.orders.leaves[maker])
    cdef i64 wanted = run.orders.leaves[taker.n] - quantity
    cdef i64 left = run.orders.leaves[maker] - quantity
    cdef i64 trade_id = run.books.last_trade_id + 1
    run.books.last_trade_id = trade_id
    run.orders.leaves[taker.n] = wanted
    run.orders.cum[taker.n] += quantity
    run.orders.cum[maker] += quantity
    cdef i64* words = report(run, taker.sequence, traded(wanted), taker.n, taker.side, taker.price, wanted, 0)
    add_fill(words, trade_id, price, quantity)
    words = report(run, sequence, traded(left), maker, side, price, left, 0)
    add_fill(words, trade_id, price, quantity)
    update(run, TRADED, maker, side, price, quantity, trade_id)
    note_trade(run, side >> 1, price, quantity)
    if left != 0:
        run.orders.leaves[maker] = left
        shrink(run.levels, level, quantity)
    else:
        leave_queue(run.levels, run.orders, level, maker)
        release(run, maker, True)


cdef inline bint settle(Run* run, Taker* taker, i64 limit) noexcept:
    """End the taker, or let it rest; False, and no change, if there is no room for its level or its tally."""
    cdef i64 n = taker.n
    cdef i64 leaves = run.orders.leaves[n]
    if leaves == 0 or taker.remainder != 0:
        if leaves != 0:
            report(run, taker.sequence, CANCELED | taker.remainder << 24, n, taker.side, taker.price, 0, 0)
        release(run, n, taker.is_named)
        return True
    cdef i64 level = level_at(run.levels, taker.side, limit)
    if level == 0 or not join_queue(run.levels, run.orders, level, n):
        return False
    if not taker.is_named:
        add(run.index, run.orders, n, taker.name)
    update(run, ADDED, n, taker.side, taker.price, leaves, 0)
    return True


cdef inline void release(Run* run, i64 n, bint is_named) noexcept:
    """Forget an order that stands in no queue."""
    if is_named:
        remove(run.index, run.orders, n)
    run.orders.links[2 * n + BEHIND] = <i32>run.orders.free
    run.orders.free = n


cdef inline bint has_terms(Run* run, i64 n) noexcept:
    return run.books.special != 0 and run.orders.terms[n] != 0


cdef inline i64 price_at(Run* run, i64 level) noexcept:
    cdef i64 key = run.levels.key[level]
    return -key if key < 0 else key


cdef inline i64 traded(i64 leaves) noexcept:
    return TRADED_PART if leaves != 0 else TRADED_FULL
