"""Which role may call which method: one table for every service of a node.

Rules of this file. A method that is not in the table needs an administrator, so one that was forgotten is closed to
most, not open to all.  Only a user's own service can name another role.
"""

from collections.abc import Callable, Collection
from typing import Any, Final

from matchengine.replication.auth.identity import AccessRole

#: A role, or several of which any will do.
type Roles = AccessRole | tuple[AccessRole, ...]
#: The least role for a method, or a function that finds it for a single request.
type LeastRole = Roles | Callable[[Any], Roles]

_VIEWER, _TRADER, _ADMIN, _NODE, _FUNDER, _GUEST = AccessRole
_EITHER: Final = (_TRADER, _FUNDER)


def _to_close(request: Any) -> Roles:
    """Clients close their own session, whose id only they know; operators close others by number or by name."""
    return _EITHER if getattr(request, "session_id", 0) else _ADMIN


def _to_query(request: Any) -> AccessRole:
    """Traders read the accounts that they are granted."""
    return _ADMIN if getattr(request, "all_accounts", False) else _TRADER


def _to_reconcile(request: Any) -> Roles:
    """Funders read the money of all accounts."""
    return _FUNDER if getattr(request, "all_accounts", False) else _EITHER


def _to_freeze(request: Any) -> AccessRole:
    """A freeze stops the instructions of funders, so they cannot lift it."""
    return _FUNDER if getattr(request, "frozen", False) else _ADMIN


_SERVICES: Final[dict[str, dict[LeastRole, str]]] = {
    "matchengine.v1.MarketData": {
        _VIEWER: "Depth Quote Instruments InstrumentStatus Totals Assets",
        _TRADER: "Order OpenOrders Account",
        _EITHER: "Balances",
        _FUNDER: "AllBalances FundingStatus Redemption",
        _ADMIN: "Grants GatewaySessions",
    },
    "matchengine.v1.Feeds": {
        _VIEWER: "Book BookByOrder Trades InstrumentStatus",
        _TRADER: "Reports ManyReports Executions",
        _ADMIN: "Parties",
    },
    "matchengine.v1.Journal": {
        _VIEWER: "Trades Candles Status",
        _to_query: "Reports Orders",
        _to_reconcile: "Movements",
        _ADMIN: "DropCopy Batches Checkpoints Checkpoint AcceptLoss",
    },
    "matchengine.v1.OrderEntry": {
        _TRADER: "Submit",
        # Every client with a session keeps this stream open; the service refuses each batch of a funder.
        _EITHER: "Stream",
        _FUNDER: "Fund FundWithOptions FundConsumingInvalid Bust",
        _to_freeze: "SetFrozen",
        _ADMIN: "AddInstrument ChangeInstrument DelistInstrument SetRules SetLimits SetManyLimits SetGrants "
        "ChangeGatewaySessions AddAsset SetAssets AddSpotInstrument AddInstrumentWithRules SetRulesWithClose SetFees "
        "Redeem",
    },
    "matchengine.v1.TradingTime": {
        _VIEWER: "Calendars ExchangeTime",
        _ADMIN: "SetCalendar AssignCalendar RemoveCalendar RepairTime",
    },
    "matchengine.v1.Futures": {
        _VIEWER: "Contracts",
        _EITHER: "Wallet",
        _TRADER: "ShareLease",
        _ADMIN: "ListContract SetRates SetExempt Positions",
    },
    "matchengine.v1.Machine": {_VIEWER: "Query Watch", _TRADER: "Apply ApplyStream Execute", _NODE: "Forward"},
    # Each read on the stream needs the role of its own method.
    "matchengine.v1.Reads": {_VIEWER: "Stream"},
    "matchengine.v1.Sessions": {_EITHER: "Open KeepAlive", _to_close: "Close", _ADMIN: "List"},
    "matchengine.v1.Cluster": {_VIEWER: "Status", _ADMIN: "Upgrade Backup Trace"},
    "matchengine.v1.Peer": {_NODE: "ReadIndex ReadClock SnapshotTurn"},
    "RaftTransport": {
        _NODE: "AppendEntriesPipeline AppendEntries RequestVote TimeoutNow InstallSnapshot RequestPreVote"
    },
    "RaftAdmin": {
        _VIEWER: "AppliedIndex GetConfiguration LastContact LastIndex Leader State Stats",
        _ADMIN: "AddNonvoter AddVoter ApplyLog Barrier DemoteVoter LeadershipTransfer LeadershipTransferToServer "
        "RemoveServer Shutdown Snapshot VerifyLeader Await Forget",
    },
    # A guest's channel finds the leader by its health.
    "grpc.health.v1.Health": {_GUEST: "Check Watch", _VIEWER: "List"},
    "grpc.reflection.v1.ServerReflection": {_VIEWER: "ServerReflectionInfo"},
    "grpc.reflection.v1alpha.ServerReflection": {_VIEWER: "ServerReflectionInfo"},
}
_METHODS: Final[dict[str, LeastRole]] = {
    f"/{service}/{method}": least
    for service, methods in _SERVICES.items()
    for least, names in methods.items()
    for method in names.split()
}

_READS: Final = {
    "MarketData": "Depth Quote Instruments InstrumentStatus Totals Assets Order OpenOrders Account Balances "
    "AllBalances FundingStatus Redemption Grants GatewaySessions",
    "Feeds": "Executions Parties",
    "Journal": "Trades Candles Reports Orders Movements",
    "TradingTime": "Calendars ExchangeTime",
    "Futures": "Contracts Wallet Positions",
    "Machine": "Query",
}
#: The methods that Reads.Stream carries: the linearizable reads.
READS: Final = frozenset(f"/matchengine.v1.{each}/{name}" for each, names in _READS.items() for name in names.split())

#: The way around OrderEntry: the exchange also takes bytes that create and rule instruments.
_RAW: Final = frozenset(f"/matchengine.v1.Machine/{name}" for name in ("Apply", "ApplyStream", "Execute"))


def least_role(method: str, services: Collection[str], otherwise: AccessRole = _ADMIN) -> LeastRole:
    """Who may call ``method``, written as ``/SERVICE/METHOD``, on a node with these ``services``.

    ``otherwise`` is the role for a method that is not in the table.
    """
    if method in _RAW and "matchengine.v1.OrderEntry" in services:
        return _ADMIN
    return _METHODS.get(method, otherwise)


def roles_for(least: LeastRole, request: Any) -> tuple[AccessRole, ...]:
    """The roles of which the caller's has to include one."""
    roles = least(request) if callable(least) else least
    return roles if isinstance(roles, tuple) else (roles,)
