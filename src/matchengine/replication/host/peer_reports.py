"""Asks a peer for its term, its last entry and its configuration, with a call that HashiCorp's nodes answer too."""

import asyncio
import contextlib
import re
from collections.abc import Mapping
from typing import Final

import grpc

from matchengine.replication.auth.handshakes import HANDSHAKE_S
from matchengine.replication.host.peer_calls import ask_status, is_unimplemented
from matchengine.replication.raft.recall import CANNOT_TELL, PeerReport
from matchengine.replication.raft.types import Configuration, Position, Server, Suffrage, Term
from matchengine.replication.transport.pending import BROKEN, raise_if_cancelled
from matchengine.wire.raft_admin_pb2 import StatsRequest
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: The key that a node adds to HashiCorp Raft's statistics while it has a debt.
DEBT_KEY: Final = "has_debt"
#: The key for the configuration before ``latest_configuration``, while that may not be committed.
PREVIOUS_KEY: Final = "previous_configuration"
#: How long to wait for a new voter to learn its debt: enough for two rounds of questions from a distant site.
_RECALL_S: Final = 2.0
_POLL_S: Final = 0.005
#: Matches a server in ``latest_configuration``.  The members are parsed from the statistics because a separate call
#: could return them as of a different moment than the last entry.
_SERVER: Final = re.compile(r"\{Suffrage:(Voter|Nonvoter|Staging) ID:(.*?) Address:(\S*)\}", re.DOTALL)


async def ask_report(channel: grpc.aio.Channel, server: Server) -> PeerReport | None:
    """The report of ``server``; None if it does not answer in time, or if another node answers at its address."""
    report, status = await asyncio.gather(_ask_stats(channel), ask_status(channel, HANDSHAKE_S))
    is_another_node = status is not None and status.id != server.id
    return None if is_another_node else report


async def wait_until_recalled(channel: grpc.aio.Channel, server: Server, term: Term) -> None:
    """Wait a moment for a new voter to learn its debt, and with it ``term``; return at once if it does not run.

    Until then it cannot vote without hearing from the other voters, so losing one of three would stop the cluster.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_RECALL_S):
            while True:
                report = await ask_report(channel, server)
                is_still_asking = report is not None and report.has_debt and report.term < term
                if not is_still_asking:
                    return
                await asyncio.sleep(_POLL_S)


async def _ask_stats(channel: grpc.aio.Channel) -> PeerReport | None:
    try:
        response = await RaftAdminStub(channel).Stats(StatsRequest(), timeout=HANDSHAKE_S)
    except BROKEN as error:
        raise_if_cancelled()
        return CANNOT_TELL if is_unimplemented(error) else None
    return report_in(response.stats)


def report_in(stats: Mapping[str, str]) -> PeerReport | None:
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
