"""Waits until a running exchange has raised its feature level."""

import grpc
from exchange_under_test import TIMEOUT_S

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.v1.cluster_pb2 import FeatureLevels, StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

NEWEST = FeatureLevels(library=NEWEST_LIBRARY_LEVEL, machine=NEWEST_LEVEL)


def wait_for_newest_level(exchange):
    with grpc.insecure_channel(exchange.address) as channel:
        status = ClusterStub(channel).Status
        exchange.until(lambda: status(StatusRequest(), timeout=TIMEOUT_S).active_levels == NEWEST, exchange.node)
