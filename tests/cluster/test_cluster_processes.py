"""Throw-away directories and node processes, without nodes."""

import contextlib
import os
import socket
import subprocess
import sys
from unittest.mock import AsyncMock

import grpc
import pytest

from matchengine.cluster import directories, local, processes
from matchengine.cluster.directories import file_system, work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.errors import ClusterError, MatchEngineError
from matchengine.replication.client.nodes.connecting import LeaderFinder


def test_a_work_directory_is_new_and_goes_away(tmp_path):
    with work_directory(tmp_path) as directory:
        assert directory.parent == tmp_path
        (directory / "data").mkdir()
        (directory / "data" / "file").write_text("x")
    assert list(tmp_path.iterdir()) == []


def test_a_work_directory_is_on_a_disk(monkeypatch, tmp_path):
    monkeypatch.setattr(directories.tempfile, "gettempdir", lambda: "/dev/shm")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(directories, "file_system", lambda path: "tmpfs" if str(path) == "/dev/shm" else "ext4")
    with work_directory(None) as directory:
        assert directory.parent == tmp_path
    monkeypatch.setattr(directories, "file_system", lambda path: "tmpfs")
    with pytest.raises(ClusterError, match="--work-dir"), work_directory(None):
        pass


def test_a_named_work_directory_must_be_usable(monkeypatch, tmp_path):
    with pytest.raises(ClusterError, match="none: No such file or directory"), work_directory(tmp_path / "none"):
        pass
    monkeypatch.setattr(directories, "file_system", lambda path: "tmpfs")
    with pytest.raises(ClusterError, match=r"is in memory \(tmpfs\)"), work_directory(tmp_path):
        pass


def test_the_innermost_mount_decides(monkeypatch, tmp_path):
    mounts = tmp_path / "mounts"
    mounts.write_text(f"a / ext4 rw 0 0\nb {tmp_path}/in tmpfs rw 0 0\nc {tmp_path}/inner xfs rw 0 0\n")
    with mounts.open("ab") as file:
        file.write(b"d %b/my\\040\xff ramfs rw 0 0\n" % os.fsencode(tmp_path))
    monkeypatch.setattr(directories, "_MOUNTS", mounts)
    assert file_system(tmp_path) == "ext4"
    assert file_system(tmp_path / "in" / "side") == "tmpfs"
    assert file_system(tmp_path / os.fsdecode(b"my \xff") / "side") == "ramfs"
    monkeypatch.setattr(directories, "_MOUNTS", tmp_path / "none")
    assert file_system(tmp_path) == ""


def test_no_address_is_given_out_twice():
    one_by_one = [free_addresses(1)[0] for _ in range(300)]
    assert len(set(one_by_one)) == 300


@pytest.mark.ci
def test_processes_that_start_at_the_same_port_get_different_addresses():
    program = f"""
from matchengine.cluster import processes
processes._position = processes.count({next(processes._position)})
print(*processes.free_addresses(5))
"""
    environment = processes._environment()
    outputs = [subprocess.check_output([sys.executable, "-c", program], env=environment) for _ in range(2)]
    assert len({address for output in outputs for address in output.split()}) == 10


def test_an_address_in_use_is_passed_over():
    with contextlib.ExitStack() as taken:
        for address in free_addresses(20):
            following = int(address.rpartition(":")[2]) + 20
            with contextlib.suppress(OSError):
                taken.enter_context(socket.socket()).bind(("127.0.0.1", following))
        found = free_addresses(5)
        for address in found:
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", int(address.rpartition(":")[2])))


def test_free_addresses_are_free_and_different():
    addresses = free_addresses(5)
    assert len(set(addresses)) == 5
    for address in addresses:
        host, port = address.split(":")
        with socket.socket() as one:
            one.bind((host, int(port)))


def test_a_process_that_was_never_started_can_be_killed(tmp_path):
    process = NodeProcess("a", "127.0.0.1:1", tmp_path, bootstrap=True)
    assert not process.running
    assert process.last_words() == ""
    process.kill()


@pytest.mark.ci
async def test_a_node_that_ends_by_itself_is_an_error_with_its_last_words(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "node_command", lambda *_, **__: ["/bin/sh", "-c", "echo no luck >&2; exit 3"])

    cluster = LocalCluster(2, tmp_path)
    try:
        with pytest.raises(ClusterError, match=r"(?s)node\d has ended by itself.*no luck"):
            await cluster.start()
    finally:
        await cluster.stop()


@pytest.mark.parametrize(
    "error",
    [MatchEngineError("no room"), grpc.aio.AioRpcError(grpc.StatusCode.ABORTED, None, None, "no room")],
    ids=["refusal", "grpc"],
)
async def test_a_change_that_keeps_failing_quotes_the_last_error(tmp_path, monkeypatch, error):
    monkeypatch.setattr(local, "STEP_S", 0.05)
    monkeypatch.setattr(processes, "node_command", lambda *_, **__: ["/bin/sleep", "60"])
    monkeypatch.setattr(LeaderFinder, "find", AsyncMock())

    cluster = LocalCluster(1, tmp_path)
    cluster.admin = AsyncMock(add_nonvoter=AsyncMock(side_effect=error))
    cluster.nodes[0].start()
    try:
        with pytest.raises(ClusterError, match=r"(?s)waiting until new gets the log.*last failed call.*no room"):
            await cluster.add_nonvoter(NodeProcess("new", *free_addresses(1), tmp_path, bootstrap=False))
    finally:
        await cluster.stop()


@pytest.mark.ci
async def test_waiting_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(local, "STEP_S", 0.05)
    monkeypatch.setattr(processes, "node_command", lambda *_, **__: ["/bin/sleep", "60"])

    cluster = LocalCluster(1, tmp_path)
    try:
        with pytest.raises(ClusterError, match="waiting until a node leads"):
            await cluster.start()
    finally:
        await cluster.stop()
    assert not cluster.nodes[0].running
