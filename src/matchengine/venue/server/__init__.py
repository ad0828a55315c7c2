"""The gRPC services of the exchange, and its port for binary order entry."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from matchengine.replication.server.checks import strict
from matchengine.replication.server.machine import machine_group
from matchengine.replication.server.sessions import add_sessions
from matchengine.venue.server.batches import check_layout
from matchengine.venue.server.feeds import add_feeds
from matchengine.venue.server.market_data import add_market_data
from matchengine.venue.server.node_exchange import add_exchange_metrics
from matchengine.venue.server.order_entry import add_order_entry

if TYPE_CHECKING:
    import grpc

    from matchengine.replication.host.raft_node import RaftNode

_add_exchange_machine: Final = machine_group(check_layout)


def exchange_services(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Sessions, Machine, OrderEntry, MarketData and Feeds, for the exchange inside a SessionMachine.

    An exchange that keeps no history, which is any but a RecordedExchange, has no feeds.
    """
    checked = strict(server)
    if node.config.metrics:
        add_exchange_metrics(node)
    return (
        *add_sessions(node, checked),
        *_add_exchange_machine(node, checked),
        *add_order_entry(node, checked),
        *add_market_data(node, checked),
        *add_feeds(node, checked),
    )
