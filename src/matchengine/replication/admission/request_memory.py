"""Bounds the memory that requests take while they have no answer: those of all clients, and those of each."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from matchengine.errors import BusyError


class NodeMemory:
    """Counts the bytes of all requests that a node has read and not answered; at most ``most``, 0: any number.

    No client gets more than it leaves free.  So those who hold much are refused while there is room for the others.
    """

    def __init__(self, most: int = 0) -> None:
        self._most: Final = most
        self._held: dict[str, int] = {}
        self.used = 0

    def hold(self, client: str, size: int) -> None:
        """Count a request; raises BusyError, and counts nothing, if there is no room for it."""
        held = self._held.get(client, 0) + size
        if self._most and size and held > self._most - self.used - size:
            raise BusyError(
                f"request memory: {client} would hold {held} bytes, more than it leaves free of the "
                f"{self._most // 2**20} MiB for all clients (--request-memory of the node)"
            )
        if held:
            self._held[client] = held
        self.used += size

    def release(self, client: str, size: int) -> None:
        """Requests of this size together have been answered, or given up."""
        self.used -= size
        if held := self._held.pop(client, 0) - size:
            self._held[client] = held


class RequestMemory:
    """Counts the bytes of the requests of one ``client``, over all of its calls.

    A request is held in the memory of the ``node`` from when it is read.  It may have to wait before it begins: those
    that have begun take at most ``most`` bytes (0: any number), or are a single request that is larger.
    """

    def __init__(self, most: int = 0, node: NodeMemory | None = None, client: str = "") -> None:
        self._most: Final = most
        self._node: Final = node or NodeMemory()
        self._client: Final = client
        self._used = 0
        self._has_large_answer = False
        #: Wake streams that read nothing more until there is room.  The order is that of their arrival.
        self._waiting: dict[Callable[[], None], None] = {}

    def hold(self, size: int) -> None:
        """See :meth:`NodeMemory.hold`."""
        self._node.hold(self._client, size)

    def release(self, size: int) -> None:
        """See :meth:`NodeMemory.release`."""
        self._node.release(self._client, size)

    def has_room(self, size: int) -> bool:
        """Whether a request of this size may begin."""
        return not self._most or not self._used or self._used + size <= self._most

    def take(self, size: int) -> None:
        """A request that is held begins."""
        self._used += size

    def give_back(self, size: int) -> None:
        """Requests that have begun are answered or given up, and no longer held."""
        self.release(size)
        self._used -= size
        self._wake()

    def begin_large_answer(self) -> bool:
        """Whether a large answer may be copied into one response now; a client gets one of these at a time."""
        was_free, self._has_large_answer = not self._has_large_answer, True
        return was_free

    def end_large_answer(self) -> None:
        """It was sent, or given up."""
        self._has_large_answer = False
        self._wake()

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for wake in waiting:
            wake()

    def on_room(self, wake: Callable[[], None]) -> None:
        """Call ``wake`` once, when there may be more room."""
        self._waiting[wake] = None
