"""The machine's clocks as they really run, also while a test has frozen or moved those of the module ``time``.

A test venue and its clients share their process with the test, but their timeouts must pass in real time.
"""

import asyncio
import sys
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import BuiltinImporter
from importlib.util import module_from_spec
from types import ModuleType
from typing import Final


def _new_time_module() -> ModuleType:
    """A second instance of ``time``.  freezegun and mocks patch the first, maybe before this import."""
    spec = BuiltinImporter.find_spec("time")
    assert spec is not None
    module = module_from_spec(spec)
    BuiltinImporter.exec_module(module)
    return module


_TIME: Final = _new_time_module()

monotonic: Final[Callable[[], float]] = _TIME.monotonic
monotonic_ns: Final[Callable[[], int]] = _TIME.monotonic_ns


def time_ns() -> int:
    """The wall clock."""
    # time-machine changes the C function that all instances share.
    hatch = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    if hatch is None:
        return int(_TIME.time_ns())
    # Another thread may begin or end a travel between any two of these calls.
    while True:
        with suppress(ValueError):  # nobody travels
            return int(hatch.time.time_ns())
        now_ns = int(_TIME.time_ns())
        if not hatch.is_travelling():
            return now_ns


def keep_real_time(loop: asyncio.AbstractEventLoop) -> None:
    """Let the timers of a loop follow :func:`monotonic`.  Call it before the loop has any."""
    loop.time = monotonic  # type: ignore[method-assign]
