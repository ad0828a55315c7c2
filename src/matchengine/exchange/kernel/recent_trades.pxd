# The queue of each instrument's latest trades; see matchengine.exchange.recent_trades.

from libc.stdint cimport int64_t, uint32_t, uint64_t

from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport free_row, take_row
from matchengine.exchange.kernel.state cimport *


cdef inline void note(State* state, Instrument* instrument, int64_t price, int64_t quantity) noexcept:
    """Add the trade that has just got its id, before it sets the last price."""
    if not instrument.trade_count and instrument.last_price:
        add(state, instrument, UNKNOWN_TRADES, instrument.last_price, 1)
    add(state, instrument, state.last_trade_id, price, quantity)


cdef inline void add(State* state, Instrument* instrument, uint64_t trade_id, int64_t price, int64_t quantity) noexcept:
    if instrument.trade_count == MAX_RECENT_TRADES:
        drop_oldest(state, instrument)
    cdef uint32_t slot = take_row(&state.pools.trades)
    trade_at(state, slot)[0] = RecentTrade(0, trade_id, price, quantity)
    if instrument.trade_count:
        trade_at(state, instrument.newest_trade).newer = slot
    else:
        instrument.oldest_trade = slot
    instrument.newest_trade = slot
    instrument.trade_count += 1


cdef inline void drop_oldest(State* state, Instrument* instrument) noexcept:
    cdef uint32_t slot = instrument.oldest_trade
    instrument.oldest_trade = trade_at(state, slot).newer
    instrument.trade_count -= 1
    free_row(&state.pools.trades, slot)


cdef inline list listed(const State* state, const Instrument* instrument):
    cdef list found = []
    cdef const RecentTrade* trade = trade_at(state, instrument.oldest_trade)
    for _ in range(instrument.trade_count):
        found.append((trade.trade_id, trade.price, trade.quantity))
        trade = trade_at(state, trade.newer)
    return found
