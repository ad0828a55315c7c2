"""Runs pytest as a project that has installed the package does."""

import os
import subprocess
import sys
import tomllib

from tests.docs.page_blocks import ROOT

ENTRY_POINTS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]


def run_pytest(directory, *options, **files):
    """Its output, with this plugin and no other one."""
    for name, text in files.items():
        (directory / f"{name}.py").write_text(text)
    plugin = ENTRY_POINTS["pytest11"]["matchengine"]
    command = [sys.executable, "-m", "pytest", "-q", "-W", "error", "-p", plugin, *options]
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, timeout=600, check=False)
    return done.stdout.decode()
