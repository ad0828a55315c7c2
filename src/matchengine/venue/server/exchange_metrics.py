"""The metrics of the exchange on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.venue.server.node_exchange import engine_of

if TYPE_CHECKING:
    from matchengine.exchange.types import Reason
    from matchengine.replication.host.raft_node import RaftNode


def add_exchange_metrics(node: RaftNode) -> None:
    """Show the exchange of ``node`` in its metrics."""
    engine = engine_of(node)
    text = "Whether the matching kernel is compiled; otherwise it is slow."
    node.add_metric("kernel_is_compiled", text, lambda: IS_COMPILED)
    node.add_metric("open_orders", "Open orders.", lambda: engine.totals()[0])
    # The exchange's own counters: they are equal on all nodes, and survive restarts.
    node.add_metric("orders_total", "Orders that the exchange has accepted.", lambda: engine.totals()[1])
    node.add_metric("trades_total", "Trades of the exchange.", lambda: engine.totals()[2])
    text = "Commands that were rejected, and orders that ended without a request, since this node restored a snapshot."
    node.add_metric("rejects_total", text, lambda: _by_name(engine.reasons()), "reason")


def _by_name(reasons: dict[Reason, int]) -> dict[str, float]:
    return {reason.name: count for reason, count in reasons.items()}
