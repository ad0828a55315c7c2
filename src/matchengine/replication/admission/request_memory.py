"""Limits the memory of unanswered requests, for the whole node and for each client.

A request stays in memory until it is answered, so clients that send faster than the cluster commits could exhaust the
node's memory.  Two counters prevent that:

- *Held* bytes are the requests that were read and not answered.  A request is refused if the node has no room for it.
  Calls without limits, such as those of other nodes, are not counted.
- *Started* bytes are the held requests of one client that are being served.  At the client's limit a stream stops
  reading until there is room (backpressure), and a unary call is refused.

For each request, call these methods of :class:`RequestMemory`, always with the same size:

1. ``hold`` when the request has been read.  If it raises BusyError, call nothing else.
2. ``start`` once ``has_room`` is true.  ``on_room`` tells a waiting stream when to check again.
3. ``finish_and_release`` when a started request is answered or abandoned, or ``release`` if it was never started.

A buffer that needs only the node's limit uses just ``hold`` and ``release``.
"""

from collections.abc import Callable
from typing import Final

from matchengine.errors import BusyError


class NodeMemory:
    """Counts the bytes of clients' requests that a node has read but not answered, up to ``most`` (0 for no limit).

    No client may hold more bytes than would remain free afterwards.  So heavy clients are refused while there is still
    room for the others.
    """

    def __init__(self, most: int = 0) -> None:
        self._most: Final = most
        self._held: dict[str, int] = {}
        self.used = 0

    def hold(self, client: str, size: int) -> None:
        """Reserve ``size`` bytes for the client; raises BusyError, and reserves nothing, if there is no room."""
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
        """Free ``size`` bytes that :meth:`hold` reserved, for one request or several."""
        self.used -= size
        if held := self._held.pop(client, 0) - size:
            self._held[client] = held


class RequestMemory:
    """One client's account for both counters, shared by all of its calls; see the module's docstring.

    Held bytes count in ``node``.  Started requests may total ``most`` bytes (0 for no limit), but a single larger
    request may start if it is alone.  A connection for binary orders has an account of its own, with ``most`` 0.
    """

    def __init__(self, most: int = 0, node: NodeMemory | None = None, client: str = "") -> None:
        self._most: Final = most
        self._node: Final = node or NodeMemory()
        self._client: Final = client
        self._started_bytes = 0
        self._has_large_answer = False
        #: Callbacks of the streams that wait for room or for the slot for a large answer, in FIFO order.
        self._waiting: dict[Callable[[], None], None] = {}

    def hold(self, size: int) -> None:
        """Count a request that was just read against the node's limit; raises BusyError if there is no room."""
        self._node.hold(self._client, size)

    def release(self, size: int) -> None:
        """Undo :meth:`hold` for requests that were never started."""
        self._node.release(self._client, size)

    def has_room(self, size: int) -> bool:
        """Whether the client's limit lets a request of this size start now."""
        return not self._most or not self._started_bytes or self._started_bytes + size <= self._most

    def start(self, size: int) -> None:
        """Count a held request against the client's limit as well; check :meth:`has_room` first."""
        self._started_bytes += size

    def finish_and_release(self, size: int) -> None:
        """Undo both :meth:`start` and :meth:`hold` for requests that were answered or abandoned, and wake waiters."""
        self.release(size)
        self._started_bytes -= size
        self._wake()

    def begin_large_answer(self) -> bool:
        """Try to take the client's only slot for copying a large answer into one response; False if it is taken."""
        was_free, self._has_large_answer = not self._has_large_answer, True
        return was_free

    def end_large_answer(self) -> None:
        """Free the slot of :meth:`begin_large_answer` once the answer is sent or abandoned, and wake waiters."""
        self._has_large_answer = False
        self._wake()

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for wake in waiting:
            wake()

    def on_room(self, wake: Callable[[], None]) -> None:
        """Call ``wake`` once, when there may be more room."""
        self._waiting[wake] = None
