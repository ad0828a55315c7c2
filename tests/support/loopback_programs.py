"""Runs a program that uses a client for Binance, so that an address which it has kept is an error and not a request."""

import os
import subprocess
import sys
from pathlib import Path

SOURCES = Path(__file__).resolve().parents[2] / "src"
GUARD = """
import sys
def refuse_other_hosts(event, arguments):
    assert event != "socket.getaddrinfo" or arguments[0] == "127.0.0.1", f"{arguments[0]} is not the test venue"
sys.addaudithook(refuse_other_hosts)
"""


def run_on_loopback(text, directory=None):
    """The completed process."""
    variables = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    variables["PYTHONPATH"] = str(SOURCES)
    command = [sys.executable, "-c", GUARD + text]
    return subprocess.run(
        command, cwd=directory, env=variables, capture_output=True, text=True, timeout=600, check=False
    )
