"""Files of settings that the pages show are accepted by the programs that read them."""

import shutil
import subprocess

import pytest
from prometheus_tools import prometheus_tool
from tests.docs.page_blocks import ROOT, run_by

from matchengine.replication.storage.peers_file import parse_peers


def test_a_node_takes_its_peers():
    (peers,) = run_by(__file__, "docs/guides/recovery.md")
    assert [server.id for server in parse_peers(peers.text.encode()).servers] == ["nodeA"]


@pytest.mark.ci
def test_prometheus_takes_its_settings(tmp_path):
    (settings,) = run_by(__file__, "docs/guides/monitoring.md")
    (tmp_path / "prometheus.yml").write_text(settings.text)
    shutil.copy(ROOT / "ops" / "alerts.yml", tmp_path)
    command = [prometheus_tool("promtool"), "check", "config", tmp_path / "prometheus.yml"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
