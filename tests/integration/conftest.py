"""Nodes in processes of their own, and the command line."""

import os
import subprocess
from pathlib import Path

import pytest
from page_session import PageSession
from running_nodes import SOURCES, TIMEOUT_S, RunningNode  # noqa: F401 - tests import them from here

from command_line import Finished, run_here
from git_history import PREVIOUS, RELEASES, files_at, program_at
from go_programs import build
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import PROGRAM, free_addresses

COMMAND = [*PROGRAM]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(SOURCES)}


def run_process(*arguments):
    """Run a command as its users do."""
    done = subprocess.run(
        [*COMMAND, *map(str, arguments)], env=ENVIRONMENT, capture_output=True, text=True, timeout=240, check=False
    )
    return Finished(done.returncode, done.stdout, done.stderr)


@pytest.fixture
def start_node(tmp_path):
    """Starts nodes; whatever still runs is killed at the end."""
    running = []

    def start(node_id="nodeA", *options, address=None, **settings):
        running.append(RunningNode(node_id, address or free_addresses(1)[0], tmp_path, *options, **settings))
        running[-1].start()
        return running[-1]

    yield start
    for node in running:
        node.kill()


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
def sources_of(tmp_path_factory):
    """Gives the sources of the release with a version."""
    return lambda version: program_at(RELEASES[version], tmp_path_factory)


@pytest.fixture
def previous_sources(request, engine, sources_of, tmp_path_factory):
    """The sources of the previous release, with its own Go program if the test's ``engine`` needs one."""
    if engine != ClusterEngine.HASHICORP:
        return sources_of(PREVIOUS)
    request.getfixturevalue("go_programs")
    checkout = files_at(RELEASES[PREVIOUS], tmp_path_factory, ".")
    build(checkout / "build" / "engine", "./cmd/matchengine-hashicorp", module=checkout / "engines" / "hashicorp")
    return checkout / "src"
