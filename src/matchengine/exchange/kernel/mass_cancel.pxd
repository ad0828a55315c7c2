# Ends many orders: those of one account, of all, or for the day.  First those in the books, then the waiting stops,
# then the hidden orders.
#
# The reports come in the order of the queues, so it walks through those.  It skips the instruments in which the account
# has no orders, and stops after the last order that can be meant.

from libc.stdint cimport uint8_t, uint32_t
from libc.string cimport memset

from matchengine.exchange.kernel cimport book, report, rules
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline void begin(State* state, uint32_t account, uint32_t instrument, uint8_t side) noexcept:
    """``account`` is a slot.  0 stands for all accounts, all instruments, and both sides."""
    cdef MassCancel* task = &state.mass_cancel
    memset(task, 0, sizeof(MassCancel))
    task.account, task.instrument, task.side = account, instrument, side
    task.reason = state.cancel_reason
    if account and not instrument:
        task.unsurveyed = account_at(state, account).newest_order
    else:
        memset(task.instruments, 0xFF, sizeof(task.instruments))
    state.tasks |= CANCELING


cdef inline void end_day(State* state, const Instrument* instrument) noexcept:
    begin(state, 0, instrument.number, 0)
    state.mass_cancel.ends_day = True


cdef inline void end_trading(State* state, Instrument* instrument) noexcept:
    """Carry out the closing time.  It halts, because CLOSED would uncross the book, and schedules would end it."""
    rules.set_phase(state, instrument, HALTED)
    begin(state, 0, instrument.number, 0)
    state.mass_cancel.reason = CLOSING_TIME


cdef inline void go_on(State* state) noexcept:
    cdef MassCancel* task = &state.mass_cancel
    cdef uint32_t slot = task.order
    cdef Order* order = order_at(state, slot)
    if task.unsurveyed:
        order = order_at(state, task.unsurveyed)
        task.instruments[order.kind] |= 1ULL << order.instrument % 64
        task.unsurveyed = order.older
        return
    if not _may_find_more(state) or (not slot and not _open_next_list(state)):
        _finish(state)
        return
    if not slot:
        return
    task.order = book.following(state, order)
    if task.ends_day:
        if order.marks & FOR_THE_DAY:
            _pass_leg(state, order)
            book.expire(state, order, 0)
    elif task.account in (0, order.account) and task.side in (0, order.side):
        # The walk comes to the leg by itself, unless it may stop before that.
        if state.max_cancels:
            _pass_leg(state, order)
        else:
            book.part(state, order)
        book.cancel(state, order, task.reason, state.command.orig_cl_ord_id)
        task.count += 1
    elif task.side == BUY and order.side == SELL and order.kind == DISPLAYED:
        task.order = 0  # only asks follow


cdef inline void _pass_leg(State* state, const Order* order) noexcept:
    """The OCO leg of an order is about to end with it, so the walk must not stand there."""
    cdef MassCancel* task = &state.mass_cancel
    if task.order and task.order == terms_of(state, order).oco_leg:
        task.order = book.following(state, order_at(state, task.order))


cdef inline bint _may_find_more(const State* state) noexcept:
    cdef const MassCancel* task = &state.mass_cancel
    if 0 < state.max_cancels <= task.count:
        return False
    if task.ends_day:
        return instrument_at(state, task.instrument).day_orders != 0
    return not task.account or account_at(state, task.account).open_orders != 0


cdef inline bint _open_next_list(State* state) noexcept:
    """Go to the orders of the next kind and instrument, which may be none; False behind the last."""
    cdef MassCancel* task = &state.mass_cancel
    task.visited = _next_instrument(state)
    if not task.visited:
        task.kind += 1
        return task.kind < KINDS
    cdef int first_queue = 1 if task.kind == DISPLAYED and task.side == SELL else 0
    if task.instruments[task.kind] >> task.visited % 64 & 1:
        task.order = book.first_of(state, instrument_at(state, task.visited), task.kind, first_queue)
    return True


cdef inline uint32_t _next_instrument(const State* state) noexcept:
    """0 after the last one."""
    cdef const MassCancel* task = &state.mass_cancel
    if not task.visited:
        return task.instrument or state.oldest_instrument
    return 0 if task.instrument else instrument_at(state, task.visited).newer


cdef inline void _finish(State* state) noexcept:
    cdef const MassCancel* task = &state.mass_cancel
    cdef Instrument* instrument = instrument_at(state, task.instrument)
    state.tasks &= ~CANCELING
    if task.account:
        report.all_canceled(state, task.account, task.instrument, task.side, task.count)
    elif task.ends_day:
        # A closed market shows its last day.
        if instrument.rules[PHASE] != CLOSED:
            rules.clear_statistics(instrument)
        rules.plan_day_end(state, instrument)
