"""Which accounts traders may act for, as clients see it, and as reads check it.

The exchange itself refuses a trader's orders for other accounts (:mod:`matchengine.exchange.grants`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from matchengine.errors import ForbiddenError
from matchengine.exchange.grants import EVERY_ROUTE_LEVEL, MAX_TRADER_BYTES, TRADER, pack_grants
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.batches import check_size
from matchengine.venue.server.node_exchange import engine_of, level_of

if TYPE_CHECKING:
    from matchengine.exchange.grants import Grants
    from matchengine.replication.host.raft_node import RaftNode


def require_account(node: RaftNode, account: int, trader: str) -> None:
    """Raise ForbiddenError unless the account is granted, as far as this node knows.

    That concerns a caller who is a trader, and the ``trader`` for whom a gateway acts.
    """
    if lacking := _without_grant(node, account, trader):
        raise ForbiddenError(f"account: {account} is not granted to {lacking} (`matchengine access grant`)")


def require_order(node: RaftNode, order_id: int, account: int, trader: str) -> None:
    """The same for the account of an order that was asked for by its id, without telling whose it is."""
    if lacking := _without_grant(node, account, trader):
        raise ForbiddenError(f"order_id: {order_id} is not an order of an account that is granted to {lacking}")


def _without_grant(node: RaftNode, account: int, trader: str) -> str:
    """The identity to which the account is not granted, or ``""``."""
    caller, level, grants = CALLER.get(), level_of(node), engine_of(node).grants
    if level > 1 and not grants.allow(caller, account):
        return caller
    if trader and level >= EVERY_ROUTE_LEVEL and not grants.covers(trader, account, account):
        return TRADER + trader[:MAX_TRADER_BYTES]
    return ""


def pack_request(request: pb.SetGrantsRequest) -> bytes:
    """The batch that does what is asked for; raises InvalidArgumentError for what is not valid."""
    try:
        Identity(AccessRole.TRADER, request.trader)
    except ValueError as error:
        raise InvalidArgumentError(f"trader: {error}") from None
    if not request.accounts:
        raise InvalidArgumentError("accounts: empty")
    for each in request.accounts:
        if each.first > each.last:
            raise InvalidArgumentError(f"accounts: {each.first} is above {each.last}, the last one")
    ranges = [(each.first, each.last) for each in request.accounts]
    batch = pack_grants(request.trader, ranges, is_grant=not request.revoke)
    check_size("accounts", len(batch))
    return batch


def wire_grants(grants: Grants, trader: str) -> list[pb.TraderGrants]:
    """The accounts of one trader, or of all if it is ``""``."""
    return [
        pb.TraderGrants(trader=name, accounts=(pb.AccountRange(first=first, last=last) for first, last in ranges))
        for name, ranges in grants.all().items()
        if trader in ("", name)
    ]
