"""The exchange and its gateways, with default settings, at a round trip of 80 ms with 1 % loss in each direction."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

RUN = Path(__file__).with_name("distant_run.py")
MAX_GAP_S = 15

pytestmark = [pytest.mark.nightly, pytest.mark.usefixtures("namespaces", "go_programs")]


@pytest.mark.parametrize("backend", ["matchengine", "hashicorp"])
def test_commits_continue_through_bursts_a_lost_machine_and_a_join(backend, tmp_path):
    if shutil.which("dnsmasq") is None:
        pytest.skip("dnsmasq is not installed: tests/install.sh dnsmasq")
    environment = {**os.environ, "PYTHONPATH": str(RUN.parents[1] / "support")}
    command = [sys.executable, RUN, backend, tmp_path]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    print(done.stderr, done.stdout)
    for log in sorted(tmp_path.glob("*.log")):
        print(f"--- {log.name}", log.read_text()[-3000:], sep="\n")
    assert done.returncode == 0

    found = json.loads(done.stdout)
    assert not any(found["lost"].values())
    assert not any(found["doubled"].values())
    assert not found["errors"]["bursts"]
    assert found["longest_gap_s"] <= MAX_GAP_S
