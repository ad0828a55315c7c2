"""Prometheus itself, with the alerts of ``ops/``, beside a cluster whose leader is killed."""

import json
import re
import signal
import subprocess
import urllib.parse
from contextlib import contextmanager

import pytest
from prometheus_tools import ROOT, prometheus_tool
from tests.integration.conftest import TIMEOUT_S

from matchengine.cluster.processes import free_addresses
from waiting import until
from web_pages import content_at

pytestmark = pytest.mark.ci


class Prometheus:
    """What the server at ``address`` knows."""

    def __init__(self, address):
        self._url = f"http://{address}/api/v1/"

    def ask(self, what, **parameters):
        answer = content_at(f"{self._url}{what}?{urllib.parse.urlencode(parameters)}")
        return json.loads(answer)["data"] if answer else None

    def values(self, query):
        """Value by instance."""
        found = self.ask("query", query=query) or {"result": []}
        return {each["metric"].get("instance", ""): float(each["value"][1]) for each in found["result"]}

    def firing(self):
        """The names of alerts with their instances."""
        alerts = (self.ask("alerts") or {"alerts": []})["alerts"]
        return {(a["labels"]["alertname"], a["labels"].get("instance", "")) for a in alerts if a["state"] == "firing"}


@contextmanager
def prometheus(directory, targets):
    """A server that reads ``targets`` each second, and fires alerts without the usual delay."""
    program, (address,) = prometheus_tool("prometheus"), free_addresses(1)
    rules = re.sub(r"for: \w+", "for: 2s", (ROOT / "ops" / "alerts.yml").read_text())
    (directory / "alerts.yml").write_text(rules)
    settings = {
        "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "matchengine", "static_configs": [{"targets": targets}]}],
    }
    (directory / "prometheus.yml").write_text(json.dumps(settings))
    options = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/tsdb"]
    with (directory / "prometheus.log").open("wb") as log:
        server = subprocess.Popen([program, *options, f"--web.listen-address={address}"], stderr=log)
    try:
        yield Prometheus(address)
    finally:
        server.kill()
        server.wait()


def test_the_alert_for_a_killed_leader_fires_and_ends(tmp_path, start_node, matchengine):
    ports = free_addresses(3)
    nodes = [
        start_node(name, "--metrics", port, *more)
        for name, port, more in zip(("nodeA", "nodeB", "nodeC"), ports, (["--bootstrap"], [], []), strict=True)
    ]
    nodes[0].leads()
    for node in nodes[1:]:
        assert matchengine("member", "add", node.id, node.address, "--addresses", nodes[0].address).code == 0
    with prometheus(tmp_path, ports) as server:
        until(lambda: sum(server.values("matchengine_has_leader").values()) == 3, "all nodes are read")
        until(lambda: server.values("matchengine_is_leader").get(ports[0]) == 1, "the leader is known")
        assert server.values("sum(matchengine_is_voter)") == {"": 3}
        assert not {name for name, _ in server.firing()} & {"MatchengineNodeDown", "MatchengineNoReserve"}

        nodes[0].stop(signal.SIGKILL)
        expected = {("MatchengineNodeDown", ports[0]), ("MatchengineNoReserve", "")}
        until(lambda: server.firing() >= expected, f"the alerts fire within {TIMEOUT_S} s")
        until(lambda: sum(server.values("matchengine_is_leader").values()) == 1, "another node leads")

        start_node("nodeA", "--metrics", ports[0], address=nodes[0].address)
        until(lambda: not server.firing() & expected, "the alerts end")
