"""Nodes in processes of their own, and the command line."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import grpc
import pytest
from page_session import PageSession

from command_line import Finished, run_here
from git_history import program_at
from matchengine.cluster.processes import free_addresses
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

SOURCES = Path(__file__).resolve().parents[2] / "src"
COMMAND = [sys.executable, "-m", "matchengine.cli.main"]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(SOURCES)}
TIMEOUT_S = 120
#: The last commit without feature levels, the last one with library level 1, and the last ones with machine levels 0 to
#: 6.
OLD = "2d6f9aa912c35c814527625b097a97467e63c33f"
LEVEL_1 = "5598f0a55c97c83ebed70f48c29801aada42b6cc"
MACHINE_LEVEL_0 = "d258c258606804e37ccc997506f12a34987bc01f"
MACHINE_LEVEL_1 = "d12be9bad5c6220789b7e322c6f724c3a89cf3b7"
MACHINE_LEVEL_2 = "bebd198c91e10f2539f6ac502648059444bcb8c5"
MACHINE_LEVEL_3 = "f451d7988c4e7e02fa6cb189b844df8235f6f886"
MACHINE_LEVEL_4 = "1032d462def32e8355059e67c2bdf38fa22e9b91"
MACHINE_LEVEL_5 = "fd111407b5c82956097565a5d10e42b3fe0aaeb1"
MACHINE_LEVEL_6 = "7f92ef4c4c8b34ae5e505a8c9f915e539a7ae304"


def run_process(*arguments):
    """Run a command as its users do."""
    done = subprocess.run(
        [*COMMAND, *map(str, arguments)], env=ENVIRONMENT, capture_output=True, text=True, timeout=240, check=False
    )
    return Finished(done.returncode, done.stdout, done.stderr)


def until(check, what):
    """Poll ``check`` until it gives something, or fail."""
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        found = check()
        if found:
            return found
        time.sleep(0.05)
    raise AssertionError(f"not within {TIMEOUT_S} s: {what}")


class RunningNode:
    """``matchengine node`` on a free port."""

    def __init__(self, directory, node_id, address, *more):
        self.id, self.address, self.directory = node_id, address, directory
        self.log = directory / f"{node_id}.err"
        arguments = ["node", "--id", node_id, "--address", address, "--data-dir", str(directory / node_id), *more]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([*COMMAND, *arguments], env=ENVIRONMENT, stderr=log)

    def role(self):
        with grpc.insecure_channel(self.address) as channel:
            try:
                return ClusterStub(channel).Status(StatusRequest(), timeout=1).role
            except grpc.RpcError:
                return ""

    def leads(self):
        until(lambda: self.role() == "leader", f"{self.id} leads\n{self.log.read_text()}")
        return self

    def stop(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        return self.ended()

    def ended(self):
        return self.process.wait(TIMEOUT_S)


@pytest.fixture
def start_node(tmp_path):
    """Starts nodes; whatever still runs is killed at the end."""
    running = []

    def start(node_id="nodeA", *more, address=None):
        node = RunningNode(tmp_path, node_id, address or free_addresses(1)[0], *more)
        running.append(node)
        return node

    yield start
    for node in running:
        node.process.kill()
        node.process.wait()


@pytest.fixture
def run_blocks(tmp_path):
    """Runs blocks of a page to their end, in a new directory.  What they start ends with the test."""
    running = []

    def start(blocks, addresses=None, last=""):
        directory = tmp_path / f"{Path(blocks[0].page).stem}-{blocks[0].line}"
        directory.mkdir()
        running.append(PageSession(blocks, directory, addresses or {}, last))
        running[-1].check()
        return running[-1]

    yield start
    for session in reversed(running):
        session.end()


@pytest.fixture
def matchengine():
    """Runs one command to its end."""
    return run_here


@pytest.fixture
def matchengine_process():
    """The same in a process of its own."""
    return run_process


@pytest.fixture(scope="session")
def old_program(tmp_path_factory):
    """The sources of the last program without levels."""
    return program_at(OLD, tmp_path_factory)


@pytest.fixture(scope="session")
def level_1_program(tmp_path_factory):
    """The sources of the last program with library level 1."""
    return program_at(LEVEL_1, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_0_program(tmp_path_factory):
    """The sources of the last program without machine levels."""
    return program_at(MACHINE_LEVEL_0, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_1_program(tmp_path_factory):
    """The sources of the last program with machine level 1."""
    return program_at(MACHINE_LEVEL_1, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_2_program(tmp_path_factory):
    """The sources of the last program with machine level 2."""
    return program_at(MACHINE_LEVEL_2, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_3_program(tmp_path_factory):
    """The sources of the last program with machine level 3."""
    return program_at(MACHINE_LEVEL_3, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_4_program(tmp_path_factory):
    """The sources of the last program with machine level 4."""
    return program_at(MACHINE_LEVEL_4, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_5_program(tmp_path_factory):
    """The sources of the last program with machine level 5."""
    return program_at(MACHINE_LEVEL_5, tmp_path_factory)


@pytest.fixture(scope="session")
def machine_level_6_program(tmp_path_factory):
    """The sources of the release with level 3.6."""
    return program_at(MACHINE_LEVEL_6, tmp_path_factory)
