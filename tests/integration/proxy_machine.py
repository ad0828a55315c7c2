"""A network namespace in which nginx and the gateways have the ports of ``ops/nginx.conf``."""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from matchengine.util import system

ROOT = Path(__file__).parents[2]
HERE, MEMBER, CLIENT, PROMETHEUS = "10.0.0.1", "10.0.0.2", "10.0.1.7", "10.0.2.1"
STRANGERS = [f"192.0.2.{number}" for number in range(1, 5)]
WEB_PORTS = (8080, 8082)
MATCHENGINE = (sys.executable, "-m", "matchengine.cli.main")


def in_namespace(scenario):
    """Run ``scenario(stack)`` on a thread with a network of its own, which the processes that it starts share."""

    def run():
        os.unshare(os.CLONE_NEWNET)
        addresses = "".join(f"address add {host} dev lo\n" for host in (HERE, MEMBER, CLIENT, PROMETHEUS, *STRANGERS))
        subprocess.run(["ip", "-batch", "-"], input=f"link set lo up\n{addresses}", text=True, check=True)
        with ExitStack() as stack:
            scenario(stack)

    system.allow_files()  # scenarios fill the limits of connections
    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


def program(name, path, remedy):
    found = shutil.which(name, path=path)
    if found is None:
        pytest.skip(f"{name} is missing: {remedy}")
    return found


def start(stack, ready, *command):
    """A process that has logged ``ready``."""
    process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
    stack.callback(process.terminate)
    log = ""
    for line in process.stderr:
        log += line
        if ready in line:
            ThreadPoolExecutor(1).submit(process.stderr.read)  # a full pipe would stop it
            return process
    pytest.fail(log)


def start_nginx(stack, directory, certificate, changes):
    """With the file as it is, but for its paths, its user, and the ``changes``."""
    nginx = program("nginx", ROOT / "build/nginx/usr/sbin", "`tests/install.sh nginx` unpacks it")
    text = (ROOT / "ops/nginx.conf").read_text()
    temporary = "".join(
        f"{kind}_temp_path {directory};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    )
    for old, new in {
        "/usr/lib/nginx": str(Path(nginx).parents[1] / "lib/nginx"),
        "www-data": "root",
        "/run/": f"{directory}/",
        "/var/log/nginx/error.log": "stderr notice",
        "/etc/matchengine/https": str(certificate),
        "\nhttp {": f"\nhttp {{ {temporary}",
        **changes,
    }.items():
        assert old in text
        text = text.replace(old, new)
    (directory / "nginx.conf").write_text(text)
    start(stack, "start worker process", nginx, "-e", "stderr", "-c", directory / "nginx.conf", "-g", "daemon off;")
