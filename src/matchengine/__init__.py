"""matchengine: order books, or any state machine of yours, replicated through a Raft log.

The names in ``__all__`` are the library, and those of these modules:

- :mod:`matchengine.sync`: clients without ``async``;
- :mod:`matchengine.data`: trades, books and candles as tables;
- :mod:`matchengine.cluster.local`: a cluster on this machine, for tests and notebooks;
- :mod:`matchengine.testing.simulator`: a state machine of yours under faults;
- :mod:`matchengine.service`, :mod:`matchengine.client`: for gRPC services of your own and their clients;
- :mod:`matchengine.cli.serving`: for a program of yours that is one node.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from matchengine import compat
from matchengine.engine import EngineStatus
from matchengine.errors import (
    BusyError,
    ClusterError,
    CorruptionError,
    DataDirError,
    DataDirInUseError,
    EngineError,
    ForbiddenError,
    GapError,
    InputError,
    MachineError,
    MatchEngineError,
    NewerVersionError,
    NoLeaderError,
    NothingNewError,
    NotLeaderError,
    RecoveryError,
    RefusedError,
    RejectedError,
    SessionClosedError,
    SessionExpiredError,
    SessionRefusedError,
    StoppedError,
    StorageError,
    UnknownOutcomeError,
    WrongClusterError,
)
from matchengine.levels import Levels
from matchengine.machine import Machine, query
from matchengine.raft.settings import FAST, HASHICORP, Timing
from matchengine.raft.types import Entry, Role
from matchengine.replica.snapshot_policy import SnapshotPolicy
from matchengine.state_machine import Hashable, Interruptible, Leveled, Queryable, StateMachine

if TYPE_CHECKING:
    from matchengine.client.channel_pool import ClusterIdentity
    from matchengine.client.client import Client, MachineClient
    from matchengine.client.exchange import BUY, DAY, FOK, GTC, IOC, SELL, ExchangeClient, ExchangeReader
    from matchengine.config import NodeConfig
    from matchengine.node import Node
    from matchengine.runtime.raft_node import RaftNode

__all__ = [
    "BUY",
    "DAY",
    "FAST",
    "FOK",
    "GTC",
    "HASHICORP",
    "IOC",
    "SELL",
    "BusyError",
    "Client",
    "ClusterError",
    "ClusterIdentity",
    "CorruptionError",
    "DataDirError",
    "DataDirInUseError",
    "EngineError",
    "EngineStatus",
    "Entry",
    "ExchangeClient",
    "ExchangeReader",
    "ForbiddenError",
    "GapError",
    "Hashable",
    "InputError",
    "Interruptible",
    "Leveled",
    "Levels",
    "Machine",
    "MachineClient",
    "MachineError",
    "MatchEngineError",
    "NewerVersionError",
    "NoLeaderError",
    "Node",
    "NodeConfig",
    "NotLeaderError",
    "NothingNewError",
    "Queryable",
    "RaftNode",
    "RecoveryError",
    "RefusedError",
    "RejectedError",
    "Role",
    "SessionClosedError",
    "SessionExpiredError",
    "SessionRefusedError",
    "SnapshotPolicy",
    "StateMachine",
    "StoppedError",
    "StorageError",
    "Timing",
    "UnknownOutcomeError",
    "WrongClusterError",
    "query",
]

compat.MovedModules.install()

_LAZY = {
    "BUY": "matchengine.client.exchange",
    **dict.fromkeys(("DAY", "FOK", "GTC", "IOC"), "matchengine.client.exchange"),
    "SELL": "matchengine.client.exchange",
    "Client": "matchengine.client.client",
    "ClusterIdentity": "matchengine.client.channel_pool",
    "ExchangeClient": "matchengine.client.exchange",
    "ExchangeReader": "matchengine.client.exchange",
    "MachineClient": "matchengine.client.client",
    "Node": "matchengine.node",
    "NodeConfig": "matchengine.config",
    "RaftNode": "matchengine.runtime.raft_node",
}


def __getattr__(name: str) -> Any:
    """Import what needs gRPC only when it is asked for: the pure core must not pull it in."""
    if name == "__version__":
        from importlib.metadata import version  # noqa: PLC0415 - it takes a tenth of the start of a command

        return version("matchengine")
    if name not in _LAZY:
        raise AttributeError(f"module 'matchengine' has no attribute {name!r}")
    return getattr(import_module(_LAZY[name]), name)


def __dir__() -> list[str]:
    """The lazy names as well."""
    return sorted({*globals(), *_LAZY, "__version__"})
