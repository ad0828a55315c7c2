# The fee rates that accounts are charged: their own, or else the instrument's.
#
# Rules of this file.  The maximum rate and the fee mode can change after an own rate was set, so an own rate is bounded
# whenever it is charged.  Holds therefore cover every fee.

from libc.stdint cimport int32_t, int64_t, uint32_t

from matchengine.exchange.kernel cimport names
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline int64_t charged(const State* state, const Instrument* instrument, uint32_t account, int fee) noexcept:
    """``account`` is a slot, and ``fee`` is MAKER_FEE or TAKER_FEE."""
    if not state.may_have_own_rates:
        return instrument.rules[fee]
    cdef uint32_t slot = names.find_position(state, account, instrument.number)
    cdef int64_t own = position_at(state, slot).maker_fee if fee == MAKER_FEE else position_at(state, slot).taker_fee
    if not slot or own == NO_OWN_RATE:
        return instrument.rules[fee]
    if instrument.assets.base and not instrument.assets.is_fee_received:
        return min(own, instrument.assets.max_fee)
    return max(own, 0)


cdef inline void set_own(State* state, Position* position, int fee, int32_t rate) noexcept:
    if fee == MAKER_FEE:
        position.maker_fee = rate
    else:
        position.taker_fee = rate
    if rate != NO_OWN_RATE:
        state.may_have_own_rates = True


cdef inline int replaced_rule(int limit) noexcept:
    """MAKER_FEE or TAKER_FEE for the Limit that replaces it; 0 for any other."""
    if limit == OWN_MAKER_FEE:
        return MAKER_FEE
    return TAKER_FEE if limit == OWN_TAKER_FEE else 0
