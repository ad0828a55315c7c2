"""What the replica needs from its environment: a disk, a network, a worker and a clock.

Each call returns at once.  Its callback runs later, on the node's thread, never inside the call.  The adapters are in
``backends``, ``transport`` and ``host``; the simulator has its own.
"""

from collections.abc import Callable
from typing import Protocol

from matchengine.replication.contracts.backend import Settle
from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import Server, ServerId, SnapshotMeta


class Disk(Protocol):
    """Performs the core's writes in order, with one sync for several writes if possible."""

    def submit(self, write: Write, done: Callable[[Exception | None], None]) -> None:
        """Queue ``write``, and call ``done(None)`` once it and all earlier writes are durable.

        If writing fails, call ``done(error)`` instead.
        """
        ...


class Worker(Protocol):
    """Runs long jobs outside the node's thread."""

    def run[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """Run ``work()`` after all earlier jobs, then call ``done`` with its result, or a ``Failure`` if it raised."""
        ...

    def write[T](self, work: Callable[[], T], done: Settle[T]) -> None:
        """Like :meth:`run`, but in a separate queue, for jobs that wait for the disk and do not use the machine."""
        ...


class ReplyHandler(Protocol):
    """Gets the result of a request; exactly one method is called, once."""

    def answered(self, response: Response) -> None:
        """The peer answered."""
        ...

    def unanswered(self, *, too_old: bool = False) -> None:
        """The call failed or timed out.  ``too_old`` means that the peer does not know this kind of request."""
        ...


class Network(Protocol):
    """Sends requests to peers.

    AppendEntries to the same peer are sent in the order of the calls.  Heartbeats and other requests may overtake them.
    """

    def send(self, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """Send ``request`` to ``to``, with a deadline.  For an InstallSnapshot, also send the snapshot's data."""
        ...


class InboundCall(Protocol):
    """A call from a peer; exactly one of ``answer`` and ``fail`` is called, once."""

    @property
    def sender(self) -> ServerId:
        """The sender's id, as given in the request; may be empty."""
        ...

    @property
    def sender_address(self) -> str:
        """The sender's address, as given in the request; may be empty."""
        ...

    def answer(self, response: Response) -> None:
        """Send the response."""
        ...

    def fail(self, error: str) -> None:
        """Fail the call with this text."""
        ...

    def receive_snapshot(self, meta: SnapshotMeta, done: Callable[[str], None]) -> None:
        """Store the snapshot that follows the request; ``done("")`` when it is durable, else ``done(error_text)``."""
        ...


class Clock(Protocol):
    """The wall clock; only the timestamps of entries use it."""

    def now_ns(self) -> int:
        """Nanoseconds since the Unix epoch, or 0 if entries are to get no timestamp."""
        ...
