"""What the client's logic needs from its environment: calls to nodes, a stream, and timers.

:mod:`client.nodes.grpc_calls` and :mod:`client.commands.session` implement it on gRPC and asyncio, and the
simulator on its own network.  Each ``done`` is called once, after the call has returned, or never if it is cancelled.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

from matchengine.errors import MatchEngineError

#: After this many seconds without an answer, a client looks for another node.  Also the time limit of a probe.
ATTEMPT_S: Final = 1.0
#: How long a query waits before it probes its node; also the timeout of that probe.
PROBE_S: Final = ATTEMPT_S / 2


class NodeStatus(NamedTuple):
    """Whether a node leads, and the address of the leader that it knows or ``""``."""

    leads: bool
    leader_address: str


class Opened(NamedTuple):
    """The result of opening a session; ``status`` is a ``SessionStatus``, ``detail`` explains it."""

    session_id: int
    status: int
    detail: str = ""


class SliceBounds(NamedTuple):
    """The part of an answer in one response: ``size`` units from ``position``; ``more`` if others follow.

    Units are bytes, or reports.
    """

    position: int
    size: int
    more: bool


class CallFailure(NamedTuple):
    """A call or a stream that failed.

    ``may_retry`` is true if the cause is temporary.  ``hint`` is the leader's address, if the node sent it.
    ``is_refusal`` is true if the node has said that it executed nothing; otherwise the command may be in the log.
    """

    text: str
    may_retry: bool = True
    hint: str = ""
    is_refusal: bool = False


class Nodes(Protocol):
    """Calls to nodes, and timers."""

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Call ``action`` after ``delay_s``."""
        ...

    def jitter(self) -> float:
        """A random number from 0 to 1."""
        ...

    def ask_status(self, address: str, done: Callable[[NodeStatus | None], None]) -> None:
        """The status of the node; None if it does not answer in time."""
        ...


class CommandStream(Protocol):
    """A stream of commands to one node, and of its answers."""

    def write(self) -> None:
        """Write the commands that are in the queue."""
        ...

    def cancel(self) -> None:
        """End the stream; its answers are ignored."""
        ...


class SessionWorld(Nodes, Protocol):
    """Calls for sessions."""

    def open_session(self, address: str, done: Callable[[Opened | CallFailure], None]) -> None:
        """Open a session; it fails if the node does not answer in time, or is replaced as the leader."""
        ...

    def keep_alive(self, address: str, session_id: int, done: Callable[[int | CallFailure], None]) -> None:
        """Keep the session alive; the result is a ``SessionStatus``.  It fails as :meth:`open_session` does."""
        ...


class SessionOwner[T](Protocol):
    """The owner of a session: opens its streams and gets its answers.  ``T`` is the type of tickets."""

    def open_stream(self, address: str) -> CommandStream:
        """Open a stream to the node; it reports to :class:`client.commands.failover.SessionDriver`."""
        ...

    def sliced(self, ticket: T, response: Any) -> None:
        """Take a slice of an answer other than the last."""
        ...

    def answered(self, ticket: T, response: Any) -> None:
        """Take an answer or its last slice."""
        ...

    def session_opened(self) -> None:
        """The session is open, and its leader is known."""
        ...

    def session_over(self, error: MatchEngineError, tickets: list[Any]) -> None:
        """The session has ended; the commands of ``tickets`` will get no answer."""
        ...
