# cython: auto_pickle=False
"""Turns a call's arguments into the kernel's records, like ``commands.py`` and ``arguments.py``.

Rules of this file.  No argument is rejected here.  A function that fills a record returns whether its arguments are
clearly valid.  A function that converts one argument returns UNCLEAR otherwise.
"""

cimport cython
from cpython.unicode cimport PyUnicode_AsUTF8AndSize
from libc.stdint cimport UINT32_MAX
from libc.string cimport memcmp

from matchengine.book.fast_arguments cimport *
from matchengine.book.fast_numbers cimport UNCLEAR, text_of, whole_of
from matchengine.book.fast_objects cimport read_slot, slots_of
from matchengine.exchange.kernel cimport texts
from matchengine.exchange.kernel.codes cimport *

from matchengine.book import arguments, commands, records, times
from matchengine.exchange import client_ids

cdef extern from "Python.h":
    bint PyUnicode_IS_ASCII(str text)

cdef Attributes NO_ATTRIBUTES
cdef uint64_t FIRST_TEXT = client_ids.FIRST_TEXT
cdef int INSTRUMENT = commands.INSTRUMENT
cdef object Order = records.Order
cdef Py_ssize_t ORDER_ID_SLOT = slots_of(Order)["order_id"]
cdef Py_ssize_t ACCOUNT_SLOT = slots_of(Order)["account"]
cdef Py_ssize_t SIDE_SLOT = slots_of(Order)["side"]
cdef object NAMED_BUY = records.BUY
cdef object NAMED_SELL = records.SELL
cdef dict SIDES = arguments.SIDES
cdef dict SELF_TRADES = arguments.SELF_TRADES
cdef dict TIMES_IN_FORCE = arguments.TIMES_IN_FORCE
cdef dict PEGS = arguments.PEGS
cdef Counts PERCENTS = Counts(commands.PERCENT)
cdef object time_as_number = times.as_number


@cython.final
cdef class Commands:
    """Fills a request that is all zeros but for its type, like the plain ``Commands`` of its book."""

    def __cinit__(self, plain):
        self.plain = plain
        self.ticks = Counts(plain.prices)
        self.lots = Counts(plain.quantities)

    cdef bint fill_new(self, Request* request, uint8_t ord_type, const Arguments* given) except -1:
        """If the partner is an ``Order``, the caller has to look up its client id."""
        cdef Command* command = &request.command
        cdef int64_t side = side_of(argument(given, ARG_SIDE))
        cdef int64_t account = account_in(given)
        command.instrument = INSTRUMENT
        command.side = side
        command.account = account
        command.quantity = self._size(given)
        if ord_type == LIMIT and (is_given(given, ARG_PRICE) or not is_given(given, ARG_PEG)):
            command.price = self.ticks.of(argument(given, ARG_PRICE))
        if UNCLEAR in (side, account, command.quantity, command.price):
            return False
        if is_given(given, ARG_STOP_PRICE) or is_given(given, ARG_TRAIL):
            ord_type = STOP_LIMIT if ord_type == LIMIT else STOP
        cdef int64_t time_in_force = _time_in_force(ord_type, given)
        command.how = ord_type | <uint8_t> time_in_force << 4
        if time_in_force == UNCLEAR or not _fill_client_id(command, argument(given, ARG_CL_ORD_ID)):
            return False
        if not has_terms(given):
            return True
        return _fill_protections(command, given) and self._fill_attributes(&request.attributes, given)

    cdef bint fill_replace(self, Request* request, const Arguments* given) except -1:
        cdef Command* command = &request.command
        command.how = SET_CHOICES
        if not is_given(given, ARG_POST_ONLY):
            command.how |= KEEP_POST_ONLY
        if not is_given(given, ARG_SELF_TRADE):
            command.how |= KEEP_SELF_TRADE
        if not is_given(given, ARG_PRICE):
            command.flags |= KEEP_PRICE
        if not is_given(given, ARG_QUANTITY):
            command.flags |= KEEP_QUANTITY
        command.price = _count(self.ticks, argument(given, ARG_PRICE))
        command.quantity = _count(self.lots, argument(given, ARG_QUANTITY))
        request.attributes.stop_price = _count(self.ticks, argument(given, ARG_STOP_PRICE))
        if request.attributes.stop_price:
            request.attributes.type = TERMS
        return (
            UNCLEAR not in (command.price, command.quantity, request.attributes.stop_price)
            and _fill_client_id(command, argument(given, ARG_NEW_CL_ORD_ID))
            and _fill_flag(&command.flags, QUANTITY_IS_LEAVES, argument(given, ARG_QUANTITY_IS_LEAVES))
            and _fill_flag(&command.flags, LOSE_PLACE, argument(given, ARG_LOSE_PLACE))
            and _fill_protections(command, given)
        )

    cdef int64_t _size(self, const Arguments* given) except? -2:
        if not is_given(given, ARG_AMOUNT):
            return self.lots.of(argument(given, ARG_QUANTITY))
        try:
            return self.plain.size(argument(given, ARG_QUANTITY), argument(given, ARG_AMOUNT))
        except Exception:
            return UNCLEAR

    cdef bint _fill_attributes(self, Attributes* attributes, const Arguments* given) except -1:
        attributes.display = _count(self.lots, argument(given, ARG_DISPLAY_QUANTITY))
        if is_given(given, ARG_EXPIRE_TIME):
            attributes.expire_time = time_of(argument(given, ARG_EXPIRE_TIME))
        if is_given(given, ARG_AMOUNT):
            attributes.flags |= BY_AMOUNT
        cdef bint is_clear = (
            UNCLEAR not in (attributes.display, attributes.expire_time)
            and self._fill_stop(attributes, given)
            and self._fill_minimum_or_start(attributes, given)
            and self._fill_peg(attributes, given)
            and _fill_partner(attributes, argument(given, ARG_PARTNER))
        )
        if memcmp(attributes, &NO_ATTRIBUTES, sizeof(Attributes)):
            attributes.type = TERMS
        return is_clear

    cdef bint _fill_stop(self, Attributes* attributes, const Arguments* given) except -1:
        trail = argument(given, ARG_TRAIL)
        if trail is None:
            attributes.stop_price = _count(self.ticks, argument(given, ARG_STOP_PRICE))
        elif type(trail) is str and trail.endswith("%"):
            attributes.trail = TRAIL_PERCENT
            attributes.stop_price = PERCENTS.of(trail[:-1])
        else:
            attributes.trail = TRAIL_TICKS
            attributes.stop_price = self.ticks.of(trail)
        if attributes.stop_price == UNCLEAR:
            return False
        return _fill_flag(&attributes.flags, TAKE_PROFIT, argument(given, ARG_TAKE_PROFIT))

    cdef bint _fill_minimum_or_start(self, Attributes* attributes, const Arguments* given) except -1:
        cdef bint starts_after_loss = is_given(given, ARG_TRAIL) and is_given(given, ARG_STOP_PRICE)
        if is_given(given, ARG_MIN_QUANTITY) + is_given(given, ARG_ACTIVATION_PRICE) + starts_after_loss > 1:
            return False
        if starts_after_loss:
            attributes.flags |= ACTIVATION | AFTER_LOSS
            attributes.min_quantity = _count(self.ticks, argument(given, ARG_STOP_PRICE))
        elif is_given(given, ARG_ACTIVATION_PRICE):
            attributes.flags |= ACTIVATION
            attributes.min_quantity = _count(self.ticks, argument(given, ARG_ACTIVATION_PRICE))
        else:
            attributes.min_quantity = _count(self.lots, argument(given, ARG_MIN_QUANTITY))
        return attributes.min_quantity != UNCLEAR

    cdef bint _fill_peg(self, Attributes* attributes, const Arguments* given) except -1:
        cdef int64_t peg = _choice_of(argument(given, ARG_PEG), PEGS) if is_given(given, ARG_PEG) else 0
        attributes.peg = peg
        if is_given(given, ARG_PEG_OFFSET):
            try:
                attributes.peg_offset = self.plain.peg_offset(argument(given, ARG_PEG_OFFSET))
            except Exception:
                return False
        return peg != UNCLEAR and _fill_flag(&attributes.peg, FLOATING, argument(given, ARG_FLOATING))


cdef bint fill_target(Target* target, const Arguments* given) except -1:
    if is_given(given, ARG_ORDER) + is_given(given, ARG_ORDER_ID) + is_given(given, ARG_CL_ORD_ID) != 1:
        return False
    target[0] = Target(order_id=0, account=0, side=0, cl_ord_id=0)
    if is_given(given, ARG_CL_ORD_ID):
        target.cl_ord_id = _client_id_of(argument(given, ARG_CL_ORD_ID))
        target.account = account_in(given)
        return target.cl_ord_id != 0 and target.account != UNCLEAR
    if is_given(given, ARG_ORDER_ID):
        target.order_id = whole_of(argument(given, ARG_ORDER_ID))
        return target.order_id != UNCLEAR
    return fill_target_by_order(target, argument(given, ARG_ORDER))


cdef bint fill_target_by_order(Target* target, order) except -1:
    if type(order) is not Order:
        return False
    target.cl_ord_id = 0
    target.account = _account_of(read_slot(order, ACCOUNT_SLOT))
    side = read_slot(order, SIDE_SLOT)
    target.side = BUY if side is NAMED_BUY else SELL if side is NAMED_SELL else UNCLEAR
    target.order_id = whole_of(read_slot(order, ORDER_ID_SLOT))
    return target.order_id != UNCLEAR


cdef inline int64_t _count(Counts counts, value) except? -2:
    return 0 if value is None else counts.of(value)


cdef inline int64_t _time_in_force(uint8_t ord_type, const Arguments* given) except? -2:
    cdef bint expires = is_given(given, ARG_EXPIRE_TIME)
    if not is_given(given, ARG_TIME_IN_FORCE):
        return GTD if expires else IOC if ord_type == MARKET else GTC
    cdef int64_t choice = _choice_of(argument(given, ARG_TIME_IN_FORCE), TIMES_IN_FORCE)
    if expires:
        return GTD if choice in (GTC, GTD) else UNCLEAR
    return choice


cdef inline bint _fill_flag(uint8_t* flags, uint8_t flag, value) noexcept:
    if value is True:
        flags[0] |= flag
        return True
    return value is None or value is False


cdef inline bint _fill_protections(Command* command, const Arguments* given) except -1:
    self_trade = argument(given, ARG_SELF_TRADE)
    cdef int64_t choice = 0 if self_trade is None else _choice_of(self_trade, SELF_TRADES)
    command.flags |= choice * SELF_TRADE
    return choice != UNCLEAR and _fill_flag(&command.flags, POST_ONLY, argument(given, ARG_POST_ONLY))


cdef inline bint _fill_client_id(Command* command, value) except -1:
    if value is None:
        return True
    command.cl_ord_id = _client_id_of(value)
    return command.cl_ord_id != 0


cdef inline bint _fill_partner(Attributes* attributes, partner) except -1:
    if partner is None:
        return True
    # No order has the id FIRST_TEXT, so the kernel rejects the new order unless the caller finds the leg open.
    attributes.oco_leg = FIRST_TEXT if type(partner) is Order else _client_id_of(partner)
    return attributes.oco_leg != 0


cdef uint64_t _client_id_of(value) except? 0:
    """The engine's number for a client id, or 0 if the value is not clearly valid."""
    cdef int64_t whole = whole_of(value)
    if whole != UNCLEAR:
        return whole
    cdef str text = text_of(value)
    if text is None or not PyUnicode_IS_ASCII(text):
        return 0
    cdef Py_ssize_t size
    cdef const char* characters = PyUnicode_AsUTF8AndSize(text, &size)
    return texts.number_of(characters, size)


cdef int64_t account_in(const Arguments* given) except? -2:
    return _account_of(argument(given, ARG_ACCOUNT)) if is_passed(given, ARG_ACCOUNT) else 0


cdef inline int64_t _account_of(value) except? -2:
    cdef int64_t account = whole_of(value)
    return account if account <= <int64_t> UINT32_MAX else UNCLEAR


cdef int64_t side_of(value) except? -2:
    if value is NAMED_BUY:
        return BUY
    if value is NAMED_SELL:
        return SELL
    cdef int64_t number = whole_of(value)
    return number if number in (BUY, SELL) else _choice_of(value, SIDES)


cdef int64_t time_of(value) except? -2:
    cdef int64_t whole = whole_of(value)
    if whole != UNCLEAR:
        return whole
    try:
        return whole_of(time_as_number("", value))
    except Exception:
        return UNCLEAR


cdef int64_t _choice_of(value, dict choices) except? -2:
    if type(value) is int:
        return choices.get(value, UNCLEAR)
    # Not typed as str, because GCC 16 warns falsely about the helper through which Cython would call ``lower``.
    cdef object word = text_of(value)
    if word is None:
        return choices.get(whole_of(value), UNCLEAR)
    choice = choices.get(word)
    return choices.get(word.lower().replace("_", "-"), UNCLEAR) if choice is None else choice
