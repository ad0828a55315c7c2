"""The errors for calls that no node would serve.  Subclasses let callers tell the reasons for a refusal apart."""

from typing import Any, Final

import grpc

from matchengine.errors import ForbiddenError, RefusedError
from matchengine.replication.contracts.failures import read_reason


class UnknownNameError(RefusedError):
    """The node says that the request names something that does not exist, such as a symbol."""


class UnauthenticatedError(RefusedError):
    """The node does not accept the client's certificate any more, whatever the request is."""


_KINDS: Final[dict[grpc.StatusCode, type[RefusedError]]] = {
    grpc.StatusCode.PERMISSION_DENIED: ForbiddenError,
    grpc.StatusCode.NOT_FOUND: UnknownNameError,
    grpc.StatusCode.UNAUTHENTICATED: UnauthenticatedError,
}


def refusal(error: grpc.RpcError) -> RefusedError:
    """The error for a call that no node would serve."""
    metadata: Any = error.trailing_metadata()
    if error.code() is grpc.StatusCode.UNIMPLEMENTED and read_reason(metadata) is None:
        return RefusedError("the node does not offer this service")  # gRPC's own text says "Method not found!"
    return _KINDS.get(error.code(), RefusedError)(str(error.details()))
