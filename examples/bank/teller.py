"""Deposits one cent a thousand times, with nothing but gRPC: python teller.py"""

import json
import time
import uuid

import grpc
from bank_pb2 import Account, Payment
from bank_pb2_grpc import BankStub
from grpc import StatusCode

NODES = "ipv4:127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"
OPTIONS = [
    ("grpc.service_config", json.dumps({"loadBalancingConfig": [{"round_robin": {}}]})),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # A frozen node closes no connection, so only an unanswered ping takes it out of the rotation.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
]
TEMPORARY = {StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED, StatusCode.CANCELLED, StatusCode.RESOURCE_EXHAUSTED}


def call(method, request):
    """Repeats the same request, and ends while the bank still remembers its id."""
    give_up = time.monotonic() + 50
    while True:
        try:
            return method(request, timeout=5, wait_for_ready=True)
        except grpc.RpcError as error:
            if error.code() not in TEMPORARY or time.monotonic() > give_up:
                raise
            time.sleep(0.1)


with grpc.insecure_channel(NODES, OPTIONS) as channel:
    bank = BankStub(channel)
    for _ in range(1000):
        call(bank.Deposit, Payment(request_id=str(uuid.uuid4()), account="alice", cents=1))
    print("alice has", call(bank.GetBalance, Account(account="alice")).cents, "cents")
