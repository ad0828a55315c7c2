"""Translates the status that the Raft process reports."""

from __future__ import annotations

from typing import Final

from matchengine.replication.backends.hashicorp.bridge_frames import ServerStanding, StatusReport
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.raft.types import Configuration, Index, Role

_ROLES: Final = {"Leader": Role.LEADER, "Candidate": Role.CANDIDATE}


def role_of(standing: ServerStanding) -> Role:
    """The role; a server that shuts down counts as a follower."""
    return _ROLES.get(standing.role, Role.FOLLOWER)


def status_of(config: NodeConfig, report: StatusReport, *, applied_index: Index, terms_seen: int) -> EngineStatus:
    """The report, completed with what only this process knows."""
    return EngineStatus(
        id=config.id,
        address=config.address,
        role=role_of(report),
        term=report.term,
        leader_id=report.leader_id,
        leader_address=report.leader_address,
        first_index=report.first_index,
        last_index=report.last_index,
        last_term=report.last_term,
        commit_index=report.commit_index,
        applied_index=applied_index,
        snapshot_index=report.snapshot_index,
        snapshot_term=report.snapshot_term,
        configuration=Configuration(report.configuration or ()),
        configuration_index=report.configuration_index,
        fsync_us=report.sync_us,
        terms_seen=terms_seen,
        last_contact_ms=report.contact_ms,
        is_shut_down=False,
    )
