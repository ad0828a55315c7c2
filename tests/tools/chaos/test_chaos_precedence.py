"""On a saturated machine, the nodes of a chaos run get the processors before their clients do."""

import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from matchengine.cluster.processes import ChildProcess
from matchengine.tools.chaos.nodes import Place

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]


@pytest.fixture
def place(tmp_path):
    place = SimpleNamespace(process=ChildProcess("n1-1", ["cat"], tmp_path / "n1-1.log"))
    yield place
    place.process.kill()


def session_nice(pid):
    return int(Path(f"/proc/{pid}/autogroup").read_text().split()[-1])


def test_a_node_has_precedence_after_each_start(place):
    has_session_shares = Path("/proc/self/autogroup").exists()
    for _ in range(2):
        Place.start(place)
        assert os.getpriority(os.PRIO_PROCESS, place.process.pid) < os.getpriority(os.PRIO_PROCESS, 0)
        if has_session_shares:
            # A new session starts at 0.  The test's own process may have no such value, as under a bare init.
            assert session_nice(place.process.pid) < 0
        place.process.kill()


def test_a_node_starts_also_where_precedence_is_refused(place, monkeypatch):
    monkeypatch.setattr(os, "setpriority", Mock(side_effect=PermissionError))
    monkeypatch.setattr(Path, "write_text", Mock(side_effect=PermissionError))
    Place.start(place)
    assert place.process.running and place.is_expected_up
