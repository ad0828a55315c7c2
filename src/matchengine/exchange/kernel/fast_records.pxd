"""Reports with their numbers, book updates, and the statistics of the day.

As in reports.py, sequences.py, book_updates.py and day_statistics.py.  No buffer or table grows here.
"""

from libc.stdint cimport INT64_MAX, int64_t as i64, uint32_t as u32, uint64_t as u64

from matchengine.exchange.kernel.codes cimport REPORT_WORDS
from matchengine.exchange.kernel.day_statistics cimport DAY, FIELDS, HIGH, LOW, OPEN, VOLUME
from matchengine.exchange.kernel.fast_state cimport DayStatistics, NumberTable, Run
from matchengine.exchange.kernel.order_pool cimport ACCOUNT


cdef inline bint has_room(Run* run) noexcept:
    """Whether four more reports and seven more updates fit."""
    return run.reports.used <= run.reports.room and run.updates.used <= run.updates.room


cdef inline i64* sequence_of(Run* run, i64 account) noexcept:
    """Where the number of an account's last report is; NULL if it has had none, and so has no slot."""
    if account == run.account:
        return run.sequence
    cdef NumberTable* table = <NumberTable*>run.sequences.accounts
    cdef i64 code = (account * table.multiplier) >> 24
    cdef i64 at = code & table.mask
    cdef i64 entry = table.heads[at if at < table.buckets else code & (table.mask >> 1)]
    cdef i64 slot = <u32>entry
    if entry >> 32 != account:
        slot = table.next[slot]
        while slot != 0 and table.numbers[slot] != account:
            slot = table.next[slot]
    run.account = account
    run.sequence = &run.sequences.of_slots[slot] if slot != 0 else NULL
    return run.sequence


cdef inline i64* write(Run* run, i64 word, i64 instrument, i64 account, i64 order_id, i64 cl_ord_id, i64 orig) noexcept:
    """Add a report; returns its words, of which the last six are still 0."""
    cdef i64* words = &run.reports.words[run.reports.used]
    run.reports.used += REPORT_WORDS
    words[0] = word | run.reports.command
    words[1] = <u32>instrument | <u64>account << 32
    words[2] = order_id
    words[3] = cl_ord_id
    words[4] = orig
    words[5] = words[6] = words[7] = words[8] = words[9] = words[10] = 0
    if word >> 24 != 0:
        run.reports.reasons[word >> 24] += 1
    return words


cdef inline i64* report(Run* run, i64* sequence, i64 word, i64 n, i64 side, i64 price, i64 leaves, i64 orig) noexcept:
    """Tell how an order stands, and count the report for its instrument and its account."""
    # Read before any word is written, so that the compiler can leave out the zeros that are overwritten.
    cdef i64 cum = run.orders.cum[n]
    sequence[0] += 1
    run.sequences.books[side >> 1] += 1
    cdef i64* words = write(
        run, word | ((side & 1) + 1) << 16, side >> 1, run.orders.places[2 * n + ACCOUNT], run.orders.order_id[n],
        run.orders.cl_ord_id[n], orig,
    )
    words[6] = price
    words[9] = leaves
    words[10] = cum
    return words


cdef inline void add_fill(i64* words, i64 trade_id, i64 price, i64 quantity) noexcept:
    """Put a trade into a report."""
    words[5] = trade_id
    words[7] = price
    words[8] = quantity


cdef inline void update(Run* run, i64 action, i64 n, i64 side, i64 price, i64 quantity, i64 trade_id) noexcept:
    """Add a book update, if those are wanted."""
    if not run.books.is_recorded:
        return
    cdef i64* words = &run.updates.words[run.updates.used]
    run.updates.used += 5
    words[0] = action | ((side & 1) + 1) << 8 | (side >> 1) << 32
    words[1] = run.orders.order_id[n]
    words[2] = price
    words[3] = quantity
    words[4] = trade_id


cdef inline void note_trade(Run* run, i64 instrument, i64 price, i64 quantity) noexcept:
    """Keep the last price and the statistics of the day."""
    cdef DayStatistics* statistics = <DayStatistics*>run.books.statistics
    cdef i64* values = &statistics.values[FIELDS * instrument]
    run.books.last_price[instrument] = price
    if values[DAY] != statistics.today:
        values[DAY] = statistics.today
        values[OPEN] = values[VOLUME] = 0
    if values[OPEN] == 0:
        values[OPEN] = values[HIGH] = values[LOW] = price
    elif price > values[HIGH]:
        values[HIGH] = price
    elif price < values[LOW]:
        values[LOW] = price
    values[VOLUME] = values[VOLUME] + quantity if quantity <= INT64_MAX - values[VOLUME] else INT64_MAX
