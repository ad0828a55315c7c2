# The arguments of a compiled call.

from cpython.object cimport PyObject
from libc.stdint cimport uint32_t

# The parameters of all compiled calls.  ``PARAMETERS`` in fast_methods.pyx has their names in the same order.
cdef enum:
    ARG_SIDE, ARG_QUANTITY, ARG_PRICE, ARG_ACCOUNT, ARG_CL_ORD_ID, ARG_ORDER, ARG_ORDER_ID, ARG_NEW_CL_ORD_ID
    ARG_QUANTITY_IS_LEAVES, ARG_LOSE_PLACE, ARG_LEVELS, ARG_TIME
    # The ``BookTerms``.
    ARG_TIME_IN_FORCE, ARG_EXPIRE_TIME, ARG_POST_ONLY, ARG_SELF_TRADE, ARG_STOP_PRICE, ARG_TAKE_PROFIT, ARG_TRAIL
    ARG_ACTIVATION_PRICE, ARG_DISPLAY_QUANTITY, ARG_MIN_QUANTITY, ARG_PEG, ARG_PEG_OFFSET, ARG_FLOATING, ARG_PARTNER
    ARG_AMOUNT
    PARAMETER_COUNT
    FIRST_TERM = ARG_TIME_IN_FORCE

cdef struct Arguments:
    # A bit for each parameter that the caller has passed.  Only these have a value, which is borrowed.
    uint32_t passed
    PyObject* values[PARAMETER_COUNT]


cdef inline bint is_passed(const Arguments* given, int parameter) noexcept:
    return given.passed >> parameter & 1


cdef inline bint is_given(const Arguments* given, int parameter) noexcept:
    """Whether the argument is passed, and is not None."""
    return is_passed(given, parameter) and <object> given.values[parameter] is not None


cdef inline bint has_terms(const Arguments* given) noexcept:
    return given.passed >> FIRST_TERM != 0


cdef inline object argument(const Arguments* given, int parameter):
    """None if the argument is not passed."""
    return <object> given.values[parameter] if is_passed(given, parameter) else None
