"""The gRPC services of a node.

:func:`serve` combines groups of services for ``RaftNode``'s ``services`` argument.  The groups
of every node (peers, status, administration, batched reads, health, reflection) always come with it.
"""

from collections.abc import Sequence
from typing import Final, cast

import grpc

from matchengine.replication.host.raft_node import AddServices, RaftNode
from matchengine.replication.server.admin import add_admin
from matchengine.replication.server.checks import strict
from matchengine.replication.server.cluster import add_cluster
from matchengine.replication.server.machine import machine_group
from matchengine.replication.server.reads import add_reads
from matchengine.replication.server.sessions import add_sessions
from matchengine.replication.server.standard_services import add_health, add_reflection
from matchengine.wire import raft_transport_pb2

#: Registered by the node itself; listed for reflection.
_TRANSPORT: Final = raft_transport_pb2.DESCRIPTOR.services_by_name["RaftTransport"].full_name


def serve(*application: AddServices) -> AddServices:
    """Combine the ``application`` service groups with the core services that every node has, into one group.

    The application's services report healthy only on the leader.
    """

    def add(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
        names = [name for group in application for name in _names_from(group, node, server)]
        checked = strict(server)
        core = [*add_cluster(node, checked), *add_admin(node, checked), *add_health(node, checked, names)]
        core += add_reads(node, server)
        add_reflection(server, [*names, *core, _TRANSPORT])
        if node.config.metrics:
            from matchengine.replication.server.monitoring import metrics_port  # noqa: PLC0415 - it imports a web server

            node.add_endpoint(metrics_port(node))
        return [*names, *core]

    return add


def _names_from(group: AddServices, node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    names = cast("Sequence[str] | None", group(node, server))
    if names is None:
        raise TypeError(
            f"services: {getattr(group, '__qualname__', group)} has returned None; "
            'return the full names of the services that it adds, such as ["bank.Bank"]'
        )
    return names


def machine_services(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Add the Sessions and Machine services for a state machine in a SessionMachine, and return their names."""
    checked = strict(server)
    return (*add_sessions(node, checked), *_add_machine(node, checked))


#: Peer, Cluster, RaftAdmin, Reads, health and reflection, without an application.
core_services: Final[AddServices] = serve()

_add_machine: Final = machine_group()
