"""Fundings with a request id.  They stay in the caller's session, so that the journal shows who sent them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from matchengine.exchange.grants import first_account
from matchengine.replication.admission.caller import caller_identity
from matchengine.replication.contracts.levels import KEYED_COMMANDS
from matchengine.replication.ingress.request_ids import key_name, private_name
from matchengine.replication.server.checks import require_level
from matchengine.replication.server.request_ids import checksum_of, is_answer_to, new_key, require_recent_keys
from matchengine.replication.server.sessions import sessions_of
from matchengine.replication.sessions import SessionAnswer, decode_answer
from matchengine.replication.sessions.keyed import IdempotencyKey

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.replication.ingress.session_requests import SessionRequests
    from matchengine.v1 import exchange_pb2 as pb


async def fund_once(
    node: RaftNode, requests: SessionRequests, request: pb.FundWithOptionsRequest, packed: bytes
) -> tuple[SessionAnswer, bool]:
    """The first answer to the request's id, and whether that answer is to another batch than ``packed``."""
    await require_level(node, "request_id", library=KEYED_COMMANDS)
    identity = caller_identity()
    # The cluster scopes every key to the first account of its batch.
    name = private_name(identity, key_name(f"{identity}/funding/{first_account(packed)}", request.request_id))
    checksum = checksum_of(packed)
    first = sessions_of(node).first_answer(name)
    if first is None:
        require_recent_keys(node)
    key = new_key(node, name, checksum) if first is None else IdempotencyKey(name, first.made_ns)
    outcome = await (await requests.propose(request, packed, key))
    # Another worker's request with this id may have been in flight.
    first = first or sessions_of(node).first_answer(name)
    return decode_answer(outcome.result), first is not None and not is_answer_to(first, checksum)
