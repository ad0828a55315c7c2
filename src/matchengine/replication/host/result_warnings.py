"""Warns if a result type of a ``Machine`` contains a class that msgspec cannot encode."""

import logging

from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import ServerId
from matchengine.replication.sessions import SessionMachine

logger = logging.getLogger(__name__)


def warn_of_results(node: ServerId, machine: StateMachine) -> None:
    """Log a warning for each such type.  The node still starts, because the program may never return that result."""
    if isinstance(machine, SessionMachine) and machine.codec is not None:
        for fault in machine.codec.result_faults():
            logger.warning("node %(node)s: %(fault)s", {"node": node, "fault": fault})
