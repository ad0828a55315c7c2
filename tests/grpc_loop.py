"""The event loop of async tests, which anyio's plugin fails if a callback of the loop raises an error."""

from __future__ import annotations

import asyncio


class GrpcLoop(asyncio.SelectorEventLoop):
    """Ignores the errors of gRPC's poller, which all loops of a process share.

    The poller raises them in any loop: when a call of an earlier test ends after its loop was closed, and when the loop
    of another thread has taken an event first.
    """

    def call_exception_handler(self, context):
        if "PollerCompletionQueue._handle_events" not in context["message"]:
            super().call_exception_handler(context)
