"""A message of a command stream, as a node takes the requests out of its bundle."""

import asyncio

import grpc
from google.protobuf.message import DecodeError

from matchengine.replication.transport.bundles import BundledStream, BundleError
from matchengine.util.compression import compress
from matchengine.v1.exchange_pb2 import SubmitRequest

ALLOWED = (DecodeError, BundleError)


class _OneMessage:
    """A stream that ends after its first message."""

    def __init__(self, message: SubmitRequest) -> None:
        self._messages = [message]

    async def read(self) -> object:
        return self._messages.pop() if self._messages else grpc.aio.EOF


def seed(request: SubmitRequest) -> bytes:
    """A bundle that has this request twice."""
    return SubmitRequest(bundle=[compress(request.SerializeToString())] * 2).SerializeToString()


def run(data: bytes) -> None:
    """Read all requests."""
    stream = BundledStream(_OneMessage(SubmitRequest.FromString(data)), asyncio.create_task, is_client=False)

    async def read_all() -> None:
        while await stream.read() is not grpc.aio.EOF:
            pass

    for _ in read_all().__await__():  # it waits for nothing but turns of the loop
        pass
