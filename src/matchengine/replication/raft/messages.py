"""The messages between servers, five requests with their responses, and the events that ``Raft.step`` takes.

The messages are those of HashiCorp Raft's protocol version 3.  A response does not say which request it answers, so the
driver returns both together to ``Raft.step``, as :class:`Answered`.  Fields marked *local* are not sent: the sender
keeps them as context for handling the response.
"""

import msgspec

from matchengine.replication.raft.types import Entry, Index, Position, ServerId, SnapshotMeta, Term


class AppendEntries(msgspec.Struct, frozen=True, gc=False):
    """Replicate ``entries`` after (``prev_log_index``, ``prev_log_term``); section 5.3.

    A request that carries only ``term`` is a heartbeat, which asserts leadership and says nothing about the log.
    """

    term: Term
    prev_log_index: Index = 0
    prev_log_term: Term = 0
    entries: tuple[Entry, ...] = ()
    leader_commit: Index = 0
    #: Local: the follower's replication session, so that stale responses from an earlier session are ignored.
    session: int = 0
    #: Local: the newest read round that had begun when the request was made.  The answer confirms the rounds up to it.
    round: int = 0

    @property
    def is_heartbeat(self) -> bool:
        """Whether this request carries nothing but the term."""
        return not (self.prev_log_index or self.entries or self.leader_commit)

    @property
    def size_bytes(self) -> int:
        """The size of the entries' payloads."""
        return sum([len(entry.data) + len(entry.extensions) for entry in self.entries]) if self.entries else 0


class AppendEntriesResponse(msgspec.Struct, frozen=True, gc=False):
    """The answer to :class:`AppendEntries`."""

    term: Term
    #: The follower's last index before the append: only a hint for the search for a match (see ``match_search.py``).
    last_log: Index
    success: bool
    #: The log did not match, and the leader may send earlier entries at once.
    no_retry_backoff: bool = False


class RequestVote(msgspec.Struct, frozen=True, gc=False):
    """Ask for a vote in ``term``; section 5.2.  ``leadership_transfer`` overrides leader stickiness."""

    term: Term
    last_log_index: Index
    last_log_term: Term
    leadership_transfer: bool = False


class RequestVoteResponse(msgspec.Struct, frozen=True, gc=False):
    """The answer to :class:`RequestVote`."""

    term: Term
    granted: bool


class RequestPreVote(msgspec.Struct, frozen=True, gc=False):
    """Ask whether a vote in ``term`` would be granted; the receiver keeps its term (thesis section 9.6)."""

    term: Term
    last_log_index: Index
    last_log_term: Term


class RequestPreVoteResponse(msgspec.Struct, frozen=True, gc=False):
    """The answer to :class:`RequestPreVote`."""

    term: Term
    granted: bool


class TimeoutNow(msgspec.Struct, frozen=True, gc=False):
    """Tell the leader's chosen successor to stand for election at once (thesis section 3.10)."""


class TimeoutNowResponse(msgspec.Struct, frozen=True, gc=False):
    """The answer to :class:`TimeoutNow`."""


class InstallSnapshot(msgspec.Struct, frozen=True, gc=False):
    """Offer a snapshot to a follower that is too far behind (section 7).

    The transport sends the snapshot's bytes along with this message.  ``session`` is local.
    """

    term: Term
    snapshot: SnapshotMeta
    session: int = 0


class InstallSnapshotResponse(msgspec.Struct, frozen=True, gc=False):
    """The answer to :class:`InstallSnapshot`.  If the follower restores the snapshot, it answers only afterwards."""

    term: Term
    success: bool


type Request = AppendEntries | RequestVote | RequestPreVote | TimeoutNow | InstallSnapshot
type Response = (
    AppendEntriesResponse | RequestVoteResponse | RequestPreVoteResponse | TimeoutNowResponse | InstallSnapshotResponse
)


# --- events: what Raft.step accepts -------------------------------------------------------


class Received(msgspec.Struct, frozen=True, gc=False):
    """A peer's request arrived.  ``token`` identifies the call; exactly one ``Respond`` carries it back.

    ``sender`` and ``sender_address`` are the id and the address that the peer announced (may be ``""``).
    ``is_nameless`` (local) is set if the peer announced only its address, from which the core then derives ``sender``.
    """

    token: int
    sender: ServerId
    sender_address: str
    request: Request
    is_nameless: bool = False


class Answered(msgspec.Struct, frozen=True, gc=False):
    """``peer`` answered ``request``, which must be the same object as in ``Ready``."""

    peer: ServerId
    request: Request
    response: Response


class Unanswered(msgspec.Struct, frozen=True, gc=False):
    """The call to ``peer`` failed or timed out.

    ``too_old`` is set when the peer says that it does not know pre-votes ("unexpected command", or gRPC's
    UNIMPLEMENTED), which counts as a grant.
    """

    peer: ServerId
    request: Request
    too_old: bool = False


class Written(msgspec.Struct, frozen=True, gc=False):
    """The write with this number, and every write before it, is durable."""

    number: int


class Applied(msgspec.Struct, frozen=True, gc=False):
    """The state machine has processed every entry up to ``index``, or restored a snapshot that ends there."""

    index: Index


class SnapshotReceived(msgspec.Struct, frozen=True, gc=False):
    """The bytes of the snapshot in ``Ready.receive`` are durable, or (``error``) could not be received."""

    token: int
    error: str = ""


class SnapshotTaken(msgspec.Struct, frozen=True, gc=False):
    """A snapshot of our own state machine is durable; the log before it may be compacted."""

    snapshot: SnapshotMeta


class SnapshotFailed(msgspec.Struct, frozen=True, gc=False):
    """Our own state machine failed to take the requested snapshot, and may keep failing for a long time."""


class Recalled(msgspec.Struct, frozen=True, gc=False):
    """The other voters have reported this best last entry and this highest term; see ``recall.py``."""

    debt: Position
    term: Term


class StrangersNamed(msgspec.Struct, frozen=True, gc=False):
    """From now on, exactly the callers at these addresses are taken to be of other clusters; see ``recall.py``."""

    addresses: frozenset[str]


type Event = (
    Received
    | Answered
    | Unanswered
    | Written
    | Applied
    | SnapshotReceived
    | SnapshotTaken
    | SnapshotFailed
    | Recalled
    | StrangersNamed
)
