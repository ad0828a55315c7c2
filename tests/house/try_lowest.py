"""Run tests with the lowest version of every package that pyproject.toml allows users to have: ``make lowest``.

Before that, run the demonstration with only protobuf, and then only grpcio, at its lowest.  The installer chooses the
other versions, as it does for a user who has pinned that one package.
"""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VENV = ROOT / "build" / "lowest"
PYTHON = VENV / "bin" / "python"
ENVIRONMENT = {**os.environ, "MATCHENGINE_COMPILE": "0", "PYTHONDONTWRITEBYTECODE": ""}
#: The generated code of other packages checks the versions of these at its import.
PINNED_ALONE = ("grpcio", "protobuf")
TOOLS = (
    "anyio",
    "hypothesis",
    "ipykernel",
    "nbclient",
    "polars",
    "pytest",
    "pytest-timeout",
    "pytest-xdist",
    "websockets",
)
#: Between them, these use every such package as the program does.
TESTS = (
    "tests/book/test_order_book.py",
    "tests/cli",
    "tests/data/test_archive.py",
    "tests/data/test_frames.py",
    "tests/data/test_frames_of_a_cluster.py",
    "tests/data/test_polars_and_pandas.py",
    "tests/docs/test_notebook.py",
    "tests/examples/test_fastapi_store.py",
    "tests/examples/test_words.py",
    "tests/export/test_kafka.py::test_the_records_have_exact_values_in_the_fields_of_the_manual",
    "tests/export/test_postgres.py::test_the_tables_have_exact_values",
    "tests/integration/test_node_command.py",
    "tests/monitoring",
    "tests/replication/auth/test_cert_command.py",
    "tests/gateways/web/test_connection_limits.py",
    "tests/gateways/web/test_server.py",
    "tests/replication/server",
    "tests/gateways/web/test_web_command.py",
    "tests/gateways/web/test_web_gateway.py",
    # An old gRPC ignores the options that it does not know, so these check its timeouts, limits and reconnections.
    "tests/integration/test_slow_links.py",
    "tests/replication/admission",
    "tests/replication/auth/test_handshakes.py",
    "tests/replication/client/test_dead_connections.py",
    "tests/replication/client/test_failover.py",
    "tests/replication/client/test_size_limits.py",
    "tests/replication/client/test_slow_handshakes.py",
    "tests/replication/transport",
)


def lowest() -> list[str]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    allowed = {
        *project["dependencies"],
        *(each for extra in project["optional-dependencies"].values() for each in extra),
    }
    return sorted(each.replace(">=", "==") for each in allowed)


def install(*requirements: str) -> None:
    """Make a fresh environment with this package and the requirements."""
    print("make: installing", *requirements, flush=True)
    subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", VENV], check=True)
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", "--python", PYTHON]
    subprocess.run([*pip, "install", "--no-compile", *requirements, "-e", ROOT], check=True, env=ENVIRONMENT)


def try_alone(pin: str) -> None:
    install(pin)
    imports = "from matchengine import BlockingClient, Client, ExchangeClient, Node"
    subprocess.run([PYTHON, "-c", imports], check=True, env=ENVIRONMENT)
    subprocess.run([PYTHON, "-m", "matchengine", "demo", "--seconds=2", "--rate=200"], check=True, env=ENVIRONMENT)


def main() -> int:
    pins = {each.partition("==")[0]: each for each in lowest()}
    for name in PINNED_ALONE:
        try_alone(pins[name])
    install(*lowest(), *TOOLS)
    # Old versions warn of what newer ones of other packages have deprecated.  The tools of other tests are not here.
    options = ["-q", "-n", "3", "-m", "not nightly", "--no-skips", "-W", "ignore::DeprecationWarning"]
    return subprocess.run([PYTHON, "-m", "pytest", *options, *TESTS], cwd=ROOT, env=ENVIRONMENT, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
