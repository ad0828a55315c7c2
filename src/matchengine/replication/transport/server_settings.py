"""The interceptors and options that a program adds to its node's gRPC server."""

from collections.abc import Sequence
from typing import Final

import grpc

from matchengine.replication.transport.grpc_endpoints import MAX_REQUEST_BYTES

_MAX_RECEIVED: Final = "grpc.max_receive_message_length"


class ServerSettings:
    """``interceptors`` and ``options`` as for ``grpc.aio.server``; raises TypeError or ValueError for unusable ones."""

    def __init__(
        self, interceptors: Sequence[grpc.aio.ServerInterceptor], options: Sequence[tuple[str, int | str]]
    ) -> None:
        self.interceptors = tuple(interceptors)
        self.options = tuple(options)
        for interceptor in self.interceptors:
            _check_interceptor(interceptor)
        for option in self.options:
            _check_option(option)


def _check_interceptor(interceptor: object) -> None:
    if not isinstance(interceptor, grpc.aio.ServerInterceptor):
        raise TypeError(f"interceptors: {interceptor!r} is not an instance of grpc.aio.ServerInterceptor")


def _check_option(option: object) -> None:
    match option:
        case (name, int(size)) if name == _MAX_RECEIVED and 0 <= size < MAX_REQUEST_BYTES:
            raise ValueError(
                f"server_options: {name} of {size} is below the {MAX_REQUEST_BYTES} bytes that nodes send each other; "
                "limit your own requests in an interceptor"
            )
        case (str(), int() | str()):
            return
        case _:
            raise TypeError(f"server_options: {option!r} is not a pair of a name and an integer or a string")
