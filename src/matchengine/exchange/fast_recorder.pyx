# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, auto_pickle=False
"""The recorder with C structs.  ``recorder.py`` defines what each method does, and docs/layout.md the bytes.

Words are read in the machine's order: x86 and ARM are little-endian.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.stdint cimport INT64_MAX, UINT32_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcpy, memset

from matchengine.exchange.row_table cimport (
    Row, Table, table_add, table_bucket, table_bytes, table_close, table_copy, table_find, table_open, table_remove,
    table_row,
)

cdef extern from *:
    ctypedef unsigned long long uint128_t "unsigned __int128"
    void __builtin_prefetch(const void* address)

cdef enum:
    # CommandType
    NEW_ORDER = 68
    REPLACE = 71
    TERMS = 84
    SET_RULE = 102
    SET_LIMIT = 108
    # ExecType and OrdStatus
    NEW = 48
    FILLED = 50
    REPLACED = 53
    REJECTED = 56
    CANCEL_REJECTED = 57
    TRADE = 70
    TRIGGERED = 76
    # Side, OrdType, Peg and Reason
    BUY = 1
    STOP = 3
    STOP_LIMIT = 4
    FLOATING = 8
    AUCTION_REASON = 49
    # Rule
    POSITIONS = 13
    MAKER_FEE = 14
    TAKER_FEE = 15
    # flags
    WAITS = 1
    SELF_TRADE_BITS = 28
    CHOICES = 60
    KEEP_PRICE = 64
    # Liquidity
    MAKER = 1
    TAKER = 2
    AUCTION = 4
    # parts
    HAS_NOTIONAL = 1
    HAS_BOOKING = 2
    HAS_ATTRIBUTES = 4
    HAS_TEXTS = 8
    LACKS_FILLS = 16
    # sizes
    BATCH_HEADER_BYTES = 8
    MAX_ACCOUNTS = 1048576
    MAX_INSTRUMENTS = 4096
    MAX_FULL_BYTES = 320
    MAX_RECORDED_BYTES = 100
    MAX_TEXT_ID = 36
    RECORDED_PER_BLOCK = 4096
    MILLION = 1000000

# --- records -------------------------------------------------------------------------------

cdef packed struct Command:
    uint8_t type, side, how, flags
    uint32_t instrument, account, invalid
    uint64_t cl_ord_id, orig_cl_ord_id
    int64_t price, quantity

cdef packed struct Attributes:
    uint8_t type, trail, peg, reserved
    uint32_t peg_offset
    uint64_t stop_price, display_quantity, min_quantity, expire_time, oco_leg

cdef packed struct Report:
    uint8_t exec_type, ord_status, side, reason
    uint32_t command, instrument, account
    uint64_t order_id, cl_ord_id, orig_cl_ord_id, trade_id
    int64_t price, last_px, last_qty, leaves_qty, cum_qty

cdef packed struct How:
    uint8_t parts, ord_type, time_in_force, flags

cdef packed struct FullReport:
    Report report
    uint64_t sequence, index
    int64_t time, order_qty, entry_time
    uint16_t size
    How how
    uint8_t liquidity, reserved

cdef packed struct Amount:
    uint64_t low, high

cdef packed struct Lots:
    uint64_t low, middle, high

cdef packed struct Booking:
    Amount fee
    Lots position

cdef packed struct RecordedOrder:
    uint64_t order_id
    int64_t quantity, entry_time, update_time
    How how

cdef packed struct AccountRecord:
    uint32_t account
    uint64_t sequence

# --- rows, which begin as a Row ------------------------------------------------------------

cdef struct Order:
    uint64_t order_id
    uint32_t next
    How how
    int64_t quantity, entry_time, update_time
    Amount notional

cdef struct AttributesRow:
    Row row
    Attributes attributes

cdef struct Account:
    uint64_t account
    uint32_t next, is_unbooked
    uint64_t sequence

cdef struct Position:
    Row row
    Lots lots

cdef struct Instrument:
    # ``before`` is the sequence before the batch, or the same as ``sequence`` if that has not moved it.
    uint64_t sequence, before
    uint64_t is_booked, maker_fee, taker_fee


@cython.final
cdef class Recorder:
    cdef Table orders, attributes, accounts, positions
    cdef Instrument instruments[MAX_INSTRUMENTS + 1]
    cdef uint64_t last_trade_id
    # Where full reports are written before their size is known.
    cdef char* scratch
    cdef size_t scratch_bytes
    # The batch under way, and the instruments that it has moved.
    cdef bytes batch
    cdef object text
    cdef int level
    cdef uint64_t index
    cdef int64_t time
    cdef uint32_t moved[MAX_INSTRUMENTS]
    cdef uint32_t moved_count
    # The records that are left, how many commands have been read, and the last of these with its attributes.
    cdef const Command* unread
    cdef const Command* end
    cdef uint64_t reached
    cdef const Command* command
    cdef const Attributes* given

    def __cinit__(self, uint64_t seed):
        table_open(&self.orders, sizeof(Order), seed)
        table_open(&self.attributes, sizeof(AttributesRow), seed)
        table_open(&self.accounts, sizeof(Account), seed)
        table_open(&self.positions, sizeof(Position), seed)

    def __dealloc__(self):
        table_close(&self.orders)
        table_close(&self.attributes)
        table_close(&self.accounts)
        table_close(&self.positions)
        PyMem_Free(self.scratch)

    # --- a batch -----------------------------------------------------------------------------

    def begin(self, bytes orders not None, int level, uint64_t index, int64_t time, text):
        self.batch, self.level, self.index, self.time, self.text = orders, level, index, time, text
        self.unread = self.end = NULL
        if len(orders) > BATCH_HEADER_BYTES:
            self.unread = <const Command*> (PyBytes_AS_STRING(orders) + BATCH_HEADER_BYTES)
            self.end = self.unread + (len(orders) - BATCH_HEADER_BYTES) // sizeof(Command)
        self.reached = 0
        self.command = NULL

    def record(self, bytes reports not None, Py_ssize_t start, Py_ssize_t end, bint are_notices):
        if not 0 <= start <= end <= len(reports) or (end - start) % sizeof(Report):
            raise ValueError(f"reports: the bytes from {start} to {end} of {len(reports)} are not whole reports")
        cdef size_t count = (end - start) // sizeof(Report), place
        self._reserve(count * MAX_FULL_BYTES)
        cdef const Report* report = <const Report*> (PyBytes_AS_STRING(reports) + start)
        cdef const Command* command = NULL
        cdef char* out = self.scratch
        for place in range(count):
            # Orders end in any order, so their rows are seldom in the processor's cache.
            if place + 12 < count:
                __builtin_prefetch(table_bucket(&self.orders, report[12].order_id))
                __builtin_prefetch(table_row(&self.orders, table_bucket(&self.orders, report[6].order_id)[0]))
            if not are_notices:
                if report.command >= self.reached:
                    self._reach(report.command, report.exec_type == REJECTED)
                command = self.command
            out = self._write(out, report, command)
            report += 1
        return PyBytes_FromStringAndSize(self.scratch, out - self.scratch)

    def finish(self):
        self._reach(UINT32_MAX, False)
        cdef list moved = []
        cdef Instrument* instrument
        cdef uint32_t place
        for place in range(self.moved_count):
            instrument = &self.instruments[self.moved[place]]
            moved.append((self.moved[place], instrument.before, instrument.sequence))
            instrument.before = instrument.sequence
        self.moved_count = 0
        return moved

    cdef int _reserve(self, size_t size) except -1:
        if size < self.scratch_bytes:
            return 0
        cdef void* scratch = PyMem_Realloc(self.scratch, size + 1)
        if scratch == NULL:
            raise MemoryError
        self.scratch, self.scratch_bytes = <char*> scratch, size + 1
        return 0

    cdef inline int _reach(self, uint32_t position, bint is_rejected) except -1:
        """Read up to the command at a position; it is NULL if there is none."""
        cdef const Command* command
        while self.reached <= position:
            self.given = NULL
            while self.unread != self.end and self.unread.type == TERMS and self.level:
                self.given = <const Attributes*> self.unread
                self.unread += 1
            if self.unread == self.end:
                self.command = NULL
                return 0
            self.command = command = self.unread
            self.unread += 1
            self.reached += 1
            if command.type >= SET_RULE and not (is_rejected and self.reached > position):
                self._take_effect(command)
        return 0

    cdef int _take_effect(self, const Command* command) except -1:
        if command.type == SET_LIMIT:
            self._account(command.account)
        elif command.type == SET_RULE and command.instrument <= MAX_INSTRUMENTS:
            if command.side == POSITIONS:
                self.instruments[command.instrument].is_booked = command.price
            elif command.side == MAKER_FEE:
                self.instruments[command.instrument].maker_fee = command.price
            elif command.side == TAKER_FEE:
                self.instruments[command.instrument].taker_fee = command.price
        return 0

    cdef inline char* _write(self, char* out, const Report* report, const Command* command) except NULL:
        """Write a full report; returns where it ends."""
        cdef FullReport* full = <FullReport*> out
        cdef uint8_t exec_type = report.exec_type
        cdef bint is_rejection = exec_type == REJECTED or exec_type == CANCEL_REJECTED
        # For a report without an open order.
        cdef Order other
        cdef Attributes given
        cdef Order* order = NULL
        cdef const Attributes* attributes = NULL
        cdef Account* account = NULL
        if (exec_type == NEW or exec_type == REJECTED) and command != NULL and command.type == NEW_ORDER:
            order = <Order*> table_add(&self.orders, report.order_id) if exec_type == NEW else &other
            self._enter(order, command, exec_type == NEW)
            if self.given != NULL and _read_attributes(&given, self.given, self.level):
                order.how.parts = HAS_ATTRIBUTES
                attributes = &given
                if order != &other:
                    (<AttributesRow*> table_add(&self.attributes, report.order_id)).attributes = given
        else:
            order = <Order*> table_find(&self.orders, report.order_id)
            if order == NULL:
                order = <Order*> memset(&other, 0, sizeof(Order))
            elif order.how.parts & HAS_ATTRIBUTES:
                attributes = _attributes_of(&self.attributes, report.order_id)

        full.report = report[0]
        full.sequence = 0
        full.liquidity = full.reserved = 0
        if not is_rejection:
            if self.level:
                account = self._count(report)
                full.sequence = account.sequence
            if order != &other:
                _change(order, report, command, attributes)
                order.update_time = self.time
        full.index, full.time, full.order_qty, full.entry_time = self.index, self.time, order.quantity, order.entry_time
        full.how = order.how
        full.how.parts &= HAS_NOTIONAL | HAS_ATTRIBUTES
        out += sizeof(FullReport)

        if order.how.parts & HAS_NOTIONAL:
            (<Amount*> out)[0] = order.notional
            out += sizeof(Amount)
        if exec_type == TRADE:
            full.liquidity = MAKER if report.trade_id == self.last_trade_id else TAKER
            self.last_trade_id = report.trade_id
            if report.reason == AUCTION_REASON:
                full.liquidity = AUCTION
            if account != NULL and self.instruments[report.instrument].is_booked and not account.is_unbooked:
                self._book(<Booking*> out, report, full.liquidity)
                full.how.parts |= HAS_BOOKING
                out += sizeof(Booking)
        if attributes != NULL:
            (<Attributes*> out)[0] = attributes[0]
            out += sizeof(Attributes)
        if (report.cl_ord_id | report.orig_cl_ord_id) > INT64_MAX:
            out = self._write_texts(out, full)
        full.size = <uint16_t> (out - <char*> full)

        if not report.leaves_qty and not is_rejection and order != &other:
            if attributes != NULL:
                table_remove(&self.attributes, report.order_id)
            table_remove(&self.orders, report.order_id)
        return out

    cdef inline Order* _blank_order(self, uint64_t order_id) except NULL:
        """The row for an order, which takes the place of any with its id."""
        cdef Order* order = <Order*> table_find(&self.orders, order_id)
        if order == NULL:
            return <Order*> table_add(&self.orders, order_id)
        if order.how.parts & HAS_ATTRIBUTES:
            table_remove(&self.attributes, order_id)
        return order

    cdef inline void _enter(self, Order* order, const Command* command, bint is_accepted) noexcept:
        cdef uint8_t ord_type = command.how & 15
        cdef bint waits = is_accepted and (ord_type == STOP or ord_type == STOP_LIMIT)
        order.how = How(0, ord_type, command.how >> 4, command.flags & CHOICES | (WAITS if waits else 0))
        order.quantity, order.entry_time = command.quantity, self.time
        order.notional = Amount(0, 0)

    cdef inline Account* _count(self, const Report* report) except NULL:
        if report.instrument > MAX_INSTRUMENTS:
            raise ValueError(f"reports: there is no instrument {report.instrument}")
        cdef Instrument* instrument = &self.instruments[report.instrument]
        if report.instrument:
            if instrument.before == instrument.sequence and self.moved_count < MAX_INSTRUMENTS:
                self.moved[self.moved_count] = report.instrument
                self.moved_count += 1
            instrument.sequence += 1
        cdef Account* account = self._account(report.account)
        account.sequence += 1
        return account

    cdef inline Account* _account(self, uint32_t number) except NULL:
        cdef Account* account = <Account*> table_find(&self.accounts, number)
        if account == NULL:
            account = <Account*> table_add(&self.accounts, number)
            account.is_unbooked, account.sequence = self.accounts.count > MAX_ACCOUNTS, 0
        return account

    cdef int _book(self, Booking* booking, const Report* fill, uint8_t liquidity) except -1:
        cdef Instrument* instrument = &self.instruments[fill.instrument]
        cdef uint64_t rate = instrument.taker_fee if liquidity == TAKER else instrument.maker_fee
        cdef uint128_t notional = _notional(fill), fee
        # A division of 128 bits takes as long as all the rest.  Rates have 20 bits.
        if notional >> 43:
            fee = notional // MILLION * rate + (notional % MILLION * rate + (MILLION - 1)) // MILLION
        else:
            fee = (<uint64_t> notional * rate + (MILLION - 1)) // MILLION
        cdef Lots* lots = self._position(fill.account, fill.instrument)
        cdef uint128_t before = <uint128_t> lots.middle << 64 | lots.low, now
        if fill.side == BUY:
            now = before + <uint64_t> fill.last_qty
            lots.high += now < before
        else:
            now = before - <uint64_t> fill.last_qty
            lots.high -= now > before
        lots.low, lots.middle = <uint64_t> now, <uint64_t> (now >> 64)
        booking.fee, booking.position = Amount(<uint64_t> fee, <uint64_t> (fee >> 64)), lots[0]
        return 0

    cdef inline Lots* _position(self, uint32_t account, uint32_t instrument) except NULL:
        cdef uint64_t key = <uint64_t> instrument << 32 | account
        cdef Position* position = <Position*> table_find(&self.positions, key)
        if position == NULL:
            position = <Position*> table_add(&self.positions, key)
            position.lots = Lots(0, 0, 0)
        return &position.lots

    cdef char* _write_texts(self, char* out, FullReport* full) except NULL:
        cdef size_t first = self._write_text(out + 2, full.report.account, full.report.cl_ord_id)
        cdef size_t second = self._write_text(out + 2 + first, full.report.account, full.report.orig_cl_ord_id)
        cdef size_t size = 2 + first + second
        if size == 2:
            return out
        out[0], out[1] = <char> first, <char> second
        memset(out + size, 0, -size & 7)
        full.how.parts |= HAS_TEXTS
        return out + size + (-size & 7)

    cdef Py_ssize_t _write_text(self, char* out, uint32_t account, uint64_t number) except -1:
        if number <= INT64_MAX:
            return 0
        cdef Py_ssize_t size
        text = self.text(account, number)
        cdef const char* characters = PyUnicode_AsUTF8AndSize(text, &size)
        if size > MAX_TEXT_ID:
            raise ValueError(f"client id: {text!r} has more than {MAX_TEXT_ID} characters")
        memcpy(out, characters, size)
        return size

    # --- what the kernel knows as well -------------------------------------------------------

    def set_instrument(self, size_t number, uint64_t sequence, uint64_t is_booked, uint64_t maker, uint64_t taker):
        if number > MAX_INSTRUMENTS:
            raise ValueError(f"instrument: {number} is above {MAX_INSTRUMENTS}")
        self.instruments[number] = Instrument(sequence, sequence, is_booked, maker, taker)

    def load_accounts(self, bytes records not None):
        cdef const AccountRecord* accounts = <const AccountRecord*> PyBytes_AS_STRING(records)
        cdef size_t place
        for place in range(len(records) // sizeof(AccountRecord)):
            self._account(accounts[place].account).sequence = accounts[place].sequence

    def set_position(self, uint32_t account, uint32_t instrument, lots):
        cdef bytes words = (lots & _ALL_LOTS).to_bytes(sizeof(Lots), "little")
        memcpy(self._position(account, instrument), PyBytes_AS_STRING(words), sizeof(Lots))

    def holders(self, uint32_t instrument):
        cdef uint32_t slot
        return [
            <uint32_t> table_row(&self.positions, slot).key
            for slot in range(1, self.positions.slots)
            if table_row(&self.positions, slot).key >> 32 == instrument
        ]

    # --- open orders -------------------------------------------------------------------------

    def __len__(self):
        return self.orders.count

    def order(self, uint64_t order_id):
        cdef Order* order = <Order*> table_find(&self.orders, order_id)
        cdef char record[MAX_RECORDED_BYTES]
        if order == NULL:
            raise KeyError(order_id)
        return PyBytes_FromStringAndSize(record, _pack(record, order, &self.attributes) - &record[0])

    def load_orders(self, bytes records not None):
        cdef const char* start = PyBytes_AS_STRING(records)
        cdef const RecordedOrder* record
        cdef const Attributes* attributes
        cdef Order* order
        cdef size_t at = 0, end = len(records), size
        cdef list ids = []
        while at < end:
            record = <const RecordedOrder*> (start + at)
            size = _checked_size(record, end - at)
            if not size:
                raise ValueError(f"snapshot: the recorded order at byte {at} of a block cannot be")
            at += size
            order = self._blank_order(record.order_id)
            order.how, order.quantity = record.how, record.quantity
            order.entry_time, order.update_time = record.entry_time, record.update_time
            order.notional = (<const Amount*> (record + 1))[0] if record.how.parts & HAS_NOTIONAL else Amount(0, 0)
            if record.how.parts & HAS_ATTRIBUTES:
                attributes = <const Attributes*> (start + at) - 1
                (<AttributesRow*> table_add(&self.attributes, record.order_id)).attributes = attributes[0]
            ids.append(record.order_id)
        return ids

    def bytes_to_copy(self):
        return table_bytes(&self.orders) + table_bytes(&self.attributes)

    def freeze(self):
        cdef _Frozen frozen = _Frozen.__new__(_Frozen)
        table_copy(&frozen.orders, &self.orders)
        table_copy(&frozen.attributes, &self.attributes)
        return frozen


@cython.final
cdef class _Frozen:
    """Copies of the orders, as an iterator over blocks of records."""

    cdef Table orders, attributes
    # The next row, when they are sorted.
    cdef uint32_t slot

    def __dealloc__(self):
        table_close(&self.orders)
        table_close(&self.attributes)

    def __iter__(self):
        return self

    def __next__(self):
        if not self.slot:
            with nogil:
                qsort(self.orders.rows, self.orders.slots, sizeof(Order), _by_id)
            # Slot 0 and the free ones have come first.
            self.slot = self.orders.slots - self.orders.count
        cdef uint32_t count = min(self.orders.slots - self.slot, <uint32_t> RECORDED_PER_BLOCK), slot
        if not count:
            raise StopIteration
        cdef bytes block = PyBytes_FromStringAndSize(NULL, count * MAX_RECORDED_BYTES)
        cdef char* out = PyBytes_AS_STRING(block)
        for slot in range(self.slot, self.slot + count):
            out = _pack(out, <Order*> table_row(&self.orders, slot), &self.attributes)
        self.slot += count
        return block[: out - PyBytes_AS_STRING(block)]


cdef object _ALL_LOTS = int.from_bytes(b"\xff" * sizeof(Lots), "little")


cdef int _by_id(const void* one, const void* other) noexcept nogil:
    cdef uint64_t first = (<const Order*> one).order_id, second = (<const Order*> other).order_id
    return (first > second) - (first < second)


cdef inline uint128_t _notional(const Report* fill) noexcept:
    return <uint128_t> <uint64_t> fill.last_px * <uint64_t> fill.last_qty


cdef inline const Attributes* _attributes_of(Table* table, uint64_t order_id) noexcept:
    return &(<AttributesRow*> table_find(table, order_id)).attributes


cdef inline bint _read_attributes(Attributes* known, const Attributes* given, int level) noexcept:
    """Copy the attributes that exist at a level; whether any is set."""
    known[0] = given[0]
    known.reserved = 0
    if level < 2:
        known.trail = known.peg = known.peg_offset = known.oco_leg = 0
    return (
        known.trail | known.peg | known.peg_offset | known.stop_price
        | known.display_quantity | known.min_quantity | known.expire_time | known.oco_leg
    ) != 0


cdef inline void _change(
    Order* order, const Report* report, const Command* command, const Attributes* attributes
) noexcept:
    cdef uint128_t notional
    if report.leaves_qty or report.ord_status == FILLED:
        order.quantity = report.leaves_qty + report.cum_qty
    if report.exec_type == TRADE:
        if not order.how.parts & LACKS_FILLS:
            notional = (<uint128_t> order.notional.high << 64 | order.notional.low) + _notional(report)
            order.notional = Amount(<uint64_t> notional, <uint64_t> (notional >> 64))
            order.how.parts |= HAS_NOTIONAL
    elif report.exec_type == TRIGGERED:
        order.how.flags &= ~WAITS
    elif report.exec_type == REPLACED and command != NULL and command.type == REPLACE:
        if not (command.flags & KEEP_PRICE or order.how.flags & WAITS):
            order.how.flags = 0
        elif command.flags & SELF_TRADE_BITS or (attributes != NULL and attributes.peg > FLOATING):
            order.how.flags &= ~SELF_TRADE_BITS
        order.how.flags |= command.flags & CHOICES


cdef char* _pack(char* out, const Order* order, Table* attributes) noexcept:
    """Write the record of an order in a snapshot; returns where it ends."""
    (<RecordedOrder*> out)[0] = RecordedOrder(
        order.order_id, order.quantity, order.entry_time, order.update_time, order.how
    )
    out += sizeof(RecordedOrder)
    if order.how.parts & HAS_NOTIONAL:
        (<Amount*> out)[0] = order.notional
        out += sizeof(Amount)
    if order.how.parts & HAS_ATTRIBUTES:
        (<Attributes*> out)[0] = _attributes_of(attributes, order.order_id)[0]
        out += sizeof(Attributes)
    return out


cdef size_t _checked_size(const RecordedOrder* record, size_t left) noexcept:
    """The size of such a record, or 0 if it cannot be."""
    cdef size_t size = sizeof(RecordedOrder)
    if left < size or not record.order_id or record.quantity <= 0 or (record.entry_time | record.update_time) < 0:
        return 0
    cdef How how = record.how
    if how.parts & ~(HAS_NOTIONAL | HAS_ATTRIBUTES | LACKS_FILLS) or how.flags & ~(CHOICES | WAITS):
        return 0
    if not 1 <= how.ord_type <= STOP_LIMIT or how.time_in_force > 7:
        return 0
    cdef const Amount* notional = <const Amount*> (record + 1)
    if how.parts & HAS_NOTIONAL:
        size += sizeof(Amount)
        if left < size or how.parts & LACKS_FILLS or not (notional.low | notional.high) or notional.high >> 62:
            return 0
    cdef const Attributes* attributes = <const Attributes*> (<const char*> record + size)
    if how.parts & HAS_ATTRIBUTES:
        size += sizeof(Attributes)
        if left < size or attributes.type != TERMS or attributes.reserved:
            return 0
    return size
