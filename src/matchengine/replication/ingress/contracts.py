"""What the ingress needs from the node behind it, from a stream's transport, and from the event loop."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any, Protocol, TypeVar

from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionCommand


class PendingOutcome(Protocol):
    """The outcome of a proposal, to be awaited once; an ``asyncio.Future`` is one."""

    def __await__(self) -> Generator[Any, Any, Outcome]:
        """Wait for the outcome; raises what the proposal failed with."""
        ...

    def cancel(self) -> bool:
        """Say that the outcome will not be awaited."""
        ...


class Signal(Protocol):
    """A flag that one coroutine sets and another waits for; an ``asyncio.Event`` is one."""

    def set(self) -> None:
        """Raise the flag and wake who waits."""
        ...

    def clear(self) -> None:
        """Lower the flag."""
        ...

    def wait(self) -> Awaitable[object]:
        """Return once the flag is up."""
        ...


class CallBacklog(Protocol):
    """The calls that have reached the node, and that its server hands over one at a time."""

    @property
    def arrived(self) -> int:
        """How many calls have been handed over."""
        ...

    def await_next_call(self, done: Callable[[bool], None]) -> None:
        """Later, call ``done(True)`` when the next call has been handed over, or ``done(False)`` if none waits."""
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
        """Index of the newest entry that the state machine has passed."""
        ...

    def reach(self, index: Index) -> Awaitable[None]:
        """Wait until ``index`` has been applied here.

        By the time that the caller continues, later entries may have been applied, or begun.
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

    def propose_command(self, command: SessionCommand) -> PendingOutcome:
        """Replicate one command of a session, perhaps in one entry with others; commands keep their order."""
        ...

    def read_index(self) -> Awaitable[Index]:
        """Wait until a read of the state machine is linearizable."""
        ...


class TimerNode(IngressNode, Protocol):
    """The node that runs the timers of its machine."""

    @property
    def applied(self) -> Index:
        """Index of the newest entry that the state machine has passed."""
        ...


# --- streams -------------------------------------------------------------------------------


class Positioned(Protocol):
    """A request whose answer begins at ``position``."""

    @property
    def position(self) -> int:
        """What the client has already, in the units of the slices."""
        ...


class Sliceable(Protocol):
    """A request whose answer may come in slices, from ``position`` on."""

    sequence: int
    slices: bool
    position: int


class CommandRequest(Sliceable, Protocol):
    """A request with one command; protobuf messages are such requests."""

    def ByteSize(self) -> int:  # noqa: N802 - protobuf's name
        """Length of the serialised request."""
        ...


Q = TypeVar("Q")
Q_contra = TypeVar("Q_contra", contravariant=True)
R_co = TypeVar("R_co", covariant=True)
R_contra = TypeVar("R_contra", contravariant=True)


class Commands(Protocol[Q_contra, R_co]):
    """How the requests of one method become proposals, and their outcomes responses."""

    async def propose(self, request: Q_contra) -> PendingOutcome:
        """Check and propose; raises MatchEngineError when nothing was proposed."""
        ...

    def slices(self, request: Q_contra, outcome: Outcome) -> AsyncIterator[R_co]:
        """The responses to ``request``, whose entry was applied; other work gets its turn every millisecond or so."""
        ...

    async def whole(self, request: Q_contra, outcome: Outcome, limit: int) -> R_co:
        """The one response to ``request``; raises TooLargeError when it would be above ``limit`` bytes."""
        ...


class StreamTransport(Protocol[R_contra]):
    """The server's end of one bidirectional stream."""

    def read(self) -> Awaitable[Any]:
        """The next request, or the transport's mark for the end."""
        ...

    def write(self, response: R_contra) -> Awaitable[None]:
        """Send a response; returns when the transport is ready for the next one."""
        ...
