"""What the ingress needs from the node behind it, from a stream's transport, and from the event loop."""

from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from math import inf
from typing import Any, Protocol

from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionCommand


class PendingOutcome(Protocol):
    """The outcome of a proposal, to be awaited once; an ``asyncio.Future`` is one."""

    def __await__(self) -> Generator[Any, Any, Outcome]:
        """Wait for the outcome; raises what the proposal failed with."""
        ...

    def cancel(self) -> bool:
        """Declare that nobody will await the outcome."""
        ...


class Signal(Protocol):
    """A flag that one coroutine sets and another waits for; an ``asyncio.Event`` is one."""

    def set(self) -> None:
        """Set the flag and wake its waiters."""
        ...

    def clear(self) -> None:
        """Clear the flag."""
        ...

    def wait(self) -> Awaitable[object]:
        """Wait until the flag is set."""
        ...


class CallBacklog(Protocol):
    """The calls that are queued in the node's server, which delivers them one at a time."""

    @property
    def arrived(self) -> int:
        """How many calls the server has delivered so far."""
        ...

    def await_next_call(self, done: Callable[[bool], None]) -> None:
        """Call ``done(True)`` when the next call is delivered, or ``done(False)`` if no call is queued."""
        ...


# --- the node ------------------------------------------------------------------------------


class ReadSource(Protocol):
    """Where a linearizable read gets its index from."""

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        ...

    @property
    def leader_address(self) -> str:
        """Address of the known leader, or ``""``."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or a snapshot replaces the state."""
        ...

    def confirm_read_index(self) -> Awaitable[Index]:
        """Leader only: the read index, confirmed by a quorum."""
        ...

    def ask_read_index(self, leader_address: str) -> Awaitable[Index]:
        """The read index of the leader at this address; raises NotLeaderError when it gives none."""
        ...

    @property
    def applied(self) -> Index:
        """The index of the last entry that the state machine has applied."""
        ...

    def reach(self, index: Index) -> Awaitable[None]:
        """Wait until ``index`` has been applied here.

        By the time the caller resumes, later entries may have been applied, and one may be half executed.
        """
        ...


class WatchSource(ReadSource, Protocol):
    """The node that watches are served from."""

    def wait_beyond(self, index: Index) -> Awaitable[object]:
        """Wait until this node has applied more than ``index``; the machine need not be readable then."""
        ...


class IngressNode(Protocol):
    """The node that sessions are served from."""

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or a snapshot replaces the state."""
        ...

    def propose_envelope(self, envelope: bytes) -> PendingOutcome:
        """Replicate one entry for the session table."""
        ...

    def propose_command(self, command: SessionCommand, answer_by_s: float = inf) -> PendingOutcome:
        """Replicate one command of a session, in its order; see :meth:`GroupedCommands.propose`."""
        ...

    def read_index(self) -> Awaitable[Index]:
        """Wait until a read of the state machine is linearizable."""
        ...


class TimerNode(IngressNode, Protocol):
    """The node that runs the timers of its machine."""

    @property
    def applied(self) -> Index:
        """The index of the last entry that the state machine has applied."""
        ...


# --- streams -------------------------------------------------------------------------------


class Positioned(Protocol):
    """A request that wants its answer from ``position`` on."""

    @property
    def position(self) -> int:
        """How much of the answer the client already has, in the units that slices count."""
        ...


class Sliceable(Protocol):
    """A request whose answer may come in slices, from ``position`` on."""

    sequence: int
    slices: bool
    position: int


class CommandRequest(Sliceable, Protocol):
    """A request with one command; protobuf messages are such requests."""

    def ByteSize(self) -> int:  # noqa: N802 - protobuf's name
        """The size of the serialized request."""
        ...


class Commands[Q, R](Protocol):
    """How the requests of one method become proposals, and their outcomes responses."""

    async def propose(self, request: Q) -> PendingOutcome:
        """Check and propose; raises MatchEngineError when nothing was proposed."""
        ...

    def slices(self, request: Q, outcome: Outcome) -> AsyncIterator[R]:
        """The responses to ``request``, whose entry was applied; yields to other work about every millisecond."""
        ...

    async def whole(self, request: Q, outcome: Outcome, limit: int) -> R:
        """The whole answer to ``request`` in one response; raises TooLargeError if it exceeds ``limit`` bytes."""
        ...


class StreamTransport[R](Protocol):
    """The server's end of one bidirectional stream."""

    def read(self) -> Awaitable[Any]:
        """The next request, or the transport's end-of-stream marker."""
        ...

    def write(self, response: R) -> Awaitable[None]:
        """Send a response; returns when the transport is ready for the next one."""
        ...
