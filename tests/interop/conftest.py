"""Clusters that end with their test, and the Go tools."""

import subprocess

import pytest
from words_cluster import TIMEOUT_S, OperationError, WordsCluster

from command_line import run_here


@pytest.fixture
def cluster(tmp_path, go_programs):
    """No node yet; what was started is killed at the end."""
    cluster = WordsCluster(tmp_path, go_programs)
    yield cluster
    cluster.close()


@pytest.fixture
def raftadmins(go_programs):
    """By kind of leader, the ``raftadmin`` of the other kind: runs one command at that leader; OperationError."""
    return _raftadmins(go_programs["go"])


@pytest.fixture
def raftadmins_of_the_day(go_programs):
    """The same with Go's of the version that raft-grpc-example has pinned all the time."""
    return _raftadmins(go_programs["raftadmin-1.2.0"])


def _raftadmins(directory):
    def ours(node, *arguments):
        done = run_here("raftadmin", node.address, *arguments)
        return _said(done.code, done.err)

    def theirs(node, *arguments):
        command = [str(directory / "raftadmin"), node.address, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        return _said(done.returncode, done.stderr)

    return {"go": ours, "py": theirs}


def _said(code, text):
    if code or "error:" in text:
        raise OperationError(text)
    return text


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """A test that fails shows the end of its nodes' logs."""
    outcome = yield
    cluster = getattr(item, "funcargs", {}).get("cluster")
    if cluster is not None and call.when == "call" and call.excinfo is not None:
        outcome.get_result().sections.append(("logs of the nodes", cluster.last_words()))
