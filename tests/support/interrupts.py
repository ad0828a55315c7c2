"""Ctrl-C at a chosen one of the points at which Python handles signals."""

import _thread
import signal
from collections.abc import Callable
from itertools import count


def is_interrupted(call: Callable[[], object], moment: int) -> bool:
    """Make a call, with Ctrl-C at the ``moment``-th point at which Python handles signals, if there are so many."""
    moments = count()
    is_calling = True

    def on_signal(number: signal.Signals, _frame: object) -> None:
        if not is_calling:
            return
        if next(moments) == moment:
            raise KeyboardInterrupt
        # After an ordinary call, Python would handle the new signal here, and not at the next point in ``call``.
        (_,) = map(_thread.interrupt_main, [number])

    previous = signal.signal(signal.SIGINT, on_signal)
    try:
        _thread.interrupt_main()
        call()
    except KeyboardInterrupt:
        return True
    finally:
        is_calling = False
        signal.signal(signal.SIGINT, previous)
    return False
