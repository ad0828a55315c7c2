"""Asks a peer for its term, its last entry and its configuration.

Rules of this file.  A report comes from one response, because separate calls could tell the members as of another
moment than the last entry.  Our nodes answer with typed fields.  HashiCorp's nodes have the figures only in the text of
``Stats``, and so have nodes of 0.11.0.  Only a program that is none of our nodes can count as unable to tell.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

import grpc

from matchengine.replication.auth.handshakes import HANDSHAKE_S
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.host.peer_calls import is_unimplemented
from matchengine.replication.raft.recall import CANNOT_TELL, PeerReport, awaiting_text
from matchengine.replication.raft.types import Configuration, Position, Server, Suffrage, Term
from matchengine.replication.transport.pending import BROKEN, raise_if_cancelled
from matchengine.v1.cluster_pb2 import SERVER_ROLE_SHUTDOWN, ClusterMember, NodeHistory, StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.wire.raft_admin_pb2 import StatsRequest
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: The key that a node adds to HashiCorp Raft's statistics while it has a debt.  Peers of 0.11.0 rely on both keys.
DEBT_KEY: Final = "has_debt"
#: The key for the configuration before ``latest_configuration``, while that may not be committed.
PREVIOUS_KEY: Final = "previous_configuration"
#: Matches a server in ``latest_configuration``.
_SERVER: Final = re.compile(r"\{Suffrage:(Voter|Nonvoter|Staging) ID:(.*?) Address:(\S*)\}", re.DOTALL)


async def ask_report(channel: grpc.aio.Channel, server: Server) -> PeerReport | None:
    """The report of ``server``; None if it does not answer in time, or if another node answers at its address."""
    try:
        status = await ClusterStub(channel).Status(StatusRequest(history=True), timeout=HANDSHAKE_S)
    except BROKEN as error:
        raise_if_cancelled()
        return await _ask_stats(channel) if is_unimplemented(error) else None
    if status.id != server.id or status.server_role == SERVER_ROLE_SHUTDOWN:
        return None
    if status.HasField("history"):
        return _report_of(status.term, status.history)
    report = await _ask_stats(channel)
    return None if report is CANNOT_TELL else report


def is_still_asking(report: PeerReport, term: Term) -> bool:
    """Whether the node has yet to learn its debt, and with it the leader's ``term``."""
    return report.has_debt and report.term < term


async def explain_wait(channel: grpc.aio.Channel, configuration: Configuration) -> str:
    """Which calls do not get through, for a node that does not learn its debt; the text lacks its subject."""
    try:
        status = await ClusterStub(channel).Status(StatusRequest(), timeout=HANDSHAKE_S)
    except BROKEN:
        raise_if_cancelled()
        return "does not answer any more"
    awaited = {server.id: server.address for server in configuration.servers if server.id in status.awaited_voters}
    return awaiting_text(awaited) if awaited else "has no data, and gets no Raft call from the leader"


# --- typed fields --------------------------------------------------------------------------


def history_of(status: EngineStatus, *, has_debt: bool) -> NodeHistory:
    """This node's part of a report."""
    # HashiCorp Raft's last entry may be older than its snapshot.
    last = max(Position(status.last_term, status.last_index), Position(status.snapshot_term, status.snapshot_index))
    return NodeHistory(
        last_term=last.term,
        last_index=last.index,
        members=_members_of(status.configuration),
        previous_members=_members_of(status.previous_configuration),
        has_debt=has_debt,
    )


def _members_of(configuration: Configuration) -> list[ClusterMember]:
    return [
        ClusterMember(id=each.id, address=each.address, is_voter=each.suffrage is Suffrage.VOTER)
        for each in configuration.servers
    ]


def _report_of(term: Term, history: NodeHistory) -> PeerReport:
    last = Position(history.last_term, history.last_index)
    latest = _configuration_of(history.members)
    return PeerReport(term, last, latest, history.has_debt, _configuration_of(history.previous_members))


def _configuration_of(members: Iterable[ClusterMember]) -> Configuration:
    servers = (
        Server(each.id, each.address, Suffrage.VOTER if each.is_voter else Suffrage.NONVOTER) for each in members
    )
    return Configuration(tuple(servers))


# --- the text of Stats ---------------------------------------------------------------------


async def _ask_stats(channel: grpc.aio.Channel) -> PeerReport | None:
    try:
        response = await RaftAdminStub(channel).Stats(StatsRequest(), timeout=HANDSHAKE_S)
    except BROKEN as error:
        raise_if_cancelled()
        return CANNOT_TELL if is_unimplemented(error) else None
    return _report_in(response.stats)


def _report_in(stats: Mapping[str, str]) -> PeerReport | None:
    """The report in a node's statistics; None if the node has stopped, because its figures may then be old."""
    stats = dict(stats)  # a protobuf map would return defaults for missing keys
    if stats.get("state") == "Shutdown":
        return None
    try:
        term = int(stats["term"])
        last_entry = Position(int(stats["last_log_term"]), int(stats["last_log_index"]))
        snapshot = Position(int(stats["last_snapshot_term"]), int(stats["last_snapshot_index"]))
        latest = _configuration_in(stats["latest_configuration"])
    except KeyError, ValueError:
        return CANNOT_TELL
    previous = _configuration_in(stats.get(PREVIOUS_KEY, ""))
    # HashiCorp Raft's last entry may be older than its snapshot.
    return PeerReport(term, max(last_entry, snapshot), latest, DEBT_KEY in stats, previous)


def _configuration_in(text: str) -> Configuration:
    found = _SERVER.findall(text)
    return Configuration(tuple(Server(name, address, Suffrage[suffrage.upper()]) for suffrage, name, address in found))
