"""Serves a servicer of the user's program, as protoc generates it."""

import logging
import sys
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.guard import OwnService
from matchengine.replication.admission.handlers import CallContext, Serve, coroutine_of, with_behaviour
from matchengine.replication.auth.identity import AccessRole
from matchengine.replication.server.checks import strict_handler
from matchengine.replication.server.errors import abort_for_stock_client

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import AddServices, RaftNode

logger = logging.getLogger(__name__)

_ROLES: Final = {role.name.lower(): role for role in AccessRole if role is not AccessRole.NODE}


def own_services(servicer: object, role: str) -> AddServices:
    """The group of the services that ``servicer`` implements; see :meth:`matchengine.Node.add_service`."""
    if role not in _ROLES:
        raise ValueError(f"role: {role!r} is not one of {', '.join(_ROLES)}")
    collector = _Collector()
    for add_to_server in _generated_functions(servicer):
        add_to_server(servicer, collector)
    services = [_Service(each, _ROLES[role]) for each in collector.services]

    def add(_node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
        server.add_generic_rpc_handlers(services)
        return [service.service_name() for service in services]

    return add


def _generated_functions(servicer: object) -> list[Callable[[object, object], None]]:
    """The ``add_...Servicer_to_server`` that protoc has written beside each base class of ``servicer``."""
    if isinstance(servicer, type):
        raise TypeError(f"servicer: {servicer.__name__} is a class; pass an instance of it")
    found = []
    for base in type(servicer).__mro__:
        function = getattr(sys.modules.get(base.__module__), f"add_{base.__name__}_to_server", None)
        # A subclass may have the name of its base, in a module that imports the function.
        if function is not None and function not in found:
            found.append(function)
    if not found:
        raise TypeError(
            f"servicer: {type(servicer).__name__} does not derive from a generated class; "
            "derive it from the ...Servicer in the file ..._pb2_grpc.py that protoc has written"
        )
    return found


class _Collector:
    """Takes the place of the server for generated code."""

    def __init__(self) -> None:
        self.services: list[grpc.ServiceRpcHandler] = []

    def add_generic_rpc_handlers(self, services: Iterable[grpc.ServiceRpcHandler]) -> None:
        self.services += services

    def add_registered_method_handlers(self, service: str, handlers: object) -> None:
        """Do nothing: generated code adds every service a second time, by its methods."""


class _Service(OwnService):
    """A service whose handlers' errors become statuses."""

    def __init__(self, generated: grpc.ServiceRpcHandler, role: AccessRole) -> None:
        self._generated = generated
        self.role = role

    def service_name(self) -> str:
        return str(self._generated.service_name())

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        handler = self._generated.service(details)
        if handler is None:
            return None
        serve = coroutine_of(handler)

        async def serve_or_abort(request: Any, context: CallContext) -> Any:
            try:
                return await serve(request, context)
            except MatchEngineError as error:
                await abort_for_stock_client(context, error)

        return strict_handler(with_behaviour(handler, serve_or_abort))

    def report_failures(self, serve: Serve, method: str) -> Serve:
        async def serve_or_report(request: Any, context: CallContext) -> Any:
            try:
                return await serve(request, context)
            except MatchEngineError as error:  # of an interceptor that uses the node
                await abort_for_stock_client(context, error)
            except Exception as error:
                own_code: object = context.code()  # None until a handler sets one, although the stubs say otherwise
                has_status = isinstance(error, grpc.aio.AbortError) or bool(own_code) or context.done()
                if has_status:
                    raise
                # gRPC's own logger is silent in a program that has not set up logging.
                logger.exception("the handler of %(method)s has failed", {"method": method})
                await context.abort(grpc.StatusCode.UNKNOWN, f"the handler has raised {type(error).__name__}")

        return serve_or_report
