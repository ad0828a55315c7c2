"""Ends gRPC calls when the caller's certificate or the node's has expired.

gRPC lets a server end calls, but not close a connection.  So the connection stays open, and calls on it are refused
instead.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

import grpc

from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.expiry import CertificateExpiry, end_in_pem
from matchengine.replication.auth.identity import Identity
from matchengine.replication.contracts.failures import FailureReason, failure_metadata

type _Context = grpc.aio.ServicerContext[Any, Any]

#: The metadata key under which HashiCorp Raft's process passes the expiry time of the caller's certificate; see
#: ``access.go``.
_END_KEY: Final = "matchengine-caller-ends-at"
_LOOK_S: Final = 0.5


class ExpiringCalls:
    """The open calls of a node whose certificate is in ``tls``; ``is_forwarded`` if a proxy terminates its TLS."""

    def __init__(self, tls: TlsDirectory, *, is_forwarded: bool) -> None:
        self._tls = tls
        self._is_forwarded = is_forwarded
        self._open: dict[asyncio.Timeout, CertificateExpiry] = {}

    async def serve(self, caller: Identity, context: _Context, work: Callable[[], Awaitable[Any]]) -> Any:
        """Return the result of ``work()``; aborts the call if the caller's or the node's certificate expires first."""
        expiry = CertificateExpiry(caller, self._end_of(context))
        if expiry.has_passed:
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, str(expiry), failure_metadata(FailureReason.REFUSED))
        if own := self._tls.expired():
            await context.abort(grpc.StatusCode.UNAVAILABLE, str(own), failure_metadata(FailureReason.STOPPED))
        limit = asyncio.timeout(None)
        try:
            async with limit:
                self._open[limit] = expiry
                return await work()
        except TimeoutError:
            if limit.expired():
                # UNAVAILABLE makes the client retry, which succeeds if it has a new certificate by then.
                text, metadata = str(self._tls.expired() or expiry), failure_metadata(FailureReason.UNKNOWN_OUTCOME)
                await context.abort(grpc.StatusCode.UNAVAILABLE, text, metadata)
            raise
        finally:
            self._open.pop(limit, None)

    def _end_of(self, context: _Context) -> float:
        if self._is_forwarded:
            return next(float(value) for key, value in context.invocation_metadata() or () if key == _END_KEY)
        (certificate,) = context.auth_context()["x509_pem_cert"]
        return end_in_pem(certificate)

    async def watch(self) -> None:
        """End the calls whose certificates have expired, until cancelled.

        The polling also makes ``tls`` check its files for changes while the node is idle.
        """
        while True:
            await asyncio.sleep(_LOOK_S)
            own = self._tls.expired()
            for limit in [limit for limit, expiry in self._open.items() if own or expiry.has_passed]:
                del self._open[limit]
                limit.reschedule(0)
