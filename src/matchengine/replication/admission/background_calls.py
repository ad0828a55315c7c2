"""Calls that are not urgent, such as those with which a dashboard polls a node.

A quiet client's call makes busy clients give way, which costs them throughput (:mod:`.fair_turns`).  A call in the
background does not ask for that.  It says so in its metadata, which older nodes ignore.
"""

from __future__ import annotations

from typing import Any, Final

import grpc

_MARK: Final = ("matchengine-priority", "background")


def is_in_background(context: grpc.aio.ServicerContext[Any, Any]) -> bool:
    """Whether the caller has marked this call."""
    return _MARK in (context.invocation_metadata() or ())


class InBackground(grpc.aio.UnaryUnaryClientInterceptor):
    """Marks each call of a channel that has one request and one response."""

    async def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        """See :class:`grpc.aio.UnaryUnaryClientInterceptor`."""
        metadata = grpc.aio.Metadata(*(client_call_details.metadata or ()), _MARK)
        return await continuation(client_call_details._replace(metadata=metadata), request)
