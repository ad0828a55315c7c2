# The stage that tells what has happened: reports, their full forms for the journal, and book updates.
#
# A report gets its numbers here, among those of its account and of its instrument.  A rejection is an answer to the
# sender only, so it has none.

from libc.stdint cimport INT64_MAX, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from matchengine.exchange.kernel cimport names, texts
from matchengine.exchange.kernel.codes cimport *
from matchengine.exchange.kernel.pool cimport row_at, take_row
from matchengine.exchange.kernel.records cimport *
from matchengine.exchange.kernel.state cimport *

cdef enum:
    # The flags of a command that full reports repeat.
    CHOICES = SELF_TRADE_BITS | POST_ONLY

# One side of a trade.  ``position`` is NULL unless the fill is booked, with ``fee``, which is rounded up by
# ``fee_rounding`` millionths.  ``settlement`` needs assets.
cdef struct Fill:
    int64_t price, quantity
    # What the taker of this trade is charged, which caps the maker's rebate.
    int64_t taker_rate
    uint8_t liquidity
    const Position* position
    uint128_t fee
    int32_t fee_rounding
    Settlement settlement


# --- orders ----------------------------------------------------------------------------------

cdef inline void changed(State* state, Order* order, uint8_t exec_type, uint8_t reason, uint64_t orig) noexcept:
    """Tell how an order stands now; ``orig`` is the name by which a command has asked for that, or 0."""
    _publish(state, _about(state, _next_report(state), order, exec_type, reason, orig), order, NULL)


cdef inline void ended(State* state, Order* order, uint8_t exec_type, uint8_t reason, uint64_t orig) noexcept:
    """Tell that what an order has open is canceled or expires."""
    cdef Report* report = _about(state, _next_report(state), order, exec_type, reason, orig)
    # FIX has the same codes in both fields.
    report.ord_status, report.leaves_qty = exec_type, 0
    _publish(state, report, order, NULL)


cdef inline void filled(State* state, Order* order, const Fill* fill) noexcept:
    cdef uint8_t reason = AUCTION if fill.liquidity == LIQUIDITY_AUCTION else 0
    cdef Report* report = _about(state, _next_report(state), order, EXEC_TRADE, reason, 0)
    report.trade_id, report.last_px, report.last_qty = state.last_trade_id, fill.price, fill.quantity
    _publish(state, report, order, fill)


cdef inline void fee_collected(State* state, const Balance* fees, const Order* payer, int128_t fee) noexcept:
    """Tell the fee account.  That is in no answer, and no report about the instrument."""
    cdef uint64_t sequence = _number(state, fees.account, 0)
    if not state.is_recorded:
        return
    cdef FullReport* full = <FullReport*> state.full_reports.end
    memset(full, 0, MAX_FULL_BYTES)
    full.report.exec_type, full.report.command = EXEC_MOVEMENT, state.command_position
    full.report.instrument, full.report.account = payer.instrument, account_at(state, fees.account).number
    full.report.trade_id, full.sequence, full.index, full.time = state.last_trade_id, sequence, state.index, state.time
    full.description.parts = HAS_BALANCE | HAS_MOVEMENT
    cdef Movement* movement = <Movement*> _write_balance(<char*> (full + 1), fees)
    movement.amount, movement.kind, movement.other_account = fee, MOVEMENT_FEE, account_at(state, payer.account).number
    full.size = <char*> (movement + 1) - <char*> full
    state.full_reports.end += full.size


cdef inline char* write_status(const State* state, char* out, const Order* order, uint64_t index) noexcept:
    """Write the full report that answers a query; returns where it ends."""
    cdef Report report
    _about(state, &report, order, ORDER_STATUS, 0, 0).command = 0
    cdef char* end = _write_full(state, out, &report, 0, order, &terms_of(state, order).sent, NULL)
    (<FullReport*> out).index, (<FullReport*> out).time = index, order.update_time
    return end


# --- commands --------------------------------------------------------------------------------

cdef inline Description description_of(const State* state) noexcept:
    """That of the new order under way."""
    cdef const Command* command = &state.command
    cdef uint8_t parts = HAS_ATTRIBUTES if state.attributes.type and has_any(&state.attributes) else 0
    return Description(parts, command.how & 15, command.how >> 4, command.flags & CHOICES)


cdef inline void rejected(State* state, uint8_t reason) noexcept:
    """Reject the command, with its ids and its price."""
    cdef const Command* command = &state.command
    cdef Report* report = _about_command(state, EXEC_REJECTED, STATUS_REJECTED, reason)
    report.side, report.price = command.side if command.side <= SELL else 0, command.price
    _add_shortfall(state, report)
    cdef Order sent = order_at(state, 0)[0]
    if command.type == NEW:
        sent.description, sent.leaves, sent.entry_time = description_of(state), command.quantity, state.time
    _record(state, report, 0, &sent, &state.attributes, NULL)


cdef inline void amendment_rejected(State* state, const Order* order, uint8_t reason) noexcept:
    """Reject a cancel, a reduction or a replacement, with the state of its order unless that is NULL."""
    cdef Report* report
    if order == NULL:
        order, report = order_at(state, 0), _about_command(state, EXEC_CANCEL_REJECTED, STATUS_REJECTED, reason)
    else:
        report = _about(state, _next_report(state), order, EXEC_CANCEL_REJECTED, reason, state.command.orig_cl_ord_id)
        report.cl_ord_id = state.command.cl_ord_id
        _add_shortfall(state, report)
    _record(state, report, 0, order, &terms_of(state, order).sent, NULL)


cdef inline void all_canceled(
    State* state, uint32_t account, uint32_t instrument, uint8_t side, int64_t count
) noexcept:
    """End a mass cancel of the account in a slot."""
    cdef Report* report = _about_command(state, EXEC_ALL_CANCELED, STATUS_CANCELED, 0)
    report.account, report.instrument = account_at(state, account).number, instrument
    report.side, report.cum_qty = side, count
    _record(state, report, _number(state, account, instrument), order_at(state, 0), NULL, NULL)


cdef inline void _add_shortfall(const State* state, Report* report) noexcept:
    """Two numbers of 96 bits stand in the place of a trade's id, price and quantity."""
    cdef uint128_t most = (<uint128_t> 1 << 96) - 1, needed, available
    if report.reason == INSUFFICIENT_FUNDS:
        needed, available = smaller(state.needed, most), smaller(state.available, most)
        report.trade_id = <uint64_t> needed
        report.last_px = <int64_t> (<uint64_t> (needed >> 64) | <uint64_t> available << 32)
        report.last_qty = <int64_t> <uint64_t> (available >> 32)


# --- book updates ----------------------------------------------------------------------------

cdef inline BookUpdate update_of(const Order* order, uint8_t action, int64_t quantity) noexcept:
    return BookUpdate(action, order.side, 0, order.instrument, order.order_id, order.price, quantity, 0)


cdef inline void book_changed(State* state, const Order* order, uint8_t action, int64_t quantity) noexcept:
    if state.is_recorded:
        _next_update(state)[0] = update_of(order, action, quantity)


cdef inline void traded(State* state, const Order* maker, uint8_t action, int64_t price, int64_t quantity) noexcept:
    """Only TRADED names the order."""
    cdef BookUpdate update
    if state.is_recorded:
        update = update_of(maker, action, quantity)
        update.order_id = maker.order_id if action == TRADED else 0
        update.price, update.trade_id = price, state.last_trade_id
        _next_update(state)[0] = update


cdef inline BookUpdate* _next_update(State* state) noexcept:
    return <BookUpdate*> extend(&state.updates, sizeof(BookUpdate))


# --- records ---------------------------------------------------------------------------------

cdef inline Report* _next_report(State* state) noexcept:
    return <Report*> extend(&state.reports, sizeof(Report))


cdef inline Report* _about(
    const State* state, Report* report, const Order* order, uint8_t exec_type, uint8_t reason, uint64_t orig
) noexcept:
    report.exec_type, report.side, report.reason = exec_type, order.side, reason
    report.ord_status = STATUS_FILLED if not order.leaves else STATUS_PARTIALLY_FILLED if order.cum else STATUS_NEW
    report.command, report.instrument = state.command_position, order.instrument
    report.account = account_at(state, order.account).number
    report.order_id, report.cl_ord_id, report.orig_cl_ord_id = order.order_id, order.cl_ord_id, orig
    report.trade_id = report.last_px = report.last_qty = 0
    report.price, report.leaves_qty, report.cum_qty = order.price, order.leaves, order.cum
    return report


cdef inline Report* _about_command(State* state, uint8_t exec_type, uint8_t ord_status, uint8_t reason) noexcept:
    cdef const Command* command = &state.command
    cdef Report* report = _next_report(state)
    report[0] = Report(
        exec_type, ord_status, 0, reason, state.command_position, command.instrument, command.account,
        0, command.cl_ord_id, command.orig_cl_ord_id, 0, 0, 0, 0, 0, 0,
    )
    return report


cdef inline void _publish(State* state, const Report* report, Order* order, const Fill* fill) noexcept:
    order.update_time = state.time
    _record(state, report, _number(state, order.account, order.instrument), order, &terms_of(state, order).sent, fill)


cdef inline uint64_t _number(State* state, uint32_t account, uint32_t number) noexcept:
    """Count a report; returns its sequence among those of the account.  Row 0 takes those about no instrument."""
    cdef Instrument* instrument = instrument_at(state, number)
    cdef Pool* reported = &state.pools.sequences
    if not instrument.is_reported and number:
        instrument.is_reported = True
        (<Change*> row_at(reported, take_row(reported)))[0] = Change(number, instrument.sequence)
    instrument.sequence += 1
    cdef Account* owner = names.listed_account(state, account)
    owner.sequence += 1
    return owner.sequence


cdef inline void _record(
    State* state, const Report* report, uint64_t sequence, const Order* order, const Attributes* sent, const Fill* fill
) noexcept:
    if report.reason:
        state.reasons[report.reason] += 1
    if state.is_recorded:
        state.full_reports.end = _write_full(state, state.full_reports.end, report, sequence, order, sent, fill)


cdef inline char* _write_full(
    const State* state, char* out, const Report* report, uint64_t sequence, const Order* order, const Attributes* sent,
    const Fill* fill,
) noexcept:
    cdef FullReport* full = <FullReport*> out
    full.report = report[0]
    full.sequence, full.index, full.time = sequence, state.index, state.time
    full.order_qty, full.entry_time, full.description = order.leaves + order.cum, order.entry_time, order.description
    full.description.parts &= HAS_NOTIONAL | HAS_ATTRIBUTES
    full.liquidity, full.reserved = fill.liquidity if fill else 0, 0
    out += sizeof(FullReport)
    if order.description.parts & HAS_NOTIONAL:
        (<Notional*> out)[0] = order.notional
        out += sizeof(Notional)
    if fill and fill.position:
        full.description.parts |= HAS_BOOKING
        (<Booking*> out).fee = fill.fee
        (<Booking*> out).position = difference(&fill.position.lots[BUY], &fill.position.lots[SELL])
        out += sizeof(Booking)
    if order.description.parts & HAS_ATTRIBUTES:
        (<Attributes*> out)[0] = sent[0]
        out += sizeof(Attributes)
    if (report.cl_ord_id | report.orig_cl_ord_id) > INT64_MAX:
        out = _write_texts(state, out, full)
    if order.balance and sequence:
        full.description.parts |= HAS_BALANCE
        out = _write_balance(out, balance_at(state, order.balance))
        if fill:
            full.description.parts |= HAS_SETTLEMENT
            (<Settlement*> out)[0] = fill.settlement
            out += sizeof(Settlement)
    if fill and fill.position and fill.fee_rounding:
        full.description.parts |= HAS_FEE_ROUNDING
        (<uint64_t*> out)[0] = fill.fee_rounding
        out += sizeof(uint64_t)
    full.size = <uint16_t> (out - <char*> full)
    return out


cdef inline char* _write_balance(char* out, const Balance* balance) noexcept:
    (<ReportedBalance*> out)[0] = ReportedBalance(balance.asset, 0, balance.free, balance.locked)
    return out + sizeof(ReportedBalance)


cdef inline char* _write_texts(const State* state, char* out, FullReport* full) noexcept:
    cdef const Report* report = &full.report
    cdef const Text* text = texts.find(state, report.account, report.cl_ord_id)
    cdef const Text* orig = text
    if report.orig_cl_ord_id != report.cl_ord_id:
        orig = texts.find(state, report.account, report.orig_cl_ord_id)
    cdef size_t size = 2 + text.size + orig.size
    if size == 2:
        return out
    full.description.parts |= HAS_TEXTS
    out[0], out[1] = text.size, orig.size
    # Copies of a fixed size are quicker.  What they write too much is overwritten, and the buffer has room for it.
    memcpy(out + 2, text.characters, MAX_TEXT_ID)
    memcpy(out + 2 + text.size, orig.characters, MAX_TEXT_ID)
    memset(out + size, 0, 8)
    return out + size + (-size & 7)
