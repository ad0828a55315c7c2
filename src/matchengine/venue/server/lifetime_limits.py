"""What an exchange uses up and never gets back, as metrics and ``cluster status`` show it."""

from typing import TYPE_CHECKING

from matchengine.exchange.assets import max_assets
from matchengine.exchange.busts import MAX_BUSTS
from matchengine.exchange.funding import max_sources
from matchengine.exchange.instruments import max_instruments
from matchengine.exchange.layout import MAX_ACCOUNTS
from matchengine.v1.exchange_pb2 import LifetimeLimit
from matchengine.venue.server.node_exchange import engine_of, level_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode


def lifetime_limits(node: RaftNode) -> list[LifetimeLimit]:
    """Each limit at the feature level in force, and how much of it is used."""
    engine = engine_of(node)
    level = level_of(node)
    return [
        LifetimeLimit(resource="instruments", used=len(engine.instruments), limit=max_instruments(level)),
        LifetimeLimit(resource="assets", used=len(engine.assets), limit=max_assets(level)),
        LifetimeLimit(resource="accounts", used=engine.account_count(), limit=MAX_ACCOUNTS),
        LifetimeLimit(resource="sources", used=len(engine.funding_sources()), limit=max_sources(level)),
        LifetimeLimit(resource="busts", used=engine.bust_count(), limit=MAX_BUSTS),
    ]


def add_lifetime_metrics(node: RaftNode) -> None:
    """Show the limits in the metrics of ``node``."""

    def used() -> dict[str, float]:
        return {each.resource: each.used for each in lifetime_limits(node)}

    def limits() -> dict[str, float]:
        return {each.resource: each.limit for each in lifetime_limits(node)}

    text = "Instruments, assets, accounts, funding sources and busts that the exchange has used up; equal on all nodes."
    node.add_metric("lifetime_used", text, used, "resource")
    text = "How many of each resource the exchange can have in its lifetime, at the feature level in force."
    node.add_metric("lifetime_limit", text, limits, "resource")
