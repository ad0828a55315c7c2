# The stage that accepts or rejects an order or an amendment.  Its functions return the Reason of a rejection, or 0.
#
# A command may leave its price or quantity open: a peg takes its price from the book, and a REPLACE may keep the
# order's values.  Some checks must precede filling these in, and others need the result, so this file alternates
# between completing the command and the checks of check.pxd.
#
# Rules of this file.  The order of the steps is replicated behaviour, and docs/specifications/layout.md lists it.

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t

from matchengine.exchange.kernel cimport book, check, fee_rates, money, names, pegs, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline uint8_t new_order(State* state, uint32_t account, uint32_t position) noexcept:
    """``account`` and ``position`` are slots, or 0."""
    cdef uint8_t reason = check.new_order_as_sent(state, account)
    if reason:
        return reason
    cdef const Instrument* instrument = instrument_at(state, state.command.instrument)
    cdef bint is_hidden = check.hidden_peg(state, instrument)
    if state.attributes.peg and not is_hidden and not _give_pegged_price(state, instrument):
        return NO_PRICE_FOR_PEG
    if state.attributes.flags & BY_AMOUNT:
        reason = _give_quantity(state, instrument, account)
        if reason:
            return reason
    if state.command.flags & POST_ONLY and not is_hidden:
        _reprice_post_only(state, instrument, state.command.side)
    return check.completed_order(state, account, position, is_hidden)


cdef inline uint8_t amendment(State* state, const Order* order) noexcept:
    """A CANCEL, a REDUCE or a REPLACE, whose order has been found."""
    cdef uint8_t reason = check.amendment_as_sent(state, order)
    if reason or state.command.type != REPLACE:
        return reason
    _give_kept_values(&state.command, order)
    cdef int64_t leaves = check.leaves_after(&state.command, order)
    reason = check.replacement_terms(state, order, leaves)
    if reason:
        return reason
    if check.only_reduces(state, order):
        return check.reduction(state, order, leaves)
    cdef const Instrument* instrument = instrument_at(state, order.instrument)
    if rules.is_shut(instrument):
        return NOT_IN_THIS_PHASE
    if state.command.flags & POST_ONLY and order.kind == DISPLAYED:
        _reprice_post_only(state, instrument, order.side)
    return check.completed_replacement(state, order, leaves)


# --- completing the command ------------------------------------------------------------------

cdef inline void _give_kept_values(Command* command, const Order* order) noexcept:
    """Give a REPLACE the order's price or remaining quantity, where it asks to keep them."""
    if command.flags & KEEP_PRICE:
        command.price = order.price
    if command.flags & KEEP_QUANTITY:
        command.flags |= QUANTITY_IS_LEAVES
        command.quantity = order.leaves


cdef inline bint _give_pegged_price(State* state, const Instrument* instrument) noexcept:
    """Give a pegged order its entry price.  Returns False, and changes nothing, if the book offers no such price."""
    cdef Command* command = &state.command
    cdef int64_t price = pegs.entry_price(
        state, instrument, command.side, state.attributes.peg, state.attributes.peg_offset, command.price
    )
    price = rules.rounded(state, instrument, command.side, price)
    command.price = price or command.price
    return price != 0


cdef inline uint8_t _give_quantity(State* state, const Instrument* instrument, uint32_t account) noexcept:
    """An order by amount is for as much as its budget gets at the best price."""
    cdef const Assets* assets = &instrument.assets
    cdef int64_t price = best_price(state, instrument, opposite(state.command.side)), most, rate
    cdef uint128_t free
    if not price:
        return NO_LIQUIDITY
    state.budget = state.command.quantity
    if state.budget < price:
        return QUANTITY_ZERO
    # If the account has the amount but not the fee on top, the fee comes out of the amount.
    if assets.base and state.command.side == BUY and state.level >= PAYABLE_ORDERS:
        free = balance_at(state, names.find_balance(state, account, assets.quote)).free
        rate = fee_rates.charged(state, instrument, account, TAKER_FEE)
        most = money.affordable(assets, rate, free, book.first_rounding(state), 1)
        if money.amount_of(assets, 1, state.budget) <= free and price <= most < state.budget:
            state.budget = most
    state.command.quantity = state.budget // price
    return 0


cdef inline void _reprice_post_only(State* state, const Instrument* instrument, uint8_t side) noexcept:
    """Give the command the next price at which it does not trade, if the instrument wants that."""
    cdef int64_t price = state.command.price, other = best_price(state, instrument, opposite(side))
    # A price that the order may not have stays, and is rejected; so does one that has no such neighbour.
    if not instrument.rules[REPRICE_POST_ONLY] or rules.allowed(state, instrument, side, price) != price:
        return
    if check.would_take(state, instrument, side) and (side == BUY or other != INT64_MAX):
        state.command.price = rules.rounded(state, instrument, side, other - 1 if side == BUY else other + 1) or price
