"""An operator's path from docs/guides/deployment.md to a restore, by the guides' own blocks and while orders flow.

With ``-s``, each step prints how long its slowest order has waited.
"""

import json
import re
import shutil
import ssl
import subprocess
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest
from page_machines import Machine, Network
from page_trader import Trader
from tests.docs.page_blocks import ROOT, blocks_of, run_by

from fix_client import FixClient
from git_history import RELEASES, files_at
from java_libraries import libraries
from kafka_broker import KAFKA
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.tools.chaos.broker import KafkaFollower, OwnBroker
from matchengine.tools.chaos.database import find_server
from signed_requests import Key, rest_request
from waiting import until

pytestmark = [pytest.mark.ci, pytest.mark.timeout(1800)]

RELEASE = list(RELEASES.values())[-1]
HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
NGINX = ROOT / "build/nginx/usr"
(
    INSTALL,
    PREPARE,
    CERTIFY,
    CONFIGURE,
    FOUND,
    START,
    OPEN_MARKET,
    WEB,
    SECOND_WEB,
    KEY,
    CERTIFY_FIX,
    FIX,
    DATABASE,
    EXPORT,
) = run_by(__file__, "docs/guides/deployment.md")
RESTART_NODE, RESTART_OTHERS = run_by(__file__, "docs/guides/upgrade.md")
REMOVE, ADD = run_by(__file__, "docs/guides/recovery.md")
RESTORE, ACCEPT = run_by(__file__, "docs/guides/backups.md")


def block_with(page, words):
    """A block of a guide that another test runs as well."""
    (block,) = (block for block in blocks_of(ROOT / "docs/guides" / page) if words in block.text)
    return block


def install_nginx(machine):
    machine.run(f"cp -r {NGINX} /; mkdir -p /etc/nginx /var/log/nginx /var/lib/nginx")
    machine.run("""echo "ExecStart=/usr/sbin/nginx -g 'daemon off;'" >/etc/systemd/system/nginx.service""")


def start_postgres(machine):
    programs = f"runuser -u postgres -- {find_server()}"
    machine.run("install -d -o postgres /run/postgresql /var/venue")
    machine.run(f"{programs}/initdb --auth-local=peer --auth-host=scram-sha-256 -E UTF8 /var/venue")
    machine.run(f"{programs}/pg_ctl -D /var/venue -l /var/venue/log start")


def start_kafka(machine):
    """The broker's address, and a consumer."""
    at_end = machine.network.at_end
    thread = at_end.enter_context(machine.thread())  # the broker ends with the thread that has started it
    broker = thread.submit(OwnBroker, libraries(KAFKA), machine.directory / "kafka").result()
    at_end.callback(broker.kill)
    thread.submit(broker.start).result()
    consumer = thread.submit(KafkaFollower, broker.address).result()
    at_end.callback(consumer.close)
    return broker.address, consumer


def wait_for_port(machine, port):
    until(lambda: machine.run(f"ss -Hltn sport = {port}"), f"{machine.name} listens at {port}")


@pytest.fixture
def network(tmp_path, tmp_path_factory, namespaces):
    """With a repository that has the tags ``release`` and ``today``."""
    if not (NGINX.exists() and all(map(shutil.which, ("nft", "curl", "systemd-analyze")))):
        pytest.skip("it needs `tests/install.sh nginx`, nftables, curl and systemd")
    if find_server() is None:
        pytest.skip("PostgreSQL is not installed: apt install postgresql")
    if Path(sys.base_prefix).resolve().is_relative_to(Path.home()):
        pytest.skip("services need a Python outside the home directory")
    release = files_at(RELEASE, tmp_path_factory, ".")
    git = ["git", f"--git-dir={tmp_path}/origin", "-c", "user.name=test", "-c", "user.email=test@localhost"]
    subprocess.run([*git, "init", "-q", "--bare"], check=True)
    for tag, tree in (("release", release), ("today", ROOT)):
        for words in (["add", "."], ["commit", "-qm", tag], ["tag", "-am", tag, tag]):
            subprocess.run([*git, "--work-tree=.", *words], cwd=tree, check=True)
    network = Network(tmp_path)
    yield network
    network.end()


class Site:
    """The machines of the page, and the steps of their operator."""

    def __init__(self, network, version):
        self.network, self.version = network, version
        self.operator = self.machine("operator", "10.0.1.1")
        self.operator.run(CERTIFY.text)
        self.nodes = [self.node(f"node{letter}", host) for letter, host in zip("ABC", HOSTS, strict=True)]
        for node in self.nodes:
            node.run(FOUND.text)
        assert "3 voters, quorum 2; 3 answer" in self.operator.run(OPEN_MARKET.text)
        self.gateway = self.machine("gateway", "10.0.1.2")
        self.gateway.copy_from(self.operator, "certs/web", "certs/https")
        install_nginx(self.gateway)
        assert "ACME" in self.gateway.run(WEB.text)
        self.gateway.run(SECOND_WEB.text)
        key = self.key(KEY)
        wait_for_port(self.gateway, 8082)
        request = rest_request("GET", "/api/v3/openOrders", key, recvWindow=60_000)
        with self.gateway.thread() as thread:
            assert thread.submit(request.send, "127.0.0.1:8082").result().body == []
        self.trader = Trader(self.operator, self.gateway.host, key)

    def key(self, block):
        return Key(**dict(re.findall(r"(key|secret) +(\w+)", self.gateway.run(block.text))))

    def machine(self, name, host):
        machine = Machine(self.network, name, host)
        machine.run("git clone -qn --shared ../origin clone; mv clone/.git .")
        self.install(machine)
        machine.run(PREPARE.text)
        return machine

    def install(self, machine):
        machine.run(f"git checkout -q {self.version}")
        prefix, make, *others = INSTALL.text.splitlines()
        if machine.name == "operator":
            variables = {"PYTHON": str(Path(sys.executable).resolve()), "PYTHONPATH": ""}
            if self.version == "release":  # it takes minutes to compile
                variables["MATCHENGINE_COMPILE"] = "0"
            machine.run(f"{prefix}\n{make}", outside=variables)
        machine.run("\n".join((prefix, *others)))

    def node(self, name, host):
        machine = self.machine(name, host)
        machine.copy_from(self.operator, f"certs/{name}")
        machine.run(CONFIGURE.changed({"node=nodeA host=10.0.0.1": f"node={name} host={host}"}).text)
        return machine

    def leader(self):
        """Its machine, once all voters answer."""
        status = 'status=$(matchengine cluster status) && echo "$status" || true'
        table = until(lambda: self.operator.run(status), "the cluster is complete")
        (leader,) = (node for node in self.nodes if re.search(rf"{node.host}:50051\W+leader", table))
        return leader

    def upgrade(self):
        self.version = "today"
        for machine in self.network.machines:
            self.install(machine)
        leader = self.leader()
        for node in sorted(self.nodes, key=lambda node: node is leader):
            node.run(RESTART_NODE.text)
            self.leader()
            self.trader.goes_on()
        self.gateway.run(RESTART_OTHERS.text)
        self.trader.goes_on()
        status = block_with("upgrade.md", "cluster status").text
        newest = f"feature level {NEWEST_LIBRARY_LEVEL}.{NEWEST_LEVEL};"
        until(lambda: newest in self.operator.run(status), "the level rises")

    def add_exporters_and_fix(self):
        with self.trader.trading("exporters and FIX"):
            self.start_exporters()
            self.start_other_gateways()
            self.order_by_fix("first")
            self.trader.repeat_orders()
        return self.check()

    def start_exporters(self):
        self.exporter = machine = self.machine("exporter", "10.0.1.3")
        machine.copy_from(self.operator, "certs/export")
        start_postgres(machine)
        broker, self.consumer = start_kafka(machine)
        machine.run(DATABASE.text + EXPORT.text)
        page = (ROOT / EXPORT.page).read_text().replace("localhost:9092", broker)
        for name, command in re.findall(r"^\| `(\w+)` \| `(.*?)` \|", page, re.MULTILINE):
            machine.run(re.sub('".*"', f'"{command}"', EXPORT.changed({"postgres": name}).text))

    def start_other_gateways(self):
        self.operator.run(CERTIFY_FIX.text)
        self.gateway.copy_from(self.operator, "certs/fix")
        self.gateway.run(FIX.text)
        wait_for_port(self.gateway, 9878)
        # One for operators, which writes its key file.
        desk = 'COMMAND="web --listen 127.0.0.1:8081 --tls /etc/matchengine/fix"'
        self.gateway.run(f"cd /etc/matchengine; sed '1c {desk}' web.env >desk.env")
        self.gateway.run("systemctl enable --now matchengine-gateway@desk")
        wait_for_port(self.gateway, 8081)
        key = self.key(KEY.changed({"key 7": "key --operator teacher", "matchengine-web": "matchengine-desk"}))
        values = {"account": 8, "name": "bob", "requestId": "1" * 16, "recvWindow": 60_000}
        request = rest_request("POST", "/operator/key", key, **values)
        with self.gateway.thread() as thread:
            status, _, answer = thread.submit(request.send, "127.0.0.1:8081").result()
        assert status == 200, answer

    def order_by_fix(self, name):
        alice = self.operator.directory / "certs/ALICE"
        tls = ssl.create_default_context(cafile=alice / "ca.crt")
        tls.load_cert_chain(alice / "tls.crt", alice / "tls.key")
        client = FixClient(f"{self.gateway.host}:9879", "ALICE", tls=tls)

        def log_on():
            # After a restore, the gateway closes its connections until it has found the new cluster.
            with suppress(ssl.SSLError, ConnectionError, AssertionError):
                return client.log_on((141, "Y"))

        try:
            with self.operator.thread() as thread:
                thread.submit(until, log_on, "the gateway accepts a Logon").result()
            client.order(name, 1, 1, "1")
            while name not in client.reported("0"):
                client.expect(1)
        finally:
            client.disconnect()

    def replace(self, lost):
        self.operator.run(REMOVE.changed({"nodeA": lost.name}).text)
        self.nodes[self.nodes.index(lost)] = node = self.node("nodeD", lost.host)
        node.run(START.text)
        assert "3 voters, quorum 2; 3 answer" in self.operator.run(ADD.changed({HOSTS[0]: lost.host}).text)

    def back_up(self):
        nightly = block_with("backups.md", "mkdir -p backups")
        self.operator.run(re.sub(r"127\.0\.0\.1:5005(\d)", r"10.0.0.\1:50051", nightly.text))

    def restore(self):
        self.operator.run("for node in nodeE nodeF nodeG; do matchengine cert node $node; done")
        self.nodes = [self.node(f"node{letter}", host) for letter, host in zip("EFG", HOSTS, strict=True)]
        first, *others = self.nodes
        first.copy_from(self.operator, "backups")
        identity = re.search(r"identity (\w+)", first.run(RESTORE.text))[1]
        for node in others:
            node.run(START.text)
            self.operator.run(f"matchengine member add {node.name} {node.host}:50051")
        until(lambda: len(self.exporter.exits()) == 3, "the exporters stop")
        for name in ("postgres", "kafka"):
            assert self.exporter.exits()[f"matchengine-export@{name}"] == "1"
            self.exporter.run(ACCEPT.changed({"IDENTITY": identity, "postgres": name}).text)
        self.exporter.run("mv /var/lib/matchengine-archive{,.old}; systemctl restart matchengine-export@archive")

    def rows(self, query):
        command = f'runuser -u postgres -- psql -At venue -c "SELECT json_agg(found) FROM ({query}) found"'
        return json.loads(self.exporter.run(command).strip() or "[]")

    def check(self):
        """The exports have each acknowledged order and fill once; returns the orders that have not traded."""
        assert [machine.exits() for machine in self.network.machines if machine.exits()] == []
        acknowledged, unknown = self.trader.acknowledged, self.trader.unknown
        orders = "SELECT * FROM matchengine.orders WHERE account = 7"
        until(lambda: self.rows("SELECT 1 FROM pg_tables WHERE tablename = 'orders'"), "the tables are there")
        until(lambda: self.rows(f"{orders} AND text_id = '{[*acknowledged][-1]}'"), "the export has the last order")
        # An order that lives on after a restore gets a second row, with the same id.
        exported = {(row["text_id"], row["order_id"]) for row in self.rows(orders)}
        assert max(Counter(name for name, _ in exported).values()) == 1
        assert {each for each in exported if each[0] not in unknown} == {
            (name, answer["orderId"]) for name, answer in acknowledged.items()
        }
        fills = self.rows("SELECT text_id, trade_id, order_id FROM matchengine.executions")
        told = {(name, fill["tradeId"]) for name, answer in acknowledged.items() for fill in answer.get("fills", ())}
        assert set() < told <= {(row["text_id"], row["trade_id"]) for row in fills}
        assert len(fills) == 2 * len(self.rows("SELECT trade_id FROM matchengine.trades"))
        until(lambda: len(self.consumer.executions()) >= len(fills), "Kafka has all fills")
        published = [(int(trade_id), int(order_id)) for _, trade_id, order_id, *_ in self.consumer.executions()]
        assert sorted(published) == sorted((row["trade_id"], row["order_id"]) for row in fills)
        return {name for name, _ in exported} - {row["text_id"] for row in fills}

    def check_archive(self):
        trades = [row["trade_id"] for row in self.rows("SELECT trade_id FROM matchengine.trades ORDER BY 1")]
        table = "read_table('/var/lib/matchengine-archive/all/trades')"
        program = f"from pyarrow.parquet import read_table; print({table}['trade_id'].to_pylist())"
        until(lambda: json.loads(self.exporter.run(f'{sys.executable} -c "{program}"')) == trades, "a whole archive")

    def open_orders(self):
        return sorted(order["clientOrderId"] for order in self.trader.open_orders())


def test_from_the_installation_to_the_exports(network):
    site = Site(network, "today")
    exported = site.add_exporters_and_fix()
    assert site.open_orders() == sorted(exported)


@pytest.mark.nightly
@pytest.mark.parametrize("version", ["today", "release"])
def test_from_the_installation_to_a_restore(network, version):
    site = Site(network, version)
    trader = site.trader
    if version == "release":
        with trader.trading("upgrade"):
            site.upgrade()
    site.add_exporters_and_fix()

    with trader.trading("the leader's machine vanishes"):
        lost = site.leader()
        lost.vanish()
        site.order_by_fix("second")
        site.operator.run("matchengine cluster status", exit_code=4)
    site.check()
    with trader.trading("replacement"):
        site.replace(lost)
    saved = site.open_orders()
    assert saved == sorted(site.check())
    site.check_archive()
    assert "no difference" in site.operator.run("matchengine audit")

    site.back_up()
    with trader.trading("after the backup"):
        site.operator.run(f"({block_with('backups.md', '--id drill').text})")
    site.check()
    for node in site.nodes:
        node.vanish()
    site.restore()
    assert site.open_orders() == saved
    with trader.trading("after the restore"):
        site.order_by_fix("third")
    site.check()
    assert site.rows("SELECT kind FROM matchengine.export_breaks") == [{"kind": "cluster"}]
