"""The matching engine behind a node of an exchange."""

from __future__ import annotations

from typing import TYPE_CHECKING

from matchengine.replication.sessions import SessionMachine
from matchengine.venue.exchange_machine import ExchangeStateMachine, RecordedExchange

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode


def level_of(node: RaftNode) -> int:
    """The exchange's feature level; the engine itself learns it with the next command."""
    machine = node.machine
    return machine.levels.machine if isinstance(machine, SessionMachine) else 0


def recorded_exchange_of(node: RaftNode) -> RecordedExchange | None:
    """The exchange, if it can be followed."""
    machine = node.machine
    inner = machine.inner if isinstance(machine, SessionMachine) else None
    return inner if isinstance(inner, RecordedExchange) else None


def engine_of(node: RaftNode) -> MatchingEngine:
    """The engine as it stands; raises TypeError for a node that replicates something else."""
    machine = node.machine
    if isinstance(machine, SessionMachine) and isinstance(machine.inner, ExchangeStateMachine):
        return machine.inner.engine
    raise TypeError(f"machine: {type(machine).__name__} holds no exchange in sessions")
