"""Follows docs/guides/kubernetes.md in the current directory, as a sandbox's first process: ``ENGINE DATABASE``."""

import asyncio
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from control_plane import PATH, ROOT, ControlPlane
from kubelet import IMAGE, Kubelet, get, sh
from tests.docs.page_blocks import run_by
from tests.integration.repeated_orders import check_repeated_orders

from matchengine import ExchangeClient, ExchangeReader
from matchengine.gateways.web.server.keys import read_keys
from matchengine.v1 import exchange_pb2 as pb
from postgres_server import query
from waiting import until

BLOCKS = run_by(__file__, "docs/guides/kubernetes.md")
SECRETS, VALUES, INSTALL, UPGRADE, SHRINK, REPLACE, RECOVER, BACK_UP, RESTORE, CONTINUE = BLOCKS
VOTERS = [f"venue-voter-{number}" for number in range(3)]
NODES = [*VOTERS, "venue-nonvoter-0"]
ADDRESSES = ",".join(f"{name}.venue-nodes.default.svc.cluster.local:50051" for name in VOTERS)
TLS = "certs/venue-export"
#: The chart asks for a processor for each node.  Here all pods share a part of one, and short timeouts would expire.
PATIENT = "args: [--profile=hashicorp]"
#: A real kubelet would serve `kubectl exec`.  The wait of `kubectl delete` can take the new pod of a StatefulSet for
#: the old one, and then never ends (kubernetes/kubectl#1803).
KUBECTL = """kubectl() {
    if [[ $1 == delete ]]; then
        command kubectl "$@" --wait=false
        while [[ $(command kubectl get --ignore-not-found -o yaml "${@:2}") == *deletionTimestamp* ]]; do sleep 1; done
        return
    fi
    if [[ $1 != exec ]]; then command kubectl "$@"; return; fi
    [[ $2 != -i ]] || shift
    sh "/run/exec/$2" "${@:4}"
}
"""


class Trader(threading.Thread):
    """Buys and sells in turn.  An order that came twice would be rejected for its id, or be on record twice."""

    def __init__(self):
        super().__init__(daemon=True)
        self.orders, self.longest_s, self.must_stop = 0, 0, False

    def run(self):
        asyncio.run(self._trade())

    async def _trade(self):
        async with ExchangeClient(ADDRESSES, tls=TLS, timeout_s=240) as client:
            while not self.must_stop and self.orders < 100_000:
                began = time.monotonic()
                side = (pb.SIDE_BUY, pb.SIDE_SELL)[self.orders % 2]
                answer = await client.new_order("ACME", side, "1", "10", cl_ord_id=self.orders + 1)
                assert answer[0].exec_type == "0", answer
                self.orders += 1
                self.longest_s = max(self.longest_s, time.monotonic() - began)
                await asyncio.sleep(0.02)

    def go_on(self, what):
        goal = self.orders + 20
        until(lambda: self.orders >= goal, f"orders after {what}")
        print(f"{time.strftime('%X')} {what}: {self.orders} orders, longest wait {self.longest_s:.1f} s", flush=True)
        self.longest_s = 0


async def orders_on_record():
    async with ExchangeReader(ADDRESSES, tls=TLS, timeout_s=120) as reader:
        return sum([len(page.reports) async for page in reader.pages(reader.past_orders, since=1)])


def change_values(old, new):
    text = Path("venue.yaml").read_text()
    assert old in text
    Path("venue.yaml").write_text(text.replace(old, new))


class Scenario:
    def __init__(self, api, engine, database):
        self.engine, self.database = engine, database
        self.environment = api.environment | {"PATH": f"{IMAGE['PATH'].partition(':')[0]}:{PATH}"}
        self.kubelet, self.trader = Kubelet(api), Trader()
        self.pods = self.kubelet.pods

    def shell(self, text):
        command = ["bash", "-euo", "pipefail", "-c", KUBECTL + text]
        return subprocess.check_output(command, env=self.environment, text=True)

    def pod(self, name):
        return next((pod for pod in [*self.pods.values()] if pod.name.startswith(name)), None)

    def await_probe(self, name, kind, status):
        until(lambda: (pod := self.pod(name)) and pod.probe(kind) == status, f"{kind} of {name} answers {status}")

    def status(self):
        """A line for each member, or none while a voter is late or an election runs, as happens on a busy machine."""
        printed = self.shell("kubectl exec venue-voter-1 -- matchengine cluster status --json 2>&1 || echo unwell")
        assert "state hashes differ" not in printed, printed
        lines = [line for line in printed.splitlines() if line.startswith("{")]
        if printed.endswith("unwell\n") or any(json.loads(line)["suffrage"] == "unknown" for line in lines):
            print(printed, file=sys.stderr, flush=True)
            return []
        return lines

    def members(self):
        """By the names of their pods, once all are ready and agree."""
        names = [*NODES, "venue-web", "venue-fix"]
        until(lambda: all((pod := self.pod(name)) and pod.is_ready for name in names), "all pods are ready")
        lines = until(self.status, "the cluster is healthy")
        found = {each["id"].partition("+")[0]: each for each in map(json.loads, lines)}
        assert len(lines) == len(NODES) and [name for name in NODES if found[name]["suffrage"] == "voter"] == VOTERS, (
            lines
        )
        return found

    def install(self):
        Path("ops").symlink_to(ROOT / "ops")
        changes = {
            "engine: matchengine": f"engine: {self.engine}",
            "nonvoters: {replicas: 1}": f"voters: {{{PATIENT}}}\nnonvoters: {{replicas: 1, {PATIENT}}}",
            "postgresql://exporter@database/venue": self.database,
            "kafka:": "#kafka:",  # without a broker, its pod is never ready
        }
        Path("venue.yaml").write_text(VALUES.changed(changes).text)
        self.shell(SECRETS.text + INSTALL.text)
        until(lambda: get(self.pod("venue-web").ip, 8080, "/api/v3/depth?symbol=ACME") == 200, "the gateway's book")
        (key,) = read_keys(Path("web-keys.json"))
        check_repeated_orders(
            key,
            lambda request: request.send(f"{self.pod('venue-web').ip}:8080"),
            lambda command: self.shell(f"kubectl exec venue-voter-0 -- {command}"),
        )
        self.trader.start()
        self.trader.go_on("the installation")

    def replacing(self, step, what):
        """The names of the members that get a new id by this step, in which the cluster has to stay the same."""
        before = self.members()
        step(before)
        after = self.members()
        self.trader.go_on(what)
        assert len({each["cluster_id"] for each in (*before.values(), *after.values())}) == 1
        return [name for name in NODES if before[name]["id"] != after[name]["id"]]

    def upgrade(self, _):
        change_values("matchengine:1", "matchengine:2")
        self.shell(UPGRADE.text)
        assert all(self.pods[name].container["image"].endswith(":2") for name in NODES)

    def shrink_and_grow(self, _):
        change_values("nonvoters: {replicas: 1", "nonvoters: {replicas: 0")
        self.shell(SHRINK.text)
        change_values("nonvoters: {replicas: 0", "nonvoters: {replicas: 1")
        self.shell("helm upgrade venue ops/helm --values venue.yaml --wait")

    def lose_machine(self, members):
        (leader,) = (name for name in VOTERS if members[name]["role"] == "leader")
        self.kubelet.pending.add(leader)
        self.pods[leader].cut_off()
        self.trader.go_on("the loss of the leader's machine")
        self.shell(f"kubectl delete pod {leader}")
        time.sleep(15)  # its name does not resolve meanwhile
        self.trader.go_on("its absence")
        self.kubelet.pending.clear()

    def wipe(self, names):
        """Without a majority every pod lives, and none is ready."""
        self.kubelet.pending.update(names)
        self.shell(f"kubectl delete {' '.join(f'{kind}{name}' for kind in ('pvc/data-', 'pod/') for name in names)}")
        self.kubelet.pending.clear()
        for name in (*NODES, "venue-web", "venue-fix"):
            self.await_probe(name, "readinessProbe", 503)
            self.await_probe(name, "livenessProbe", 200)
        for name in names:
            assert self.shell(f"kubectl exec {name} -- ls /data") == "lost+found\n"

    def end_trading(self):
        """Returns the number of orders, all of which are on record and exported."""
        self.trader.must_stop = True
        self.trader.join()
        orders = self.trader.orders
        assert asyncio.run(orders_on_record()) == orders
        until(lambda: query(self.database, "SELECT count(*) FROM matchengine.trades") == [(orders // 2,)], "the export")
        assert {pod.name: pod.exit_codes for pod in self.kubelet.started if any(pod.exit_codes)} == {}
        return orders

    def first_steps(self):
        self.install()
        assert self.replacing(self.upgrade, "the upgrade") == []
        self.end_trading()

    def whole_manual(self):
        self.install()
        assert self.replacing(self.upgrade, "the upgrade") == []
        assert self.replacing(lambda _: self.shell(REPLACE.text), "the founder's new volume") == ["venue-voter-0"]
        assert self.replacing(self.lose_machine, "its return at another address") == []
        assert self.replacing(self.shrink_and_grow, "shrinking and growing") == ["venue-nonvoter-0"]
        orders = self.end_trading()

        self.shell(BACK_UP.text)
        identity = self.members()["venue-voter-2"]["cluster_id"]
        self.wipe([name for name in NODES if name != "venue-voter-2"])
        assert "nothing was founded" in self.shell("kubectl exec venue-voter-0 -- matchengine cluster init")
        self.shell(RECOVER.text)
        recovered = self.members()["venue-voter-0"]["cluster_id"]
        assert identity != recovered == self.members()["venue-voter-2"]["cluster_id"]
        assert asyncio.run(orders_on_record()) == orders

        self.wipe(NODES)
        self.shell(RESTORE.changed({"--engine matchengine": f"--engine {self.engine}"}).text)
        restored = self.members()["venue-voter-2"]["cluster_id"]
        assert restored not in (identity, recovered) and asyncio.run(orders_on_record()) == orders
        self.shell(CONTINUE.changed({"IDENTITY": restored}).text)
        assert query(self.database, "SELECT count(*) FROM matchengine.export_breaks") == [(1,)]
        until(lambda: (pod := self.pod("venue-export-postgres")) and pod.is_ready, "the exporter is ready")

        change_values("#kafka:", "kafka:")
        self.shell("helm upgrade venue ops/helm --values venue.yaml")
        self.await_probe("venue-export-kafka", "livenessProbe", 200)
        self.await_probe("venue-export-kafka", "readinessProbe", 503)


def end_with(failure):
    threading.__excepthook__(failure)
    os._exit(1)


if __name__ == "__main__":
    assert os.getpid() == 1, "this must be the first process of a sandbox"
    threading.excepthook = end_with
    sh("ip link set lo up")
    control_plane = ControlPlane(Path.cwd())  # its processes end with this one
    control_plane.start()
    control_plane.start_controllers()
    steps, engine, database = sys.argv[1:]
    getattr(Scenario(control_plane, engine, database), steps)()
