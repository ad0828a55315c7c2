"""Distinguishes a program's own services from the built-in ones, and lets the node wait for their calls to end.

gRPC answers CANCELLED to a call that arrives during its graceful stop, and many clients do not repeat that status.  A
call whose connection closes ends with UNAVAILABLE instead.  So a stopping node holds new calls until it closes their
connections.  A refusal would not do: the caller would repeat its call, which might arrive just as gRPC stops.
"""

import asyncio
import contextlib
import math
import time
from typing import Any, Final

import grpc

from matchengine.replication.admission.handlers import CallContext, Serve
from matchengine.replication.contracts.failures import FailureReason, failure_metadata

_BUILT_IN: Final = ("/matchengine.v1.", "/RaftAdmin/", "/RaftTransport/", "/grpc.health.", "/grpc.reflection.")


def is_built_in(method: str) -> bool:
    """Whether ``/SERVICE/METHOD`` belongs to this package's services."""
    return method.startswith(_BUILT_IN)


class OwnCalls:
    """The calls in flight to the program's own services."""

    def __init__(self) -> None:
        self._count = 0
        self._all_ended = asyncio.Event()
        self._all_ended.set()
        #: When the last call ended, on the monotonic clock.
        self._ended_s = -math.inf
        self._is_holding = False
        self._refusing = asyncio.Event()

    @property
    def has_had_calls(self) -> bool:
        """Whether any call has begun since the start."""
        return self._count > 0 or self._ended_s > -math.inf

    def counted(self, serve: Serve) -> Serve:
        """Wrap ``serve`` so that its calls are counted while they are in flight."""

        async def serve_counted(request: Any, context: CallContext) -> Any:
            if self._is_holding:
                await self._refusing.wait()
                metadata = failure_metadata(FailureReason.STOPPED)
                await context.abort(grpc.StatusCode.UNAVAILABLE, "the node is stopping", metadata)
            self._count += 1
            self._all_ended.clear()
            try:
                return await serve(request, context)
            finally:
                self._count -= 1
                self._ended_s = time.monotonic()
                if not self._count:
                    self._all_ended.set()

        return serve_counted

    async def drain(self, period_s: float) -> bool:
        """Hold new calls, and return True when the last response has had ``period_s`` to be sent.

        Returns False if a call is still in flight after ``period_s``.  Held and new calls are then refused.
        """
        self._is_holding = True
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.wait_ended(), period_s)
        if self._count:
            self._refusing.set()
            return False
        await asyncio.sleep(max(0, self._ended_s + period_s - time.monotonic()))
        return True

    async def wait_ended(self) -> None:
        """Wait until no call is in flight."""
        await self._all_ended.wait()
