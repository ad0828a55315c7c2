"""Checks the role and the limits of every caller, before the method of a service begins.

The check wraps the services as they are added to the server, so that none can be served without it.  An interceptor
would not do: gRPC does not show it the certificate.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable
from functools import lru_cache
from typing import Any, Final, TypeAlias

import grpc
from google.protobuf.message import Message

from matchengine.errors import BusyError
from matchengine.failures import FailureReason, failure_metadata
from matchengine.security.call_limits import CallLimits
from matchengine.security.caller import CALLER, CLIENT, REQUEST_MEMORY
from matchengine.security.identity import AccessRole, Identity, parse_identity
from matchengine.security.method_roles import LeastRole, least_role

CallContext: TypeAlias = "grpc.aio.ServicerContext[Any, Any]"
FindIdentity: TypeAlias = Callable[[CallContext], Identity | None]

#: The metadata in which HashiCorp Raft's process names the caller; ``access.go`` overwrites what clients send there.
_CALLER_KEY: Final = "matchengine-caller"

#: The constructors of method handlers, by whether requests and responses are streams.
_KINDS: Final = {
    (False, False): ("unary_unary", grpc.unary_unary_rpc_method_handler),
    (False, True): ("unary_stream", grpc.unary_stream_rpc_method_handler),
    (True, False): ("stream_unary", grpc.stream_unary_rpc_method_handler),
    (True, True): ("stream_stream", grpc.stream_stream_rpc_method_handler),
}


def caller(context: CallContext) -> Identity | None:
    """Whom the certificate at the other end of a call names; None without one of ours."""
    uris = tuple(context.auth_context().get("peer_spiffe_id") or ())
    return _known(uris[0]) if len(uris) == 1 else None


def calling_node(context: CallContext) -> str:
    """The id of the node that calls; ``""`` if the caller is not one."""
    found = caller(context)
    return found.name if found is not None and found.role is AccessRole.NODE else ""


@lru_cache(maxsize=1024)
def _known(uri: bytes) -> Identity | None:
    try:
        return parse_identity(uri.decode("ascii"))
    except ValueError:
        return None


def forwarded_caller(context: CallContext) -> Identity | None:
    """The same behind a process that ends TLS and forwards calls; nothing else may be able to reach the server."""
    uris = [value for key, value in context.invocation_metadata() or () if key == _CALLER_KEY]
    return _known(uris[0].encode()) if len(uris) == 1 and isinstance(uris[0], str) else None


class Guard:
    """Admits calls to the services of one server: of those whose role suffices, and who keep to the ``limits``.

    ``identify`` finds out who calls; without it, there are no certificates and no roles.  Nodes have no limits.
    ``observe(handler, method)`` wraps the methods for clients outside of the check, so it also sees refused calls.
    """

    def __init__(
        self, identify: FindIdentity | None, limits: CallLimits, observe: Callable[[Any, str], Any] | None = None
    ) -> None:
        self._observe = observe
        self._identify = identify
        self._limits = limits
        self._services: set[str] = set()

    def watch(self, service: grpc.ServiceRpcHandler) -> grpc.ServiceRpcHandler:
        """The same service, with the check before each of its methods."""
        self._services.add(service.service_name())
        return _GuardedService(service, self._guarded)

    def _guarded(self, handler: Any, method: str) -> Any:
        least = least_role(method, self._services)
        if self._identify is None and least is AccessRole.NODE:
            return handler
        kind, make = _KINDS[handler.request_streaming, handler.response_streaming]
        behaviour = getattr(handler, kind)

        def size_of(request: Any) -> int:
            # Neither a stream of requests, nor bytes that cannot be parsed.
            return request.ByteSize() if isinstance(request, Message) else 0

        async def answer(request: Any, context: CallContext) -> Any:
            client, size = await self._authorize(request, context, method, least), size_of(request)
            await self._admit(client, size, context)
            try:
                return await behaviour(request, context)
            finally:
                self._leave(client, size)

        async def generate(request: Any, context: CallContext) -> AsyncIterator[Any]:
            client, size = await self._authorize(request, context, method, least), size_of(request)
            await self._admit(client, size, context)
            try:
                async for response in behaviour(request, context):
                    yield response
            finally:
                self._leave(client, size)

        # gRPC tells by its kind of function how a method answers.
        guarded = generate if inspect.isasyncgenfunction(behaviour) else answer
        made = make(guarded, handler.request_deserializer, handler.response_serializer)
        return made if self._observe is None or least is AccessRole.NODE else self._observe(made, method)

    async def _authorize(self, request: Any, context: CallContext, method: str, least: LeastRole) -> str:
        """The client whose role suffices; ``""`` if there are no limits for it.  Ends the call if it is not allowed."""
        if self._identify is None:
            return _connection(context)
        needed = least if isinstance(least, int) else least(request)
        found = self._identify(context)
        if found is None or found.role < needed:
            who = "the certificate has no role of this cluster" if found is None else f"this is {found}"
            text = f"{method.removeprefix('/')} needs the role {needed.name.lower()}; {who}"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, text, failure_metadata(FailureReason.REFUSED))
        # Each call is served by a task of its own, so this holds for that call, and for the tasks that it starts.
        CALLER.set(str(found))
        return "" if found.role is AccessRole.NODE else str(found)

    async def _admit(self, client: str, size: int, context: CallContext) -> None:
        """Count a call of the client, with a request of this size; ends the call if a limit is reached."""
        if not client:
            return
        try:
            wait_s = self._limits.begin(client, size)
        except BusyError as error:
            metadata = failure_metadata(FailureReason.BUSY)
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error), metadata)
        CLIENT.set(client)
        REQUEST_MEMORY.set(self._limits.memory_of(client))
        if wait_s:
            try:
                await asyncio.sleep(wait_s)
            except asyncio.CancelledError:
                self._limits.end(client, size)
                raise

    def _leave(self, client: str, size: int) -> None:
        if client:
            self._limits.end(client, size)


def _connection(context: CallContext) -> str:
    """The other end of a connection without a certificate; ``""`` for a socket that other programs forward to."""
    peer = context.peer()
    return "" if peer.startswith("unix") else peer


class _GuardedService(grpc.ServiceRpcHandler):
    def __init__(self, service: grpc.ServiceRpcHandler, guard: Callable[[Any, str], Any]) -> None:
        self._service = service
        self._guard = guard
        self._guarded: dict[str, Any] = {}

    def service_name(self) -> str:
        """The name of the service."""
        return str(self._service.service_name())

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        """What serves a call; None if the service has no such method."""
        method = details.method
        if method not in self._guarded:
            handler = self._service.service(details)
            if handler is None:
                return None
            self._guarded[method] = self._guard(handler, method)
        return self._guarded[method]
