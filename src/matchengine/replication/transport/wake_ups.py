"""Keeps the socket from filling through which gRPC's poller wakes the event loop.

The poller writes one byte for each event, but ``grpc.aio`` reads only one in each turn of the loop.  After a burst of
some 280 events the socket is full, and Linux blocks the poller until three quarters of them are read.  For those 200
turns no call makes progress, not even Raft's heartbeats.

Rules of this file.  gRPC's own callback does all the work, and is only called sooner.  Nothing changes if the program
has used ``grpc.aio`` on this loop first, or if gRPC wakes the loop in another way, as on Windows.
``tests/replication/transport/test_wake_ups.py`` fails when gRPC no longer needs this file.
"""

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

#: More than the socket holds.
_MAX_UNREAD_BYTES: Final = 1024


@contextmanager
def draining_wake_ups() -> Iterator[None]:
    """If gRPC adds its reader to the running loop during the block, each turn reads all that its socket has."""
    try:
        loop: Any = asyncio.get_running_loop()
        loop.add_reader = partial(_add_reader, loop.add_reader)
    except RuntimeError, AttributeError:  # no loop runs, or it takes no attributes
        loop = None
    try:
        yield
    finally:
        if loop is not None:
            del loop.add_reader


def _add_reader(add_reader: Callable[..., object], source: Any, read_one: Callable[..., object], *args: object) -> None:
    def read_all(*args: object) -> None:
        with suppress(BlockingIOError):  # the loop of another thread has read the byte first
            for _ in source.recv(_MAX_UNREAD_BYTES, socket.MSG_PEEK):
                read_one(*args)

    read_all.__qualname__ = repr(read_one)  # `is_poller_error` knows gRPC's harmless errors by this name
    add_reader(source, read_all if isinstance(source, socket.socket) else read_one, *args)
