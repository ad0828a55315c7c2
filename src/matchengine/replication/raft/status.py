"""The state of one server as observers see it."""

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.leadership import Leadership
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.types import Configuration, Index, Role, ServerId, Term


class PeerStatus(msgspec.Struct, frozen=True):
    """A leader's view of one follower; see :class:`~matchengine.replication.raft.progress.Progress`."""

    id: ServerId
    match: Index
    next: Index
    mode: Mode
    session: int
    inflight_requests: int
    inflight_bytes: int
    #: How many ticks ago the follower last responded or, if it has not responded yet, its session began.
    last_contact: int
    #: For how many ticks appends have been in flight without an answer.
    unanswered_for: int
    #: Whether ``last_contact`` is at most the current election timeout.
    is_heard: bool

    @property
    def is_match_known(self) -> bool:
        """Whether ``match`` says what the follower has.  For a new leader, that of a dead follower stays 0."""
        return self.match > 0 or self.is_heard


class ServerStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one server, as every backend reports it.

    ``applied_index`` is the index of the last entry that was applied to the state machine.
    """

    id: ServerId
    role: Role
    term: Term
    leader_id: ServerId
    leader_address: str
    first_index: Index
    last_index: Index
    last_term: Term
    commit_index: Index
    applied_index: Index
    snapshot_index: Index
    snapshot_term: Term
    configuration: Configuration
    configuration_index: Index


class Status(ServerStatus, frozen=True, kw_only=True):
    """The common status, plus the details that only the native core reports."""

    durable_index: Index
    committed_configuration: Configuration
    committed_configuration_index: Index
    #: How many ticks ago this server last heard a leader or granted a vote, or else started; 0 for the leader itself.
    last_contact: int
    #: How many requests violated the protocol.
    contradictions: int
    peers: tuple[PeerStatus, ...] = ()
    uncommitted_bytes: int = 0
    waiting_changes: int = 0
    transfer_target: ServerId = ""


def status_of(core: Core, leadership: Leadership | None) -> Status:
    """Copy the state of a server."""
    log, membership = core.log, core.membership
    status = Status(
        id=core.id,
        role=core.role,
        term=core.term,
        leader_id=core.leader_id,
        leader_address=core.leader_address,
        first_index=log.first_index,
        last_index=log.last_index,
        last_term=log.last_term,
        commit_index=log.commit,
        durable_index=log.durable,
        applied_index=log.applied,
        snapshot_index=log.snapshot.index if log.snapshot else 0,
        snapshot_term=log.snapshot.term if log.snapshot else 0,
        configuration=membership.latest,
        configuration_index=membership.latest_index,
        committed_configuration=membership.committed,
        committed_configuration_index=membership.committed_index,
        last_contact=0 if leadership else core.now - core.contact,
        contradictions=core.contradictions,
    )
    return status if leadership is None else _with_leadership(status, core, leadership)


def _with_leadership(status: Status, core: Core, leadership: Leadership) -> Status:
    peers = tuple(
        PeerStatus(
            p.server.id,
            p.match,
            p.next,
            p.mode,
            p.session,
            p.inflight_requests,
            p.inflight_bytes,
            core.now - p.last_contact,
            p.unanswered_for(core.now),
            p.has_responded and core.now - p.last_contact <= core.pace.election_timeout,
        )
        for p in leadership.peers.values()
    )
    return msgspec.structs.replace(
        status,
        peers=peers,
        uncommitted_bytes=leadership.uncommitted_bytes,
        waiting_changes=len(leadership.waiting_changes),
        transfer_target=leadership.transfer.target if leadership.transfer else "",
    )
