"""The commands of ``ops/compose.yaml``, run as processes of this machine, and on request in their containers."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from tests.docs.page_blocks import ROOT, run_by
from tests.integration.conftest import COMMAND, ENVIRONMENT
from tests.integration.repeated_orders import check_repeated_orders

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.server.keys import read_keys
from signed_requests import rest_request
from waiting import until

pytestmark = pytest.mark.ci

FILE = Path(__file__).resolve().parents[2] / "ops" / "compose.yaml"
#: Names and ports of services, as other services reach them.
PLACES = ("node1:50051", "node2:50051", "node3:50051", "0.0.0.0:8080")


def lists(text, key):
    """The list with this key of each service that has one, by name."""
    services = text.partition("\nservices:\n")[2].partition("\nconfigs:\n")[0]
    found = re.findall(r"^  (\w+):\n((?:^    .*\n|^\n)*)", services, re.MULTILINE)
    lines = {name: re.search(rf"^    {key}: (.*)$", body, re.MULTILINE) for name, body in found}
    return {name: json.loads(line[1]) for name, line in lines.items() if line}


@pytest.fixture
def run(tmp_path):
    """Starts a command of the file: a shell script where that has a single word."""
    pytest.importorskip("cryptography", reason="cryptography is not installed; it makes the certificates")
    program = tmp_path / "bin" / "matchengine"
    for name in ("bin", "certs", "data"):
        (tmp_path / name).mkdir()
    program.write_text(f'#!/bin/sh\nexec {" ".join(COMMAND)} "$@"\n')
    program.chmod(0o755)
    here = dict(zip(PLACES, free_addresses(len(PLACES)), strict=True))
    metrics = iter(free_addresses(4))

    def local(word):
        for place, address in {**here, "/certs": str(tmp_path / "certs"), "/data": str(tmp_path / "data")}.items():
            word = word.replace(place, address)
        return next(metrics) if word == "0.0.0.0:9101" else word

    with (tmp_path / "log").open("ab") as log, ExitStack() as running:

        def start(command, directory="certs", **environment):
            words = [local(word) for word in command]
            arguments = ["sh", "-ec", *words] if len(words) == 1 else [str(program), *words]
            process = subprocess.Popen(
                arguments,
                cwd=tmp_path / directory,
                env={**ENVIRONMENT, "PATH": f"{program.parent}:{os.environ['PATH']}", **environment},
                stderr=log,
            )
            running.callback(process.wait)
            running.callback(process.kill)
            return process

        start.local = local
        yield start


#: Makes empty files in place of certificates, and fails once before the key of the authority, and once at node2.
INTERRUPTED = """#!/bin/sh
test "$2" = ca && test ! -e ca.crt && touch ca.crt && exit 1
test "$2" = ca && exec touch ca.key
test -e ca.key || exit 1
test "$3" = node2 && test ! -e ../again && touch ../again && exit 1
mkdir "$3" && touch "$3/tls.crt"
"""


def test_certificates_that_an_interrupted_start_has_not_made_are_made_by_the_next(run, tmp_path):
    (tmp_path / "bin" / "matchengine").write_text(INTERRUPTED)
    command = lists(FILE.read_text(), "command")["certificates"]
    assert [run(command).wait() for _ in range(4)] == [1, 1, 0, 0]
    assert {path.parent.name for path in (tmp_path / "certs").glob("*/tls.crt")} == {
        "node1",
        "node2",
        "node3",
        "operator",
        "web",
    }


def test_each_service_sees_only_its_own_key():
    volumes = lists(FILE.read_text(), "volumes")
    made = volumes.pop("certificates")
    seen = {name: [each for each in mounts if ":/certs" in each] for name, mounts in volumes.items()}
    owners = {"node1": "node1", "node2": "node2", "node3": "node3", "setup": "operator", "web": "web"}
    for service, name in owners.items():
        assert f"{name}-tls:/certs/{name}" in made
        assert seen.pop(service) == [f"{name}-tls:/certs/{name}:ro"]
        assert f" /certs/{name}" in FILE.with_name("Containerfile").read_text()  # or root would own the volume
    assert not any(seen.values())
    assert "cert client web --role trader" in FILE.read_text()


def test_the_services_come_up_and_there_is_a_market(run):
    found = lists(FILE.read_text(), "command")
    assert {*found} == {"certificates", "node1", "node2", "node3", "setup", "web"}
    assert run(found["certificates"]).wait() == 0
    for name in ("node1", "node2", "node3", "web"):
        run(found[name])
    environment = {
        "MATCHENGINE_ADDRESSES": run.local("node1:50051,node2:50051,node3:50051"),
        "MATCHENGINE_TLS": run.local("/certs/operator"),
    }
    assert [run(found["setup"], **environment).wait() for _ in range(2)] == [0, 0]
    assert until(lambda: markets_at(run.local("0.0.0.0:8080")), "the gateway knows the instruments") == ["ACME"]
    _, status, make_key = shown_commands()
    assert run(status.partition(" exec node1 matchengine ")[2].split()).wait() == 0
    assert run(make_key.partition(" exec web matchengine ")[2].split(), directory="data").wait() == 0
    (key,) = read_keys(Path(run.local(found["web"][-1])))
    assert key.account == 7

    def send(request):
        return request.send(run.local("0.0.0.0:8080"))

    def operate(command):
        assert run([command], **environment).wait() == 0

    until(lambda: send(rest_request("GET", "openOrders", key)).status == 200, "the gateway has read the key")
    check_repeated_orders(key, send, operate)


def markets_at(address):
    with suppress(OSError), urllib.request.urlopen(f"http://{address}/api/v3/exchangeInfo", timeout=5) as page:
        return [each["baseAsset"] for each in json.load(page)["symbols"]]


def shown_commands():
    """Those of docs/guides/deployment.md for Docker."""
    return [block.text.strip() for block in run_by(__file__, "docs/guides/deployment.md")]


def test_docker_compose_takes_the_file():
    program = shutil.which("docker-compose", path=f"{ROOT / 'build/compose/bin'}:{os.environ['PATH']}")
    if program is None:
        pytest.skip("Docker Compose is not installed: tests/install.sh compose installs it")
    *options, up = shown_commands()[0].removeprefix("docker compose ").split()
    command = [program, *options, "config", "--quiet"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (up, done.returncode, done.stderr) == ("up", 0, "")


@pytest.mark.skipif(
    os.environ.get("MATCHENGINE_CONTAINERS") != "1",
    reason="it needs a Docker engine, images from the network, and the file's ports; MATCHENGINE_CONTAINERS=1 runs it",
)
@pytest.mark.timeout(1800)
@pytest.mark.nightly
def test_the_containers_come_up_and_there_is_a_market():
    # Under the file's own name, the end of the test would remove the volumes of a user's cluster.
    environment = {**os.environ, "COMPOSE_PROJECT_NAME": "matchengine-test"}

    def done(command):
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True}
        return subprocess.run(command.split(), cwd=ROOT, env=environment, check=False, **options)

    up, status, make_key = shown_commands()
    try:
        assert done(f"{up} --detach").returncode == 0
        assert until(lambda: markets_at("127.0.0.1:8080"), "the gateway knows the instruments") == ["ACME"]
        until(lambda: "3 voters, quorum 2; 3 answer" in done(status).stdout, "all nodes answer")
        assert "secret" in done(make_key).stdout.lower()
    finally:
        done(f"{up.removesuffix('up')} down --volumes")
