"""A node of the program that Python imports, which may be a release, with its commands and its web gateway."""

import contextlib
import http.client
import json
import os
import shlex
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import parse_qsl

import grpc

import matchengine
from command_line import run_here
from matchengine.cluster.processes import free_addresses
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from signed_requests import Key, rest_request

COMMAND = [sys.executable, "-m", "matchengine.cli.main"]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(Path(matchengine.__file__).parents[1])}
TIMEOUT_S = 120


def lines_of(done):
    """The lines of JSON that a command has printed."""
    return [json.loads(line) for line in done.out.splitlines()]


def must(done):
    assert done.code == 0, done.out + done.err
    return done


def get(address, path, method="GET", **headers):
    """Status and body of an answer over HTTP."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Exchange(contextlib.ExitStack):
    """Processes that work in ``directory``, and end with the block."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.address, self.metrics, self.order_entry, self.web, self.follower = free_addresses(5)

    def start(self, line, program=COMMAND, **more):
        with (self.directory / "log").open("ab") as log:
            process = subprocess.Popen(
                [*program, *line.split()], env=ENVIRONMENT, cwd=self.directory, stderr=log, **more
            )
        self.enter_context(process)
        self.callback(process.terminate)
        return process

    def until(self, check, process):
        """Poll until ``check`` holds; it is false or cannot connect before."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            with contextlib.suppress(ConnectionError, grpc.RpcError):
                if check():
                    return
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0.05)
                break
        raise AssertionError(f"{process.args} is not ready:\n{(self.directory / 'log').read_text()}")

    def start_node(self, options, program=COMMAND):
        self.node = self.start(f"node --address {self.address} {options}", program)
        self.until(self._leads, self.node)

    def _leads(self):
        # Not by `cluster status`, which would also call the address that a stored directory remembers.
        with grpc.insecure_channel(self.address, [("grpc.use_local_subchannel_pool", 1)]) as channel:
            return ClusterStub(channel).Status(StatusRequest(), timeout=TIMEOUT_S).role == "leader"

    def start_web(self):
        gateway = self.start(f"web --listen {self.web} --addresses {self.address}")
        self.until(lambda: get(self.web, "/api/v3/ping")[0] == 200, gateway)

    def up(self, file, program=COMMAND):
        """Let ``matchengine up`` start the nodes and the gateways; returns its first line."""
        self.node = self.start(f"up {file} --json", program, stdout=subprocess.PIPE)
        line = self.node.stdout.readline()
        assert line, (self.directory / "log").read_text()
        ready = json.loads(line)
        self.address = ready["nodes"][0]
        self.web = ready["web"]
        return ready

    def run(self, line):
        """Run a command; ``@`` is the node's address."""
        with contextlib.chdir(self.directory):
            return run_here(*shlex.split(line.replace("@", self.address)))

    def call(self, line):
        """Run a command that calls the node."""
        return self.run(f"{line} --addresses @")

    def request(self, line, key=None):
        """Status and JSON of the answer to ``METHOD PATH QUERY``, which is signed if there is a ``key``."""
        method, path, query = (*line.split(), "")[:3]
        values = dict(parse_qsl(query, keep_blank_values=True))
        if key:
            key = Key(key["apiKey"], key["secret"])
            values["recvWindow"] = 60_000
        response = rest_request(method, path, key, **values).send(self.web)
        return response.status, response.body
