"""What a node does if its service manager cannot be reached."""

from pathlib import Path

import pytest

from matchengine.replication.host.run_node import STOPPING, tell_manager


def test_a_manager_that_cannot_be_reached_keeps_no_node_from_stopping(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """As in a container that got the variable, but not the socket."""
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    tell_manager(STOPPING)
    (line,) = caplog.messages
    assert line == f"the service manager cannot be told STOPPING=1 at {tmp_path / 'notify'}: No such file or directory"
