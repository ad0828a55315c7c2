"""The exchange and its gateways, with default settings, at a round trip of 80 ms with 1 % loss in each direction.

A FIX client, a web client and a direct client trade throughout these steps:

1. Two bursts of 40,000 orders.
2. The name server stops answering, and the leader's host goes silent.
3. The name server returns, and a new node joins during a third burst.

All three clients must trade after each step, and 15 s must never pass without an acknowledged order.  At the end, the
journal must have every acknowledged order, and no order twice.
"""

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
