"""Keeps the harmless errors of gRPC's poller out of the log.

All event loops of a process share one poller.  It raises in any of them when a call ends after its own loop was
closed, or when the loop of another thread has taken an event first.
"""

import asyncio
from typing import Any


def is_poller_error(context: dict[str, Any]) -> bool:
    """Return whether the context of an event loop's exception handler is such an error."""
    # An old grpcio names the method before its class.
    return all(name in context["message"] for name in ("PollerCompletionQueue", "_handle_events"))


def ignore_poller_errors(loop: asyncio.AbstractEventLoop) -> None:
    """Make a loop that this package has created log only its other errors."""
    loop.set_exception_handler(_log_other_errors)


def _log_other_errors(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    if not is_poller_error(context):
        loop.default_exception_handler(context)
