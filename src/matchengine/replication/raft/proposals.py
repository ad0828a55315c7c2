"""The proposals that ``Raft.propose`` accepts, and the reasons for refusing one."""

from enum import IntEnum, StrEnum

import msgspec

from matchengine.replication.raft.types import Index, ServerId


class Command(msgspec.Struct, frozen=True, gc=False):
    """Append one entry for the state machine; ``appended_at`` in ns since the epoch (0: none)."""

    data: bytes
    appended_at: int = 0
    extensions: bytes = b""


class Barrier(msgspec.Struct, frozen=True, gc=False):
    """Append an entry without content; once it is applied, so is everything before it."""

    appended_at: int = 0


class Read(msgspec.Struct, frozen=True, gc=False):
    """Ask for a read index (thesis section 6.4); the answer appears in ``Ready.reads``."""


class ChangeKind(IntEnum):
    """Single-server membership changes, with HashiCorp Raft's names and meanings."""

    ADD_VOTER = 0
    ADD_NONVOTER = 1
    DEMOTE_VOTER = 2
    REMOVE_SERVER = 3


class ChangeMembership(msgspec.Struct, frozen=True, gc=False):
    """Add, demote or remove one server.  ``prev_index``, unless 0, must be the latest configuration's index.

    The change waits until both the latest configuration and an entry of the leader's own term are committed.
    """

    kind: ChangeKind
    server_id: ServerId
    address: str = ""
    prev_index: Index = 0
    appended_at: int = 0


class TransferLeadership(msgspec.Struct, frozen=True, gc=False):
    """Hand leadership to ``target`` (None: the nearest other voter that is up to date)."""

    target: ServerId | None = None


class AbortTransfer(msgspec.Struct, frozen=True, gc=False):
    """Give up a running transfer, if any, and accept proposals again."""


type Proposal = Command | Barrier | Read | ChangeMembership | TransferLeadership | AbortTransfer


class RefusalReason(StrEnum):
    """Why a proposal was refused or abandoned.

    Only after ``LEADERSHIP_LOST`` may the proposal still be committed.  A leadership transfer that timed out or was
    aborted may still take effect if its TimeoutNow was already sent.
    """

    NOT_LEADER = "node is not the leader"
    LEADERSHIP_LOST = "leadership lost while committing log"
    TRANSFER_IN_PROGRESS = "leadership transfer in progress"
    TRANSFER_TIMEOUT = "leadership transfer timeout"
    TRANSFER_ABORTED = "leadership transfer aborted"
    NO_TRANSFER_TARGET = "cannot find peer"
    BUSY = "too many uncommitted entries or bytes"
    TOO_LARGE = "entry is larger than the limit"
    CONFIGURATION_CHANGED = "configuration changed since prev_index"
    INVALID_CHANGE = "invalid membership change"
    CHANGE_PENDING = "too many membership changes are waiting"
