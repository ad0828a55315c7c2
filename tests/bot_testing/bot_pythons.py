"""The Pythons in which the tests run bots: that of the tests, and the oldest and the newest that a bot may have."""

import sys
from pathlib import Path

import pytest

ENVIRONMENTS = Path(__file__).parents[2] / "build" / "bots"
OURS = "ours"
OLDEST = "3.9"
NEWEST = "3.15"
VERSIONS = [OURS, OLDEST, pytest.param(NEWEST, marks=pytest.mark.nightly)]
START_METHODS = ["fork", "spawn", "forkserver"]


def require_python(version: str) -> str:
    """The path of that Python."""
    if version == OURS:
        return sys.executable
    python = ENVIRONMENTS / f"python{version}" / "bin" / "python"
    if not python.exists():
        pytest.skip(f"Python {version} is not installed: tests/install.sh bot-pythons installs it")
    return str(python)
