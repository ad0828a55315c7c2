"""A node under a service manager: it says when it is ready and when it stops, and reads its settings again."""

import os
import signal
import socket

import pytest
from tests.integration.conftest import TIMEOUT_S

from waiting import until

pytestmark = pytest.mark.ci


@pytest.fixture
def manager(tmp_path, monkeypatch):
    """What systemd listens on."""
    path = tmp_path / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listening:
        listening.bind(str(path))
        listening.settimeout(TIMEOUT_S)
        monkeypatch.setenv("NOTIFY_SOCKET", str(path))
        yield listening


def test_a_node_notifies_its_manager_and_reloads(tmp_path, start_node, manager):
    settings = tmp_path / "node.toml"
    settings.write_text('log_level = "warning"\n')
    node = start_node("nodeA", "--bootstrap", "--config", settings)
    assert manager.recv(100) == b"READY=1"
    assert node.role()

    settings.write_text('log_level = "info"\nmetrics = "127.0.0.1:1"\n')
    os.kill(node.pid, signal.SIGHUP)
    until(lambda: "take effect when the node starts again: metrics" in node.log.read_text(), "the settings are read")
    assert "the log level is info" in node.log.read_text()

    settings.write_text("colour = 3\n")
    os.kill(node.pid, signal.SIGHUP)
    until(lambda: "the settings cannot be read, and stay as they are" in node.log.read_text(), "they are refused")

    assert node.stop() == 0
    assert manager.recv(100) == b"STOPPING=1"
