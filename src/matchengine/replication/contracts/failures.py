"""Why a call failed, as the trailing metadata of a gRPC call tells a client what the status code alone does not."""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final

#: Holds one of the words of :class:`FailureReason`, in every failure that a node reports itself.
REASON_KEY: Final = "matchengine-reason"
#: Holds the leader's address when the node knows it.
LEADER_KEY: Final = "matchengine-leader"
#: In the metadata of a request: the identity of the cluster for which it is meant.
CLUSTER_KEY: Final = "matchengine-cluster"
#: In the metadata of a request: its sender decides by itself whether to continue with its cluster's successor.
FOLLOWS_SUCCESSOR_KEY: Final = "matchengine-follows-successor"
#: In the initial metadata of a session's stream: the node takes unary calls on it.  Clients of 0.11.0 wait for it.
CARRIES_CALLS_KEY: Final = "matchengine-carries-calls"


class FailureReason(StrEnum):
    """Values of :data:`REASON_KEY`."""

    NOT_LEADER = "not-leader"
    NO_QUORUM = "no-quorum"
    UNKNOWN_OUTCOME = "unknown-outcome"
    BUSY = "busy"
    OVERLOAD = "overload"
    REFUSED = "refused"
    REJECTED = "rejected"
    STOPPED = "stopped"
    INVALID = "invalid"
    NOT_FOUND = "not-found"
    UNSUPPORTED = "unsupported"
    TOO_LARGE = "too-large"
    WRONG_CLUSTER = "wrong-cluster"


_REASONS: Final = {reason.value: reason for reason in FailureReason}


def failure_metadata(reason: FailureReason, leader_address: str = "") -> tuple[tuple[str, str], ...]:
    """The trailing metadata of a failure; ``leader_address`` may be empty."""
    why = (REASON_KEY, reason.value)
    return (why, (LEADER_KEY, leader_address)) if leader_address else (why,)


def read_reason(metadata: Iterable[tuple[str, str | bytes]] | None) -> FailureReason | None:
    """The reason that a node gave; None for a failure of the transport, or a reason that only newer versions know."""
    return _REASONS.get(_value(metadata, REASON_KEY))


def read_leader(metadata: Iterable[tuple[str, str | bytes]] | None) -> str:
    """The leader's address, or ``""`` when the failure names none."""
    return _value(metadata, LEADER_KEY)


def read_cluster(metadata: Iterable[tuple[str, str | bytes]] | None) -> str:
    """The cluster for which a request is meant, or ``""`` when it names none."""
    return _value(metadata, CLUSTER_KEY)


def is_served_as_predecessor(
    meant: str, metadata: Iterable[tuple[str, str | bytes]] | None, predecessors: Sequence[str]
) -> bool:
    """Whether a cluster with these ``predecessors`` serves a request for the other cluster ``meant``.

    A user's own gRPC client may know no successors, so it is served under the old name.  Ours are refused, and first
    make sure that the old cluster is gone.
    """
    return meant in predecessors and not _value(metadata, FOLLOWS_SUCCESSOR_KEY)


def _value(metadata: Iterable[tuple[str, str | bytes]] | None, wanted: str) -> str:
    for key, value in metadata or ():
        if key == wanted:
            return value if isinstance(value, str) else value.decode("ascii", "replace")
    return ""
