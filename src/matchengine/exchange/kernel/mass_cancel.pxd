# Cancels the orders of one account or of all: those in the books, then the waiting stops, then the hidden orders.
#
# The reports come in the order of the queues, so it walks through those.  It ends with the account's last order, and so
# at once if there is none.

from libc.stdint cimport uint8_t, uint32_t

from matchengine.exchange.kernel cimport book, report
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.state cimport *


cdef inline void begin(State* state, uint32_t account, uint32_t instrument, uint8_t side) noexcept:
    """``account`` is a slot.  0 stands for all accounts, all instruments, and both sides."""
    cdef uint32_t left = account_at(state, account).open_orders if account else state.pools.orders.count
    state.mass_cancel = MassCancel(account, instrument, side, 0, left, 0, 0)
    state.tasks |= CANCELING


cdef inline void go_on(State* state) noexcept:
    cdef MassCancel* task = &state.mass_cancel
    cdef uint32_t slot = task.order
    cdef Order* order = order_at(state, slot)
    if not task.left or (not slot and not _open_next_queue(state)):
        state.tasks &= ~CANCELING
        if task.account:
            report.all_canceled(state, task.account, task.instrument, task.side, task.count)
    elif slot:
        task.order = book.next_order(state, order)
        if order.account == task.account or not task.account:
            # The walk comes to the OCO leg by itself, and may stand there already.
            book.part(state, order)
            book.cancel(state, order, 0, state.command.orig_cl_ord_id)
            task.count += 1
            task.left -= 1


cdef inline bint _open_next_queue(State* state) noexcept:
    """Go to the next kind, instrument and side, which may be empty; False behind the last."""
    cdef MassCancel* task = &state.mass_cancel
    cdef uint32_t instruments = 1 if task.instrument else state.pools.instruments.count
    cdef uint32_t kind = task.queue // 2 // instruments, number = task.instrument or task.queue // 2 % instruments + 1
    if kind > HIDDEN:
        return False
    cdef uint8_t side = opposite(book.first_side(kind)) if task.queue % 2 else book.first_side(kind)
    task.queue += 1
    if task.side in (0, side):
        task.order = book.first_order(state, instrument_at(state, number), kind, side)
    return True
