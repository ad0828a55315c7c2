"""Warns of the result types of a ``Machine`` that have a class which msgspec cannot encode."""

from __future__ import annotations

import logging

from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import ServerId
from matchengine.replication.sessions import SessionMachine

logger = logging.getLogger(__name__)


def warn_of_results(node: ServerId, machine: StateMachine) -> None:
    """The program may never produce such a result, so its node starts."""
    if isinstance(machine, SessionMachine) and machine.codec is not None:
        for fault in machine.codec.result_faults():
            logger.warning("node %(node)s: %(fault)s", {"node": node, "fault": fault})
