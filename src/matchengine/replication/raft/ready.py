"""The output of the core: what one ``Raft.ready()`` asks its driver to do."""

import msgspec

from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.proposals import RefusalReason
from matchengine.replication.raft.types import Entry, HardState, Index, Role, Server, ServerId, SnapshotMeta, Term


class Write(msgspec.Struct, frozen=True):
    """One batch of changes for the disk; its parts are performed in the order of the fields."""

    #: Writes are numbered without gaps, and go to the disk in this order; several may be pending.
    number: int
    hard_state: HardState | None = None
    #: Drop the whole log and start a new one after this snapshot, which is already durable.
    reset: SnapshotMeta | None = None
    #: Drop the entry at this index and all after it.
    truncate_from: Index | None = None
    entries: tuple[Entry, ...] = ()
    #: Entries up to this index are not needed any more.  Storage may keep them, as it can only remove whole segments.
    compact_to: Index | None = None


class Send(msgspec.Struct, frozen=True, gc=False):
    """Call ``to`` with ``request``, and report the outcome exactly once, as ``Answered`` or ``Unanswered``."""

    to: Server
    request: Request


class Respond(msgspec.Struct, frozen=True, gc=False):
    """Answer the call with this ``token``; without a ``response``, fail it with the text ``error``."""

    token: int
    response: Response | None
    error: str = ""


class ReceiveSnapshot(msgspec.Struct, frozen=True, gc=False):
    """Stream the bytes that belong to the call ``token`` to the snapshot store, then report ``SnapshotReceived``."""

    token: int
    snapshot: SnapshotMeta


class Accepted(msgspec.Struct, frozen=True, gc=False):
    """The proposal ``key`` was appended as entry ``index`` of ``term``; it is not committed yet and may be lost."""

    key: int
    index: Index
    term: Term


class Refused(msgspec.Struct, frozen=True, gc=False):
    """The proposal ``key`` was refused or abandoned; ``detail`` adds to the reason."""

    key: int
    reason: RefusalReason
    detail: str = ""


class Finished(msgspec.Struct, frozen=True, gc=False):
    """A proposal that makes no entry (transfer, abort) has succeeded."""

    key: int


class ReadReady(msgspec.Struct, frozen=True, gc=False):
    """The read ``key`` is linearizable once the state machine has applied ``index``."""

    key: int
    index: Index


class SoftState(msgspec.Struct, frozen=True, gc=False):
    """Role, term and leader, for observers; never written to disk.  ``leader_id`` is ``""`` if unknown.

    ``reason`` says why a leader has stepped down by itself; ``""`` in all other cases.
    """

    role: Role
    term: Term
    leader_id: ServerId
    leader_address: str
    reason: str = ""


class Ready(msgspec.Struct, frozen=True):
    """The work that the driver has to do now."""

    write: Write | None = None
    #: These may be sent at once, before ``write`` is done: the core holds a message back until the ``Written`` event of
    #: the write that it depends on.
    requests: tuple[Send, ...] = ()
    responses: tuple[Respond, ...] = ()
    #: Entries for the state machine.  They are committed, and durable on this server; each comes exactly once, in
    #: order, unless a snapshot has replaced it.
    apply: tuple[Entry, ...] = ()
    #: Replace the state of the state machine by this snapshot.  Never together with ``apply``, and no ``apply`` follows
    #: before ``Applied(restore.index)``.
    restore: SnapshotMeta | None = None
    receive: ReceiveSnapshot | None = None
    #: The outcomes of proposals.
    accepted: tuple[Accepted, ...] = ()
    refused: tuple[Refused, ...] = ()
    done: tuple[Finished, ...] = ()
    reads: tuple[ReadReady, ...] = ()
    #: The new role, term and leader; None if they have not changed.
    soft_state: SoftState | None = None
    #: A follower waits for a newer snapshot: take one if anything was applied since the last one.
    wants_snapshot: bool = False
    #: Lines for the operator's log, about elections and changes of the timeouts.
    notices: tuple[str, ...] = ()
    #: Says how a leader contradicts a committed entry.  The server has kept its log, and the driver has to stop it.
    contradiction: str = ""
