"""A call that arrives inside a stream, and passes the guard and its method as if it had come by itself."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple, NoReturn

import grpc


class Carrier(NamedTuple):
    """Who is at the other end of a stream.  gRPC would work that out again for every question."""

    peer: str
    auth_context: Mapping[str, Iterable[bytes]]
    metadata: Any


class CarriedCall:
    """The part of gRPC's context that the guard and unary methods use, for one ``request`` on a stream.

    A stream of reads has counted the call against its client's rate.  The stream of a session has not, but has taken
    the client's memory for the request.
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
