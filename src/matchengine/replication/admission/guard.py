"""Checks a caller's role and quotas before a service method runs.

The check wraps each service as it is added to the server, so that none is left out.  An interceptor would not do,
because gRPC does not give interceptors the caller's certificate.  Only a node without certificates skips the check: for
the methods meant only for nodes, and for local reads from its own event loop.
"""

import asyncio
from abc import abstractmethod
from collections.abc import Callable
from functools import partial
from typing import Any, Final, cast

import grpc
from google.protobuf.message import Message

from matchengine.errors import BusyError
from matchengine.replication.admission.backlog import Backlog
from matchengine.replication.admission.caller import CALLER, CLIENT, REQUEST_MEMORY
from matchengine.replication.admission.carried_call import CarriedCall
from matchengine.replication.admission.connections import OpenCalls
from matchengine.replication.admission.expiring_calls import ExpiringCalls
from matchengine.replication.admission.handlers import CallContext, CallDetails, Serve, coroutine_of
from matchengine.replication.admission.interceptors import Interceptors
from matchengine.replication.admission.own_calls import OwnCalls, is_built_in
from matchengine.replication.admission.quotas import CallLimits
from matchengine.replication.auth.identity import AccessRole, Identity, parse_identity
from matchengine.replication.auth.method_roles import LeastRole, least_role, roles_for
from matchengine.replication.contracts.failures import FailureReason, failure_metadata
from matchengine.util.link_timeout import transfer_s

type FindIdentity = Callable[[CallContext], Identity | None]

#: The metadata key under which HashiCorp Raft's process passes the caller's identity.  ``proxy.go`` overwrites any
#: value that a client sends under this key.
_CALLER_KEY: Final = "matchengine-caller"

#: The timeout for the request of a single-request call to arrive.  Until it arrives, no per-client quota applies.
_REQUEST_S: Final = 10.0
#: gRPC delivers a request only when it is complete, so a slow upload looks like silence.  A call with its own deadline
#: ends even if its caller is gone, so it gets this extra time, enough to transfer the largest request.
_TRANSFER_S: Final = transfer_s(4 * 1024 * 1024)


class OwnService(grpc.ServiceRpcHandler):
    """A service of the user's program, whose methods need ``role``."""

    role: AccessRole

    @abstractmethod
    def report_failures(self, serve: Serve, method: str) -> Serve:
        """Wrap ``serve`` so that exceptions which no interceptor has handled become a gRPC status."""


def caller(context: CallContext) -> Identity | None:
    """The identity in the caller's certificate; None if the caller has no certificate of this cluster."""
    uris = tuple(context.auth_context().get("peer_spiffe_id") or ())
    return _known(uris[0]) if len(uris) == 1 else None


def calling_node(context: CallContext) -> str:
    """The id of the calling node; ``""`` if the caller is not a node."""
    found = caller(context)
    return found.name if found is not None and found.role is AccessRole.NODE else ""


def _known(uri: bytes) -> Identity | None:
    try:
        return parse_identity(uri.decode("ascii"))
    except ValueError:
        return None


def forwarded_caller(context: CallContext) -> Identity | None:
    """Like :func:`caller`, behind a proxy that terminates TLS. The server must be unreachable for anyone else."""
    uris = [value for key, value in context.invocation_metadata() or () if key == _CALLER_KEY]
    return _known(uris[0].encode()) if len(uris) == 1 and isinstance(uris[0], str) else None


class Guard:
    """Admits a call to one server's services if the caller's role suffices and its ``limits`` allow it.

    ``identify`` determines the caller; without it, there are no certificates and no roles.  Client calls are counted in
    ``calls``.  Callers with a node's certificate are exempt from the limits; without certificates, the methods meant
    only for nodes are exempt.  ``observe(serve, method, is_single)`` wraps client methods outside the check, so it also
    sees refused calls, whereas ``interceptors`` run inside the check.  ``expiring`` ends calls whose certificates
    expire.  ``backlog`` tracks the calls with a single request, and ``own_calls`` the admitted calls to the program's
    own services.

    Behind a proxy, all clients share a Unix socket.  Their calls are then not counted in ``calls``, and without
    certificates the limits do not apply to them.
    """

    def __init__(
        self,
        identify: FindIdentity | None,
        limits: CallLimits,
        calls: OpenCalls,
        observe: Callable[[Serve, str, bool], Serve] | None = None,
        expiring: ExpiringCalls | None = None,
        backlog: Backlog | None = None,
        *,
        interceptors: Interceptors | None = None,
        own_calls: OwnCalls | None = None,
    ) -> None:
        self._own_calls = own_calls or OwnCalls()
        self._interceptors = interceptors or Interceptors()
        self._backlog = backlog or Backlog()
        self._expiring = expiring
        self._observe = observe
        self._identify = identify
        self._limits = limits
        self._calls = calls
        self._services: dict[str, _GuardedService] = {}
        #: The calls that wait for their request and have no timer yet, with the times at which they began.
        self._untimed: dict[asyncio.Timeout, tuple[CallContext, float]] = {}

    def watch(self, service: grpc.ServiceRpcHandler) -> grpc.ServiceRpcHandler:
        """The same service, with the check before each of its methods."""
        guarded = _GuardedService(service, partial(self._guarded, service))
        self._services.setdefault(service.service_name(), guarded)
        return guarded

    def handler(self, method: str) -> Any:
        """The guarded handler of ``/SERVICE/METHOD``, for a :class:`CarriedCall`; None for an unknown method."""
        service = self._services.get(method.split("/")[1])
        return None if service is None else service.service(CallDetails(method))

    def unchecked_handler(self, method: str) -> Any:
        """Like :meth:`handler`, but without the check, for a caller in the node's own process."""
        service = self._services.get(method.split("/")[1])
        return None if service is None else service.unchecked.service(CallDetails(method))

    def _guarded(self, service: grpc.ServiceRpcHandler, handler: Any, method: str) -> Any:
        role_of_service = service.role if isinstance(service, OwnService) else AccessRole.ADMIN
        least = least_role(method, self._services, role_of_service)
        if self._identify is None and least is AccessRole.NODE:
            return handler
        behaviour = coroutine_of(handler) if least is AccessRole.NODE else self._interceptors.around(handler, method)
        if isinstance(service, OwnService):
            behaviour = service.report_failures(behaviour, method)
        if not is_built_in(method):
            behaviour = self._own_calls.counted(behaviour)

        async def serve(requests: Any, context: CallContext) -> Any:
            found = None if self._identify is None else self._identify(context)
            call = _Call(context, found, requests if handler.request_streaming else None)
            if call.connection:
                self._calls.begin(call.connection, "" if found is None else call.client)
            elif call.is_node:
                self._calls.of_nodes.add(context.peer())
            try:
                await self._read_request(call)
                await self._authorize(call, method, least)
                await self._count(call)
                if self._expiring is None or found is None:
                    return await behaviour(call.request, context)
                return await self._expiring.serve(found, context, lambda: behaviour(call.request, context))
            except grpc.aio.AbortError as error:
                # Break the reference cycle between the call and its error's traceback.  With many refused calls,
                # collecting such cycles would pause the node for 10 ms, twice a second.
                error.__traceback__ = error.__context__ = None
                raise
            finally:
                if call.counted_bytes is not None:
                    self._limits.end(call.client, call.counted_bytes)

        is_single = not (handler.request_streaming or handler.response_streaming)
        served = serve if self._observe is None or least is AccessRole.NODE else self._observe(serve, method, is_single)
        # Register every method as client-streaming, or gRPC would hide calls that end before their request arrives.
        make: Any = grpc.stream_stream_rpc_method_handler
        if not handler.response_streaming:
            make = grpc.stream_unary_rpc_method_handler
        return make(served, handler.request_deserializer, handler.response_serializer)

    async def _read_request(self, call: _Call) -> None:
        """Read the request of a single-request call; aborts the call if the request does not arrive."""
        if call.request is not None:
            return
        code, text = grpc.StatusCode.CANCELLED, "request: the call has ended without one"
        limit = asyncio.timeout(None)
        self._untimed[limit] = (call.context, asyncio.get_running_loop().time())
        self._backlog.begin(call)
        try:
            async with limit:
                call.request = await call.context.read()
        except TimeoutError:
            code = grpc.StatusCode.DEADLINE_EXCEEDED
            text = f"request: it has not arrived within {_time_for_request_s(call.context):g} s"
        finally:
            self._untimed.pop(limit, None)
            self._backlog.end(call)
        if call.request is None or call.request is grpc.aio.EOF:
            await call.context.abort(code, text)

    async def enforce_deadlines(self) -> None:
        """Periodically start a timeout for each call that still waits for its request; runs until cancelled.

        Nearly all requests arrive immediately, and a timer for each call would be the most expensive part of the guard.
        """
        while True:
            await asyncio.sleep(_REQUEST_S / 2)
            while self._untimed:
                limit, (context, began_s) = self._untimed.popitem()
                limit.reschedule(began_s + _time_for_request_s(context))

    async def _authorize(self, call: _Call, method: str, least: LeastRole) -> None:
        """End the call if the role of its caller does not suffice."""
        if self._identify is None:
            return
        needed, found = roles_for(least, call.request), call.identity
        if found is None or not any(map(found.role.includes, needed)):
            who = "the certificate has no role of this cluster" if found is None else f"this is {found}"
            roles = " or ".join(each.name.lower() for each in needed)
            text = f"{method.removeprefix('/')} needs the role {roles}; {who}"
            await call.context.abort(grpc.StatusCode.PERMISSION_DENIED, text, failure_metadata(FailureReason.REFUSED))
        # Each call is served by a task of its own, so only this call and the tasks that it starts see the value.
        CALLER.set(str(found))

    async def _count(self, call: _Call) -> None:
        """Count the call against the limits of its client; aborts the call if a limit is reached."""
        client = call.client
        if not client:
            return
        # Request streams and unparsable requests have no size here, and a session's stream reserves memory itself.
        takes_memory = isinstance(call.request, Message) and not call.is_in_session
        size = call.request.ByteSize() if takes_memory else 0
        is_paced = call.is_carried and not call.is_in_session
        try:
            wait_s = self._limits.begin(client, size, is_paced=is_paced)
        except BusyError as error:
            metadata = failure_metadata(FailureReason.BUSY)
            await call.context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error), metadata)
        call.counted_bytes = size
        CLIENT.set(client)
        REQUEST_MEMORY.set(self._limits.memory_of(client))
        if wait_s:
            await asyncio.sleep(wait_s)


class _Call:
    """One call by ``identity``.  ``request`` is the request stream, or the single request (None until it is read)."""

    def __init__(self, context: CallContext, identity: Identity | None, request: Any) -> None:
        self.context = context
        self.identity = identity
        #: Whether the call arrived inside a stream, together with its request; see :class:`CarriedCall`.
        self.is_carried = isinstance(cast("object", context), CarriedCall)
        self.is_in_session = self.is_carried and cast("CarriedCall", context).is_in_session
        self.request = cast("CarriedCall", context).request if self.is_carried else request
        self.is_node = identity is not None and identity.role is AccessRole.NODE
        #: The call is counted in ``OpenCalls`` under ``connection``, and in the quotas under ``client``.  With an empty
        #: key, it is not counted there.
        self.connection = "" if self.is_node else _connection(context)
        self.client = self.connection if identity is None or self.is_node else str(identity)
        #: The bytes reserved for the request; None until the call counts against the limits of its client.
        self.counted_bytes: int | None = None


def _time_for_request_s(context: CallContext) -> float:
    has_deadline = context.time_remaining() is not None
    return _REQUEST_S + _TRANSFER_S if has_deadline else _REQUEST_S


def _connection(context: CallContext) -> str:
    """The peer's name; ``""`` for a Unix socket, on which a proxy forwards the calls of many clients."""
    peer = context.peer()
    return "" if peer.startswith("unix") else peer


class _GuardedService(grpc.ServiceRpcHandler):
    def __init__(self, service: grpc.ServiceRpcHandler, guard: Callable[[Any, str], Any]) -> None:
        self.unchecked = service
        self._guard = guard
        self._guarded: dict[str, Any] = {}

    def service_name(self) -> str:
        """The name of the service."""
        return str(self.unchecked.service_name())

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        """The guarded handler for a call; None if the service has no such method."""
        method = details.method
        if method not in self._guarded:
            handler = self.unchecked.service(details)
            if handler is None:
                return None
            self._guarded[method] = self._guard(handler, method)
        return self._guarded[method]
