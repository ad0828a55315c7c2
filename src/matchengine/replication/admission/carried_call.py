"""A unary call that is multiplexed on a stream, but passes through the guard and its handler like any other call."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple, NoReturn

import grpc


class Carrier(NamedTuple):
    """The peer of a stream, cached because gRPC would recompute these values on every access."""

    peer: str
    auth_context: Mapping[str, Iterable[bytes]]
    metadata: Any


class CarriedCall:
    """The part of gRPC's context that the guard and unary methods use, for one ``request`` on a stream.

    On a stream of reads, the call has already been charged to its client's rate limit.  On a session's stream
    (``is_in_session``) it has not, but the request's memory has already been reserved.  A local read also uses this
    context, although it has no stream and skips the guard.
    """

    def __init__(self, carrier: Carrier, request: Any, *, is_in_session: bool = False) -> None:
        self.is_in_session = is_in_session
        self._carrier = carrier
        self.request = request
        self._code: grpc.StatusCode | None = None
        self.details = ""
        self.trailing_metadata: Iterable[tuple[str, str]] = ()

    def peer(self) -> str:
        """The stream's connection."""
        return self._carrier.peer

    def auth_context(self) -> Mapping[str, Iterable[bytes]]:
        """The certificate of the stream's caller."""
        return self._carrier.auth_context

    def invocation_metadata(self) -> Any:
        """The stream's metadata."""
        return self._carrier.metadata

    def code(self) -> grpc.StatusCode | None:
        """The status with which the call was aborted, if it was."""
        return self._code

    async def abort(self, code: grpc.StatusCode, details: str, metadata: Iterable[tuple[str, str]] = ()) -> NoReturn:
        """End this call; the stream continues."""
        self._code, self.details, self.trailing_metadata = code, details, metadata
        raise grpc.aio.AbortError
