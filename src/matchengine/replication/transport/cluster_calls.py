"""Tags calls with their cluster's id, so that a node of another cluster at the same address refuses them.

The id travels in gRPC metadata, which HashiCorp's nodes ignore.  Calls without an id are served.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol, cast

import grpc

from matchengine.replication.contracts.failures import (
    CLUSTER_KEY,
    FOLLOWS_SUCCESSOR_KEY,
    FailureReason,
    failure_metadata,
    is_served_as_predecessor,
    read_cluster,
)
from matchengine.util import real_time

#: This method is always served, because callers use it to find out which cluster a node belongs to.
_STATUS: Final = "/matchengine.v1.Cluster/Status"
#: The services through which a new node joins a cluster and learns the cluster's id.
_RAFT: Final = "/RaftTransport/"
_JOINING: Final = (_RAFT, "/RaftAdmin/")
_FOLLOWS_SUCCESSOR: Final = (FOLLOWS_SUCCESSOR_KEY, "1")


def for_cluster(channel: grpc.aio.Channel, cluster_id: Callable[[], str]) -> grpc.aio.Channel:
    """Wrap ``channel`` so that each call carries the current result of ``cluster_id``, unless that is empty."""
    return cast("grpc.aio.Channel", _NamingChannel(channel, cluster_id))


class _NamingChannel:
    """Adds the cluster id to calls.  An interceptor would route every call and message through an extra task."""

    def __init__(self, channel: grpc.aio.Channel, cluster_id: Callable[[], str]) -> None:
        self._channel = channel
        self._cluster_id = cluster_id
        for kind in ("unary_unary", "unary_stream", "stream_unary", "stream_stream"):
            setattr(self, kind, partial(self._method, getattr(channel, kind)))

    def _method(self, make: Callable[..., Any], *arguments: Any, **options: Any) -> Callable[..., Any]:
        return partial(self._call, make(*arguments, **options))

    def _call(self, method: Callable[..., Any], *arguments: Any, metadata: Any = None, **options: Any) -> Any:
        # Also without an identity, because the messages of a stream of reads may name one later.
        metadata = (*(metadata or ()), _FOLLOWS_SUCCESSOR)
        if cluster_id := self._cluster_id():
            metadata = (*metadata, (CLUSTER_KEY, cluster_id))
        if options.get("timeout") is not None:
            # gRPC adds the timeout to time.time(), which a test may have patched, and compares that with the real time.
            options["timeout"] += -time.time() + real_time.time_ns() / 1e9
        return method(*arguments, metadata=metadata, **options)

    def __getattr__(self, name: str) -> Any:
        """Delegate all other attributes to the channel."""
        return getattr(self._channel, name)


class Identified(Protocol):
    """A node that knows the identity of its cluster, or ``""``, and those from before its recoveries."""

    @property
    def cluster_id(self) -> str: ...

    @property
    def predecessors(self) -> tuple[str, ...]: ...


class OtherClusters(grpc.GenericRpcHandler):
    """Refuses calls meant for a cluster other than that of ``node``; must be added before all services.

    The exceptions are Status, and the services for joining while this node has no cluster id.  While
    ``is_lone_founder()``, Raft's calls go on to the backend, which refuses them too, but learns who has sent them.
    """

    def __init__(self, node_id: str, node: Identified, is_lone_founder: Callable[[], bool]) -> None:
        self._node_id = node_id
        self._node = node
        self._is_lone_founder = is_lone_founder

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        """A handler that refuses the call, or None to leave the call to the services."""
        method, own = handler_call_details.method, self._node.cluster_id
        metadata = handler_call_details.invocation_metadata
        meant = read_cluster(metadata)
        if meant in ("", own) or method == _STATUS or (not own and method.startswith(_JOINING)):
            return None
        if method.startswith(_RAFT):
            is_let_through = self._is_lone_founder()
        else:
            is_let_through = is_served_as_predecessor(meant, metadata, self._node.predecessors)
        if is_let_through:
            return None
        return grpc.stream_stream_rpc_method_handler(partial(_refuse, not_of_cluster(self._node_id, own, meant)))


def not_of_cluster(node_id: str, own: str, meant: str) -> str:
    """The error text with which a node of cluster ``own`` refuses a request for cluster ``meant``."""
    standing = f"belongs to cluster {own}, not to" if own else "has not joined cluster"
    return f"node {node_id} {standing} {meant[:16]}"


async def _refuse(text: str, _requests: Any, context: grpc.aio.ServicerContext[Any, Any]) -> None:
    # UNAVAILABLE makes a client try another node, as if this one were down.
    await context.abort(grpc.StatusCode.UNAVAILABLE, text, failure_metadata(FailureReason.WRONG_CLUSTER))
