"""What a release stores of a cluster that was recovered from a lost majority: its new identity, and the former one."""

import json
from functools import partial

import grpc
from exchange_under_test import TIMEOUT_S, Exchange, lines_of, must

from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub


def node_options(engine):
    return f"--id a --data-dir recovered-{engine} --engine {engine} --profile fast"


def write(folder, engine):
    with Exchange(folder) as exchange:
        exchange.start_node(f"{node_options(engine)} --bootstrap")
        must(exchange.call("instrument add ACME --tick 1 --lot 1"))
        must(exchange.call("submit ACME sell 5 100 --id before"))
    with Exchange(folder) as exchange:
        peers = [{"id": "a", "address": exchange.address}]
        (folder / f"recovered-{engine}" / "peers.json").write_text(json.dumps(peers))
        exchange.start_node(node_options(engine))
        must(exchange.call("submit ACME sell 7 101 --id after"))


def directory(exchange, engine):
    exchange.start_node(node_options(engine))
    yield "book", lines_of(must(exchange.call("book ACME --json")))
    with grpc.insecure_channel(exchange.address) as channel:
        status = ClusterStub(channel).Status(StatusRequest(), timeout=TIMEOUT_S)
    assert status.predecessors
    yield "identities", [status.cluster_id, *status.predecessors]


KINDS = {
    "recovered directory": partial(directory, engine="matchengine"),
    "recovered directory of hashicorp": partial(directory, engine="hashicorp"),
}
