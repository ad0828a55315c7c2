"""Distinguishes a program's own services from the built-in ones, and lets the node wait for their calls to end."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from matchengine.replication.admission.handlers import CallContext, Serve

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

    def counted(self, serve: Serve) -> Serve:
        """Wrap ``serve`` so that its calls are counted while they are in flight."""

        async def serve_counted(request: Any, context: CallContext) -> Any:
            self._count += 1
            self._all_ended.clear()
            try:
                return await serve(request, context)
            finally:
                self._count -= 1
                if not self._count:
                    self._all_ended.set()

        return serve_counted

    async def wait_ended(self) -> None:
        """Wait until no call is in flight."""
        await self._all_ended.wait()
