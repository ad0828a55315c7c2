"""The event loop of async tests, which anyio's plugin fails if a callback of the loop raises an error."""

import asyncio

from matchengine.util.grpc_poller import is_poller_error


class GrpcLoop(asyncio.SelectorEventLoop):
    """Ignores the errors of gRPC's poller, whichever exception handler is set."""

    def call_exception_handler(self, context):
        if not is_poller_error(context):
            super().call_exception_handler(context)
