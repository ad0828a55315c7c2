"""Checks of a request before anything is proposed: it parses, its fields are valid, and the feature level has it."""

from math import inf
from typing import Any, Literal, NoReturn, Protocol

import grpc

from matchengine.errors import NotLeaderError, RefusedError
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.server.errors import abort
from matchengine.replication.transport.strict import checked_handler
from matchengine.replication.transport.strict import strict as strict_for


def require_positive(field: str, value: int) -> None:
    """Session ids and sequences count from 1; a client that forgot the field sends 0."""
    if value < 1:
        raise InvalidArgumentError(f"{field}: {value} is not above 0")


class TimedRequest(Protocol):
    """A request with the optional field ``left_s``."""

    left_s: float

    def HasField(self, field_name: Literal["left_s"], /) -> bool:
        """Whether the client has set the field."""
        ...


def left_s_of(request: TimedRequest) -> float:
    """The time within which a request needs its answer."""
    return request.left_s if request.HasField("left_s") else inf


def require_at_most(field: str, value: int, limit: int, unit: str, advice: str = "") -> None:
    """Raise InvalidArgumentError if ``value`` is above ``limit``; ``advice`` says what the client can do instead."""
    if value > limit:
        raise InvalidArgumentError(f"{field}: {value} {unit} are above the limit of {limit}{advice}")


def check_numbering(session_id: int, sequence: int, acknowledged: int) -> None:
    """The three numbers that every command of a session carries."""
    if session_id > 0 and sequence > 0 and acknowledged < sequence:
        return
    require_positive("session_id", session_id)
    require_positive("sequence", sequence)
    raise InvalidArgumentError(
        f"acknowledged: {acknowledged} is not below the sequence {sequence}, which has no answer yet"
    )


# --- level checks --------------------------------------------------------------------------


async def require_level(node: RaftNode, what: str, *, library: int = 0, machine: int = 0) -> None:
    """Raise RefusedError unless the cluster has reached these levels; ``what`` names the feature in the message.

    A follower may know an outdated level, so it raises NotLeaderError instead, and the client asks the leader.  A new
    leader applies its log before it decides, and puts its first levels in force.
    """
    needed, active = Levels(library, machine), node.feature_levels.active
    if active is not None and active.covers(needed):
        return
    if active is None:
        raise RefusedError(f"{what}: this cluster has no feature levels, because its commands carry no client sessions")
    await node.feature_levels.wait_begun()
    if not node.is_leader:
        raise NotLeaderError(node.leader_id, node.leader_address)
    await node.read_index()
    active = node.feature_levels.active or active
    if active.covers(needed):
        return
    raise RefusedError(
        f"{what}: this needs feature level {needed}, and the cluster is at {active}; "
        "`matchengine cluster upgrade` raises it once every member runs a version that is new enough"
    )


# --- strict --------------------------------------------------------------------------------
# Requests that cannot be parsed: gRPC's own answer, UNKNOWN, would tell clients that a retry may help.


def strict(server: grpc.aio.Server) -> grpc.aio.Server:
    """``server``, for adding services whose unary methods refuse unparsable requests with INVALID_ARGUMENT."""
    return strict_for(server, _refuse)


def strict_handler(handler: Any) -> Any:
    """The same for the handler of one method."""
    return checked_handler(handler, _refuse)


def unparsable() -> InvalidArgumentError:
    """The error for a request that is not a message of its method."""
    return InvalidArgumentError("request: cannot be parsed as this method's message")


async def _refuse(context: grpc.aio.ServicerContext[Any, Any]) -> NoReturn:
    await abort(context, unparsable())
