"""Rejects unary requests that cannot be parsed, with an error that the service chooses.

By default gRPC answers them with UNKNOWN and a message about its internal classes, and logs a traceback.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NoReturn, cast

import grpc
from google.protobuf.message import DecodeError

from matchengine.replication.admission.handlers import UNPARSABLE

type _Context = grpc.aio.ServicerContext[Any, Any]
type _Behaviour = Callable[[Any, _Context], Awaitable[Any]]
#: Ends a call with the status that its service uses for malformed requests.
type Refuse = Callable[[_Context], Awaitable[NoReturn]]


def strict(server: grpc.aio.Server, refuse: Refuse) -> grpc.aio.Server:
    """A wrapper of ``server``: services added through it call ``refuse`` for a unary request that cannot be parsed."""
    return cast("grpc.aio.Server", _StrictServer(server, refuse))


class _StrictServer:
    """A server wrapper that supports only the registration of services."""

    def __init__(self, server: grpc.aio.Server, refuse: Refuse) -> None:
        self._server = server
        self._refuse = refuse
        #: The server's guard, for services that tunnel calls to other methods.
        self.guard = getattr(server, "guard", None)

    def add_generic_rpc_handlers(self, handlers: Any) -> None:
        """Do nothing: generated code also registers each service method by method, and that form is used instead."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        """Add the service, rejecting malformed unary requests; see ``transport.grpc_endpoints.services_of``."""
        checked = {name: checked_handler(handler, self._refuse) for name, handler in handlers.items()}
        self._server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, checked),))


def checked_handler(handler: Any, refuse: Refuse) -> Any:
    """Wrap a method's handler to call ``refuse`` for a malformed request; request streams are left unchecked."""
    if handler.request_streaming:
        return handler
    if handler.response_streaming:
        make, behaviour = grpc.unary_stream_rpc_method_handler, handler.unary_stream
    else:
        make, behaviour = grpc.unary_unary_rpc_method_handler, handler.unary_unary
    return make(_checked(behaviour, refuse), _tolerant(handler.request_deserializer), handler.response_serializer)


def _tolerant(decode: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    def tolerant(data: bytes) -> Any:
        try:
            return decode(data)
        except DecodeError:
            return UNPARSABLE

    return tolerant


def _checked(behaviour: _Behaviour, refuse: Refuse) -> _Behaviour:
    async def checked(request: Any, context: _Context) -> Any:
        if request is UNPARSABLE:
            await refuse(context)
        return await behaviour(request, context)

    return checked
