"""What the calls of each connection amount to, for the watches that end harmful connections."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final

from matchengine.replication.admission.floods import Floods

#: The connections of nodes that are remembered, those with the latest calls.
_MOST_OF_NODES: Final = 1024


class CallsOfConnection:
    """The ``count`` of a connection's open calls, and the bytes ``read`` of requests since it last had none.

    ``caller`` is the identity in its certificate, or ``""``.
    """

    def __init__(self, caller: str) -> None:
        self.caller = caller
        self.count = 0
        self.read = 0


_CURRENT: Final[ContextVar[CallsOfConnection | None]] = ContextVar("calls_of_connection", default=None)


class OpenCalls:
    """Counts the calls of clients by connection, from their first frame.  A connection has gRPC's name for it."""

    def __init__(self) -> None:
        self.by_connection: dict[str, CallsOfConnection] = {}
        #: The connections that have shown the certificate of a node.
        self.of_nodes: dict[str, None] = {}
        #: Calls that end before they are served, by connection.  They cost the node as much as others, and no limit
        #: holds them back, because their client does not wait.
        self.given_up = Floods()

    def note_node(self, connection: str) -> None:
        """A node calls on this connection."""
        self.of_nodes.pop(connection, None)
        self.of_nodes[connection] = None
        if len(self.of_nodes) > _MOST_OF_NODES:
            del self.of_nodes[next(iter(self.of_nodes))]

    def begin(self, connection: str, caller: str) -> None:
        """Count the call that this task serves until the task ends, which is when the client has taken its answer."""
        calls = self.by_connection.get(connection)
        if calls is None:
            calls = self.by_connection[connection] = CallsOfConnection(caller)
        calls.count += 1
        _CURRENT.set(calls)
        task = asyncio.current_task()
        assert task is not None
        task.add_done_callback(lambda _: self._end(connection))

    def _end(self, connection: str) -> None:
        calls = self.by_connection[connection]
        calls.count -= 1
        if not calls.count:
            del self.by_connection[connection]


def counting(decode: Callable[[bytes], Any] | None) -> Callable[[bytes], Any]:
    """``decode`` for requests, whose bytes count as read; None leaves them as they are."""

    def count(data: bytes) -> Any:
        calls = _CURRENT.get()
        if calls is not None:
            calls.read += len(data)
        return data if decode is None else decode(data)

    return count
