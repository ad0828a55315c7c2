"""Machines that differ from ours: one with a proxy in the environment, and one without the calls of Linux."""

import socket
import subprocess
import sys

import pytest

from matchengine.cluster.processes import free_addresses
from waiting import until

pytestmark = pytest.mark.ci

WITHOUT_LINUX = """
import os, socket
for name in "posix_fallocate fdatasync memfd_create sched_getaffinity sched_setaffinity pidfd_open eventfd".split():
    vars(os).pop(name, None)
os.process_cpu_count = os.cpu_count  # as Python does without sched_getaffinity
for name in "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_INFO TCP_QUICKACK TCP_CORK SO_PEERCRED".split():
    vars(socket).pop(name, None)
import matchengine.cli.web, matchengine.gateways.web.serving
from matchengine.cli.main import main
raise SystemExit(main())
"""


def test_a_proxy_in_the_environment_gets_no_call(start_node, matchengine, monkeypatch):
    node = start_node("nodeA", "--bootstrap").leads()
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.setblocking(False)
        for name in ("no_proxy", "no_grpc_proxy"):
            monkeypatch.delenv(name, raising=False)
        for name in ("grpc_proxy", "https_proxy", "http_proxy"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{proxy.getsockname()[1]}")
        assert matchengine("cluster", "status", "--addresses", node.address).code == 0
        with pytest.raises(BlockingIOError):
            proxy.accept()


def test_a_node_keeps_its_orders_without_the_calls_of_linux(tmp_path, matchengine):
    address, order_entry = free_addresses(2)
    options = ["--id", "a", "--address", address, "--order-entry", order_entry, "--data-dir", tmp_path / "a"]
    command = [sys.executable, "-c", WITHOUT_LINUX, "node", *options, "--bootstrap", "--until-eof"]
    for steps in (["instrument add ACME", "submit ACME buy 5 10 --id 7"], ["order 7"]):
        with subprocess.Popen(command, stdin=subprocess.PIPE) as node:
            until(lambda: matchengine("cluster", "status", "--addresses", address).code == 0, "the node leads")
            for step in steps:
                assert matchengine(*step.split(), "--addresses", address).code == 0
        assert node.returncode == 0
