"""Where the programs of Prometheus are."""

import os
import shutil
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

ROOT = Path(__file__).resolve().parents[2]


def prometheus_tool(name: str) -> str:
    """The path of ``prometheus`` or ``promtool``; without it the test is skipped."""
    unpacked = ROOT / "build" / "prometheus" / "usr" / "bin"
    found = shutil.which(name, path=os.pathsep.join((os.environ.get("PATH", ""), str(unpacked))))
    if found is None:
        pytest.skip(f"{name} is not installed; `tests/install.sh prometheus` unpacks it")
    return found


def samples(page):
    """Value by name and labels."""
    found = {}
    for family in text_string_to_metric_families(page.decode()):
        for sample in family.samples:
            found[sample.name.removeprefix("matchengine_"), *sample.labels.values()] = sample.value
    return found
