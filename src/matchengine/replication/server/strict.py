"""Requests that cannot be parsed: gRPC's own answer, UNKNOWN, would tell clients that a retry may help."""

from __future__ import annotations

from typing import Any, NoReturn

import grpc

from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.server.errors import abort
from matchengine.replication.transport.strict import strict as strict_for


def strict(server: grpc.aio.Server) -> grpc.aio.Server:
    """``server``, for adding services whose unary methods refuse unparsable requests with INVALID_ARGUMENT."""
    return strict_for(server, _refuse)


def unparsable() -> InvalidArgumentError:
    """The error for a request that is not a message of its method."""
    return InvalidArgumentError("request: cannot be parsed as this method's message")


async def _refuse(context: grpc.aio.ServicerContext[Any, Any]) -> NoReturn:
    await abort(context, unparsable())
