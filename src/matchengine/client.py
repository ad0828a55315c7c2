"""Clients of a cluster, which find the leader and have each command executed exactly once.

Clients of gRPC services of your own find the leader with :func:`channel_target` and :func:`leader_options`, which make
one channel for all nodes, and :func:`may_retry`.
"""

from matchengine import compat
from matchengine.replication.client.client import Client, MachineClient
from matchengine.replication.client.grpc_calls import may_retry
from matchengine.replication.client.leader_finder import channel_target, leader_options

__all__ = ["Client", "MachineClient", "channel_target", "leader_options", "may_retry"]
compat.keep_moved(__name__)
