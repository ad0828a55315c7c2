"""Tells whether the garbage collector has called the running code, as it calls ``__del__``.

The collector interrupts any thread at any place, also while that thread holds a lock that other threads need.

Rule of this file: the collector's callbacks are built-in functions.  In a Python function, a Ctrl-C that has arrived
during the collection would raise its KeyboardInterrupt, and the collector would swallow it.
"""

import gc
import threading
from collections import OrderedDict
from functools import cache, partial
from typing import Any, Final

#: The collector's latest report for each of its phases, "start" and "stop".  The latest phase comes last.
_reports: Final[OrderedDict[str, Any]] = OrderedDict(start=None, stop=None)
#: The latest reports on each thread, as attributes.
_thread_reports: Final = threading.local()


@cache
def watch_collector() -> None:
    """Make :func:`is_collecting` work from now on."""
    # Each gets the phase and the report.  A report is never empty, so move_to_end takes it as last=True.
    callbacks: list[Any] = [partial(setattr, _thread_reports), _reports.__setitem__, _reports.move_to_end]
    gc.callbacks.extend(callbacks)


def is_collecting() -> bool:
    """Whether this thread is inside a collection."""
    try:
        phase = next(reversed(_reports))
    except RuntimeError:  # a collection has started or stopped meanwhile, so it does not surround this call
        return False
    return phase == "start" and getattr(_thread_reports, "start", None) is _reports["start"]
