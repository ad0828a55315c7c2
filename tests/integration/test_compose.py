"""The commands of ``ops/compose.yaml``, run as processes of this machine, and on request in their containers."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from compose_services import NODES, Services, read_compose_file
from tests.docs.page_blocks import ROOT, run_by
from tests.integration.repeated_orders import check_repeated_orders

from command_line import run_here
from git_history import PREVIOUS, RELEASES, files_at
from matchengine import BUY
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.gateways.web.server.keys import read_keys
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.sync import ExchangeClient, ExchangeReader
from signed_requests import rest_request
from tiers import nightly_but_last
from waiting import TIMEOUT_S, until
from web_pages import content_at

pytestmark = pytest.mark.ci

SERVICES = read_compose_file(ROOT)["services"]
UP, STATUS, MAKE_KEY, REPLACE_VOLUME, UPGRADE = (block.text for block in run_by(__file__, "docs/guides/deployment.md"))
ORDERS = 20


@pytest.fixture
def services(tmp_path):
    pytest.importorskip("cryptography", reason="cryptography is not installed; it makes the certificates")
    with Services(tmp_path, ROOT) as services:
        yield services


# --- the file ----------------------------------------------------------------------------------


def test_one_service_builds_the_image_and_none_pulls_it():
    ours = {name: service for name, service in SERVICES.items() if service["image"] == "matchengine"}
    assert [name for name, service in ours.items() if "build" in service] == ["certificates"]
    assert {service.get("pull_policy") for service in ours.values()} == {"never"}


def test_all_servers_start_again_after_a_reboot():
    others = {name for name, service in SERVICES.items() if service.get("restart") != "unless-stopped"}
    assert others == {"certificates", "setup"}


def test_the_mounted_files_are_there_in_a_checkout_without_links():
    sources = [mount.partition(":")[0] for service in SERVICES.values() for mount in service["volumes"]]
    files = [ROOT / "ops" / source for source in sources if source.startswith(".")]
    assert {file.name for file in files} == {"alerts.yml", "grafana.json"}
    assert [file for file in files if not file.is_file() or file.resolve() != file] == []


def test_each_service_sees_only_its_own_key():
    volumes = {name: service["volumes"] for name, service in SERVICES.items()}
    made = volumes.pop("certificates")
    seen = {name: [each for each in mounts if ":/certs" in each] for name, mounts in volumes.items()}
    owners = {"node1": "node1", "node2": "node2", "node3": "node3", "setup": "operator", "web": "web"}
    for service, name in owners.items():
        assert f"{name}-tls:/certs/{name}" in made
        assert seen.pop(service) == [f"{name}-tls:/certs/{name}:ro"]
        assert f" /certs/{name}" in (ROOT / "ops/Containerfile").read_text()  # or root would own the volume
    assert not any(seen.values())
    assert "cert client web --role trader" in SERVICES["certificates"]["command"][0]


def test_docker_compose_takes_the_file():
    program = shutil.which("docker-compose", path=f"{ROOT / 'build/compose/bin'}:{os.environ['PATH']}")
    if program is None:
        pytest.skip("Docker Compose is not installed: tests/install.sh compose installs it")
    *options, up = UP.removeprefix("docker compose ").split()
    command = [program, *options, "config", "--quiet"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (up, done.returncode, done.stderr) == ("up", 0, "")


# --- as processes ------------------------------------------------------------------------------

#: Makes empty files in place of certificates, and fails once before the key of the authority, and once at node2.
INTERRUPTED = """#!/bin/sh
test "$2" = ca && test ! -e ca.crt && touch ca.crt && exit 1
test "$2" = ca && exec touch ca.key
test -e ca.key || exit 1
test "$3" = node2 && test ! -e ../again && touch ../again && exit 1
mkdir "$3" && touch "$3/tls.crt"
"""


def test_certificates_that_an_interrupted_start_has_not_made_are_made_by_the_next(services, tmp_path):
    services.program.write_text(INTERRUPTED)
    assert [services.run("certificates").wait() for _ in range(4)] == [1, 1, 0, 0]
    assert {path.parent.name for path in (tmp_path / "certs").glob("*/tls.crt")} == {*NODES, "operator", "web"}


def markets_at(address):
    page = content_at(f"http://{address}/api/v3/exchangeInfo")
    return [each["baseAsset"] for each in json.loads(page)["symbols"]] if page else None


def gateway_of(services):
    return services.local("web", "0.0.0.0:8080")


def make_key(services):
    services.follow(MAKE_KEY)
    (key,) = read_keys(Path(services.local("web", SERVICES["web"]["command"][-1])))
    return key


def wait_until_accepted(services, key):
    def is_accepted():
        return rest_request("GET", "openOrders", key).send(gateway_of(services)).status == 200

    until(is_accepted, "the gateway accepts the key", despite=ConnectionError)


def as_operator(services):
    """The nodes' addresses, and the directory of the operator's certificate."""
    variables = SERVICES["setup"]["environment"]
    return [services.local("setup", variables[name]) for name in ("MATCHENGINE_ADDRESSES", "MATCHENGINE_TLS")]


def place_orders(services):
    addresses, tls = as_operator(services)
    with ExchangeClient(addresses, tls=tls, timeout_s=TIMEOUT_S) as client:
        for number in range(ORDERS):
            client.new_order("ACME", BUY, "1", "10", cl_ord_id=f"bid-{number}")


def count_orders(services):
    addresses, tls = as_operator(services)
    with ExchangeReader(addresses, tls=tls, timeout_s=TIMEOUT_S) as reader:
        return len(reader.open_orders())


def healthy_status(services):
    """The output of ``cluster status``, once three voters answer."""
    addresses, tls = as_operator(services)

    def status():
        done = run_here("cluster", "status", "--addresses", addresses, "--tls", tls)
        return done.code == 0 and "3 voters, quorum 2; 3 answer" in done.out and done.out

    return until(status, "three voters answer", pause_s=0.5)


def members_in(status):
    """Their ids."""
    return set(re.findall(r"^(node\d\S*) +\S+:\d+ ", status, re.MULTILINE))


def replaced_between(before, after):
    """The names of the nodes that have another id in the second status."""
    return [member.partition("+")[0] for member in members_in(after) - members_in(before)]


def test_the_services_come_up_and_there_is_a_market(services):
    assert {name for name, service in SERVICES.items() if "command" in service} == {
        *NODES,
        "certificates",
        "setup",
        "web",
    }
    services.up()
    assert services.run("setup").wait() == 0
    assert until(lambda: markets_at(gateway_of(services)), "the gateway knows the instruments") == ["ACME"]
    services.follow(STATUS)
    key = make_key(services)
    assert key.account == 7

    def operate(command):
        assert services.run("setup", command.split()).wait() == 0

    wait_until_accepted(services, key)
    check_repeated_orders(key, lambda request: request.send(gateway_of(services)), operate)


@pytest.mark.parametrize(("lost", "complete"), nightly_but_last([("node1", "node2"), ("node2", "node1")]))
def test_a_lost_volume_beside_a_lagging_node_loses_no_order(services, lost, complete):
    services.up()
    before = healthy_status(services)
    services.stop("web", "node3")
    place_orders(services)
    services.stop(lost, complete)
    shutil.rmtree(services.data_of(lost))

    # These two would be a majority, and neither has the orders.
    logged = len(services.log_of(lost))
    services.start(lost, "node3")
    services.run("setup")
    until(lambda: re.search("cannot join yet| follows | leads ", services.log_of(lost)[logged:]), "the node has tried")
    services.start(complete)

    assert count_orders(services) == ORDERS
    assert replaced_between(before, healthy_status(services)) == [lost]


def named_volumes(checkout):
    """Each service's mounts of volumes, by the names that Docker gives them."""
    file = read_compose_file(checkout)
    mounts = [(name, mount) for name, service in file["services"].items() for mount in service["volumes"]]
    return {(name, f"{file['name']}_{mount}") for name, mount in mounts if not mount.startswith(".")}


def test_the_volumes_of_a_release_keep_working_and_one_can_be_replaced(services, tmp_path_factory):
    released = files_at(RELEASES[PREVIOUS], tmp_path_factory, ".")
    assert named_volumes(released) <= named_volumes(ROOT)
    services.checkout = services.image = released
    services.up()
    place_orders(services)
    key = make_key(services)
    before = healthy_status(services)

    services.checkout = ROOT
    services.follow(UPGRADE)
    assert {name: image for name, (_, image) in services.running.items()} == dict.fromkeys([*NODES, "web"], ROOT)
    upgraded = healthy_status(services)
    until(
        lambda: f"feature level {NEWEST_LIBRARY_LEVEL}.{NEWEST_LEVEL};" in healthy_status(services), "the level rises"
    )
    assert members_in(upgraded) == members_in(before)
    assert count_orders(services) == ORDERS
    wait_until_accepted(services, key)

    services.follow(REPLACE_VOLUME)
    assert replaced_between(before, healthy_status(services)) == ["node2"]
    services.stop("node1")
    assert count_orders(services) == ORDERS


# --- in containers -----------------------------------------------------------------------------


@pytest.mark.skipif(
    os.environ.get("MATCHENGINE_CONTAINERS") != "1",
    reason="it needs a Docker engine, images from the network, and the file's ports; MATCHENGINE_CONTAINERS=1 runs it",
)
@pytest.mark.timeout(1800)
@pytest.mark.nightly
def test_the_containers_come_up_and_there_is_a_market():
    # Under the file's own name, the test would remove the volumes of a user's cluster.
    environment = {**os.environ, "COMPOSE_PROJECT_NAME": "matchengine-test"}
    compose = UP.strip().removesuffix(" up")

    def done(script):
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True}
        return subprocess.run(["bash", "-ec", script], cwd=ROOT, env=environment, check=False, **options)

    def complete_status():
        status = done(STATUS).stdout
        return "3 voters, quorum 2; 3 answer" in status and status

    def has_alerts():
        return b"MatchengineNoLeader" in content_at("http://127.0.0.1:9090/api/v1/rules")

    try:
        assert done(f"{compose} up --detach").returncode == 0
        assert until(lambda: markets_at("127.0.0.1:8080"), "the gateway knows the instruments") == ["ACME"]
        before = until(complete_status, "all nodes answer")
        assert "secret" in done(MAKE_KEY).stdout.lower()
        until(has_alerts, "Prometheus has the alerts")

        assert done(REPLACE_VOLUME).returncode == 0
        assert replaced_between(before, until(complete_status, "all nodes answer again")) == ["node2"]
        assert done(UPGRADE).returncode == 0
        assert until(lambda: markets_at("127.0.0.1:8080"), "the gateway is back") == ["ACME"]
    finally:
        print(done(f"{compose} logs --tail 100").stdout)
        done(f"{compose} down --volumes")
