"""The reference book: the rules of the exchange, written to be read.  Tests compare the kernel with it.

It also runs in production: at the feature levels below KERNEL_LEVEL, and at every level if the kernel is not compiled.
Entering, amending or cancelling one order must therefore not scan or sort all open orders.  A command passes through
these stages, which :mod:`.command_flow` calls in turn:

=======  ================================  ===================================================================
decode   :mod:`.commands`                  a record becomes a command with its attributes
check    :mod:`.checks`                    the first broken rule rejects it
reserve  :mod:`.funds`, :mod:`.accounts`   an order's open quantity locks funds and counts against risk limits
match    :mod:`.matching`, :mod:`.phases`  the order trades or rests, and may trigger other orders
settle   :mod:`.funds`, :mod:`.accounts`   each fill is paid for, with its fee, and goes into a position
report   :mod:`.reports`                   reports, full reports and book updates
=======  ================================  ===================================================================

:mod:`.state` holds the state that the stages share, and :mod:`.books` is the engine's interface.  Long-running work is
written as generators, which yield as they go from order to order, so that the caller can pause.
"""
