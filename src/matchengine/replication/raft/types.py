"""The data types of the Raft paper: terms, indexes, entries, servers, configurations.

Everything here is immutable data.  Indexes are contiguous and start at 1; index 0 and
term 0 mean "before the log".  Times are integers: nanoseconds since the Unix epoch.
"""

from enum import IntEnum
from typing import Final, NamedTuple

import msgspec

type Term = int
type Index = int
type ServerId = str

#: Largest ``Entry.data`` plus ``Entry.extensions`` that a leader accepts, in bytes.  An append holds at most 64 entries
#: by default, and 64 entries of this size stay below gRPC's default message limit of 4 MiB.
MAX_ENTRY_BYTES = 60 * 1024


class EntryType(IntEnum):
    """The type of a log entry.  The values match HashiCorp Raft's and are sent on the wire.

    The deprecated types predate version 3 of its protocol.  They can be decoded, but a follower refuses them.
    """

    COMMAND = 0
    NOOP = 1
    ADD_PEER_DEPRECATED = 2
    REMOVE_PEER_DEPRECATED = 3
    BARRIER = 4
    CONFIGURATION = 5


class Suffrage(IntEnum):
    """Whether a server votes.  STAGING is deprecated and behaves as NONVOTER."""

    VOTER = 0
    NONVOTER = 1
    STAGING = 2


class Role(IntEnum):
    """The paper's server states (figure 4), and one more for the pre-vote (thesis section 9.6)."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


class Entry(msgspec.Struct, frozen=True, gc=False):
    """One entry of the replicated log.

    ``data`` and ``extensions`` are opaque, except for the ``data`` of a configuration entry.  ``appended_at`` is the
    leader's wall clock when it appended the entry, in nanoseconds since the epoch, or 0; no decision of Raft depends on
    it.

    The last five fields are set when the entry is executed, and are neither stored nor sent.  ``level`` and
    ``library_level`` are the cluster's feature levels at this entry: the state machine's and this library's.
    ``client`` is the name of the session that sent the command.  ``is_checked`` says that the leader verified, before
    it appended the command, that its :class:`matchengine.Machine` can decode every field of the command.  One log entry
    may hold several commands, and ``place`` is this command's position among them, from 0.
    """

    index: Index
    term: Term
    type: EntryType = EntryType.COMMAND
    data: bytes = b""
    extensions: bytes = b""
    appended_at: int = 0
    level: int = 0
    client: str = ""
    library_level: int = 0
    is_checked: bool = False
    place: int = 0

    @property
    def position(self) -> tuple[Index, int]:
        """``(index, place)``, which rises with every command, and is the same on all nodes and in every replay."""
        return self.index, self.place

    @property
    def size(self) -> int:
        """Payload bytes, for bounds on batches and windows."""
        return len(self.data) + len(self.extensions)


class Position(NamedTuple):
    """The term and index of an entry.  The log whose last entry has the greater position is more up to date."""

    term: Term
    index: Index  # type: ignore[assignment]  # the paper's word hides a method of tuples that nobody needs here

    def contradicts(self, other: Position) -> bool:
        """Whether no log can have both entries, because terms never decrease within a log."""
        earlier, later = (self, other) if self < other else (other, self)
        return earlier.term < later.term and earlier.index >= later.index


#: See ``debt.py``.  The unknown debt is above every position, and is never stored.
NO_DEBT: Final = Position(0, 0)
UNKNOWN_DEBT: Final = Position(2**64, 0)
#: In place of a candidate's id: the server may have voted in this term, before it lost its disk.
SPENT_VOTE: Final = "\0"


class HardState(msgspec.Struct, frozen=True, gc=False):
    """The current term and vote, which must be durable before any message that relies on them is sent (figure 2).

    ``voted_for`` is the server id that got this node's vote in ``term``, or ``""``.  An unknown candidate that
    announced no id is recorded by its address (see ``terms.ballot_name``).  ``debt`` is explained in ``debt.py``.
    """

    term: Term = 0
    voted_for: ServerId = ""
    debt: Position = NO_DEBT


class Server(msgspec.Struct, frozen=True, gc=False):
    """One member: its id, the address at which peers reach it, and whether it votes."""

    id: ServerId
    address: str
    suffrage: Suffrage = Suffrage.VOTER


class Configuration(msgspec.Struct, frozen=True, gc=False):
    """The members of the cluster, in the order in which they were added."""

    servers: tuple[Server, ...] = ()

    def get(self, server_id: ServerId) -> Server | None:
        """The member with this id, or None."""
        for server in self.servers:
            if server.id == server_id:
                return server
        return None

    def voters(self) -> tuple[ServerId, ...]:
        """Ids of the voting members."""
        return tuple(s.id for s in self.servers if s.suffrage is Suffrage.VOTER)

    def is_voter(self, server_id: ServerId) -> bool:
        """Whether this id is a voting member."""
        server = self.get(server_id)
        return server is not None and server.suffrage is Suffrage.VOTER


class SnapshotMeta(msgspec.Struct, frozen=True, gc=False):
    """What a snapshot replaces: the log up to and including ``index``, whose entry had ``term``.

    ``configuration`` is the committed configuration at ``index`` and ``configuration_index``
    the entry that wrote it, or 1 if a recovery or the restore of a backup has set the members.  ``size`` is the number
    of state bytes (0 while unknown).
    """

    index: Index
    term: Term
    configuration: Configuration
    configuration_index: Index = 0
    size: int = 0


class Restored(msgspec.Struct, frozen=True):
    """The durable state that storage has found at start, from which ``Raft`` resumes.

    ``entries`` are contiguous; either they start at or before ``snapshot.index + 1``, or they
    are empty.  Storage has already dropped a log that conflicts with the snapshot.  ``applied`` is an entry that the
    server had applied before this start, if it knows one.
    """

    hard_state: HardState = HardState()
    snapshot: SnapshotMeta | None = None
    entries: tuple[Entry, ...] = ()
    applied: Position | None = None
