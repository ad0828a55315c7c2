"""``matchengine export kafka`` with a real node and a real broker."""

import asyncio
import json
import os
import re
import secrets
import signal
import subprocess
import sys
import time
from collections import defaultdict
from concurrent.futures import Future
from decimal import Decimal
from unittest.mock import Mock

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition, admin
from exchange_under_test import COMMAND, ENVIRONMENT, TIMEOUT_S, Exchange
from tests.docs.page_blocks import ROOT, run_by
from tests.export.exported_exchange import NODE, load, lose_journal, must, restore_backup, started, trade

import matchengine
from command_line import Finished
from futures_story import WALLETS, tell_futures_story
from java_libraries import command_of, libraries
from kafka_broker import KAFKA
from matchengine import BUY, SELL
from matchengine.cluster.processes import free_addresses
from matchengine.export.following import last_index, portions
from matchengine.export.kafka_connection import KafkaConnection
from matchengine.export.kafka_records import KafkaRecords
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.tools.chaos.broker import OwnBroker
from money_story import RICH, tell_redemption_story, tell_story

pytestmark = pytest.mark.ci

KINDS = "trades", "executions", "movements"
SECRET = "s3cret"
#: The exporter, which stops itself when the broker has the records of its first transaction with a trade.
STALLING = """
import signal, sys
import confluent_kafka

class Producer(confluent_kafka.Producer):
    has_trade = has_stalled = False

    def produce(self, topic, *arguments, **more):
        Producer.has_trade |= topic.endswith(".trades")
        super().produce(topic, *arguments, **more)

    def commit_transaction(self, timeout):
        if Producer.has_trade and not Producer.has_stalled:
            Producer.has_stalled = True
            self.flush()
            signal.raise_signal(signal.SIGSTOP)  # after os.kill, this thread might still commit
        super().commit_transaction(timeout)

confluent_kafka.Producer = Producer
from matchengine.cli.main import main
sys.exit(main(sys.argv[1:]))
"""
#: The exporter, for which a compacted topic of trades appears just when it creates the topic of its first argument.
OVERTAKEN = """
import sys
from matchengine.cli.main import main
from matchengine.export.kafka_connection import KafkaConnection

create = KafkaConnection.create

async def overtaken(connection, topic, *arguments):
    prefix, kind = topic.split(".")
    if kind == sys.argv[1]:
        await create(connection, f"{prefix}.trades", 1, {"cleanup.policy": "compact"})
    if kind != "trades":
        await create(connection, topic, *arguments)

KafkaConnection.create = overtaken
sys.exit(main(sys.argv[2:]))
"""


def run_apart(exchange, line, program=COMMAND):
    """Run a command in a process of its own, so that a hang or a crash in librdkafka fails only one test."""
    command = [*program, *line.split(), "--addresses", exchange.address]
    environment = os.environ | {"PYTHONPATH": ENVIRONMENT["PYTHONPATH"]}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    return Finished(done.returncode, done.stdout, done.stderr)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Anybody may do anything at its ``address``.  At ``guarded`` there are TLS, SASL and ACLs."""
    directory, (guarded,) = tmp_path_factory.mktemp("kafka"), free_addresses(1)
    tls = found_authority(directory / "certs", 2).issue(Identity(AccessRole.NODE, "broker"), ["127.0.0.1"], 2)
    (tls / "both.pem").write_text((tls / "tls.key").read_text() + (tls / "tls.crt").read_text())
    login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    settings = {
        "listeners": f"SASL_SSL://{guarded}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": tls / "both.pem",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "group.initial.rebalance.delay.ms": 0,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
    }
    running = OwnBroker(libraries(KAFKA), directory / "broker", settings)
    running.guarded, running.authority = guarded, tls / "ca.crt"
    running.start()
    yield running
    running.kill()


class Topics:
    """Those of one export."""

    def __init__(self, broker, prefix):
        self.broker, self.prefix = broker, prefix
        self.client = {"bootstrap.servers": broker.address, "log_level": 0, "reconnect.backoff.max.ms": 200}
        self.command = f"export kafka {broker.address} --prefix {prefix} --json"

    def export(self, exchange, options="", **more):
        return run_apart(exchange, f"{self.command} --once --timeout {TIMEOUT_S} {options}", **more)

    def start(self, exchange, options="", **more):
        line = f"{self.command} --addresses {exchange.address} {options}"
        process = exchange.start(line, stdout=subprocess.PIPE, **more)
        exchange.callback(process.kill)  # it may be stopped
        assert json.loads(process.stdout.readline())
        return process

    def stalled(self, exchange, options=""):
        """An exporter in the middle of a transaction."""
        process = self.start(exchange, options, program=[sys.executable, "-c", STALLING])
        load(exchange)
        assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1])
        return process

    def administer(self, call, *items):
        client = admin.AdminClient(self.client)
        for answer in getattr(client, call)([*items]).values():
            answer.result()

    def create(self, kind, settings=None):
        self.administer("create_topics", admin.NewTopic(f"{self.prefix}.{kind}", config=settings or {}))
        self._until_shown(kind, exists=True)

    def delete(self, kind):
        self.administer("delete_topics", f"{self.prefix}.{kind}")
        self._until_shown(kind, exists=False)

    def _until_shown(self, kind, *, exists):
        """The controller confirms a change before the broker knows of it."""
        topic = f"{self.prefix}.{kind}"
        client = admin.AdminClient(self.client)
        deadline = time.monotonic() + TIMEOUT_S
        while (topic in client.list_topics(timeout=TIMEOUT_S).topics) != exists:
            assert time.monotonic() < deadline, f"the broker does not show the change of {topic}"
            time.sleep(0.05)

    def read(self, kind, isolation="read_committed"):
        """The values by their key, once no transaction is open."""
        topic, found = f"{self.prefix}.{kind}", defaultdict(list)
        settings = {**self.client, "group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True}
        with Consumer({**settings, "isolation.level": "read_uncommitted"}) as consumer:
            numbers = consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions
            ends = {n: consumer.get_watermark_offsets(TopicPartition(topic, n), TIMEOUT_S)[1] for n in numbers}
        with Consumer({**settings, "isolation.level": isolation, "fetch.wait.max.ms": 10}) as consumer:
            consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in ends])
            while any(ends.values()):
                record = consumer.poll(TIMEOUT_S)
                if record.error() is None:
                    found[record.key().decode()].append(json.loads(record.value()))
                elif record.error().code() == KafkaError._PARTITION_EOF and record.offset() >= ends[record.partition()]:
                    ends[record.partition()] = 0
        return found

    def trades(self):
        return [(e["generation"], int(e["trade_id"]), Decimal(e["price"])) for e in self.read("trades")["ACME"]]

    def breaks(self):
        return {key: last["kind"] for key, (*_, last) in self.read("position").items() if key.startswith("break/")}


@pytest.fixture
def topics(broker):
    return Topics(broker, secrets.token_hex(4))


@pytest.fixture
def exchange(tmp_path):
    with Exchange(tmp_path) as own:
        yield started(own)


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """An exchange that the tests only read, with a trade behind the bust."""
    with Exchange(tmp_path_factory.mktemp("market")) as shared:
        tell_story(started(shared).address)
        with ExchangeClient(shared.address) as buyer, ExchangeClient(shared.address, account=2) as seller:
            buyer.new_order("COIN/USD", BUY, "1", "90", cl_ord_id=3)
            seller.new_order("COIN/USD", SELL, "1", "90", cl_ord_id=3)
        yield shared


def fields(events, names):
    return [tuple(event[name] for name in names.split()) for event in events]


def assert_equal_to_journal(exchange, topics):
    """Every key has what the node's queries tell, in their order."""
    with ExchangeReader(exchange.address) as reader:
        reports = [each for page in reader.pages(reader.past_reports, all_accounts=True) for each in page.reports]
        moved = [each for page in reader.pages(reader.past_movements, all_accounts=True) for each in page.movements]
    fills = [each for each in reports if each.exec_type in "FH"]
    for kind, rows, key, names in (
        ("trades", [each for each in fills if each.side == BUY], "symbol", "trade_id"),
        ("executions", fills, "account", "sequence trade_id order_id cl_ord_id last_px last_qty cum_notional"),
        ("movements", moved, "account", "sequence asset amount balance"),
    ):
        right = defaultdict(list)
        for row in rows:
            right[str(getattr(row, key))].append(tuple(str(getattr(row, n)) for n in (*names.split(), "exchange_time")))
        assert {key: fields(events, f"{names} time_ns") for key, events in topics.read(kind).items()} == right


async def records_of(address):
    """The values by kind and key."""
    found = defaultdict(lambda: defaultdict(list))
    async with matchengine.ExchangeReader(address) as reader:
        async for entries in portions(reader.drop_copy(after=0, until=await last_index(reader), updates=True)):
            for kind, key, value in KafkaRecords(entries, 1):
                found[kind][key].append(json.loads(value))
    return found


async def test_the_records_name_a_redemption(exchange):
    await asyncio.to_thread(tell_redemption_story, exchange.address)
    records = await records_of(exchange.address)
    assert fields(records["movements"]["2"][-2:], "kind asset amount source") == [
        ("redemption", "RAIN", "-6", "RAIN"),
        ("redemption", "EUR", "6.00", "RAIN"),
    ]


async def test_the_records_have_exact_values_in_the_fields_of_the_manual(market):
    records = await records_of(market.address)
    assert fields(records["trades"]["COIN/USD"], "kind trade_id price quantity taker") == [
        ("trade", "1", "100.00", "2", "buy"),
        ("trade", "2", "100.00", "1", "buy"),
        ("bust", "2", "100.00", "1", None),
        ("trade", "3", "90.00", "1", "sell"),
    ]
    assert fields(records["executions"]["1"][1:3], "kind account fee") == [
        ("fill", 1, "0.10"),
        ("bust", 1, "-0.10"),
    ]
    assert fields(records["movements"]["2"][:1], "kind amount symbol") == [("deposit", RICH, None)]
    (example,) = run_by(__file__, "docs/specifications/exports.md")
    varying = {"time_ns": "", "log_index": ""}
    assert records["trades"]["COIN/USD"][0] | varying == json.loads(example.text) | varying
    page = (ROOT / "docs/specifications/exports.md").read_text()
    for kind in KINDS:
        named = frozenset(re.findall(r"\w+", " ".join(re.findall(rf"\n\| (?:all|{kind}) \|(.*?)\|", page))))
        assert {frozenset(event) for events in records[kind].values() for event in events} == {named}


def test_the_manual_shows_a_consumer(market, broker):
    command, program, *_ = run_by(__file__, "docs/guides/exporters.md")
    here = {"localhost:9092": broker.address}
    must(run_apart(market, command.changed(here).text.removeprefix("matchengine ")))
    shown = subprocess.check_output([sys.executable, "-c", program.changed(here).text], text=True, timeout=TIMEOUT_S)
    assert shown == "trade COIN/USD 2 at 100.00\n"


def test_tls_sasl_and_the_rights_of_the_manual(market, broker, topics, tmp_path, monkeypatch):
    *_, block = run_by(__file__, "docs/guides/exporters.md")
    file = tmp_path / "kafka.properties"
    file.write_text(block.changed({"/etc/matchengine/kafka-ca.crt": str(broker.authority)}).text)
    scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
    user = admin.UserScramCredentialUpsertion("exporter", scram, SECRET.encode())
    topics.administer("alter_user_scram_credentials", user)

    def export(password):
        monkeypatch.setenv("MATCHENGINE_KAFKA_PASSWORD", password)
        done = run_apart(market, f"export kafka {broker.guarded} --prefix {topics.prefix} --properties {file} --once")
        assert SECRET not in done.out + done.err
        return done

    done = export(f"not-{SECRET}")
    assert done.code == 3 and "invalid credentials" in done.err, done.err
    done = export(SECRET)
    assert done.code == 3 and "authorization failed" in done.err, done.err
    rights = {"topic": "read write describe_configs create", "transactional_id": "write", "group": "describe"}
    acls = [
        admin.AclBinding(resource, f"{topics.prefix}.", "prefixed", "User:exporter", "*", operation, "allow")
        for resource, operations in rights.items()
        for operation in operations.split()
    ]
    topics.administer("create_acls", *acls)
    market.until(lambda: export(SECRET).code == 0, market.node)  # the broker learns of them a moment later
    assert_equal_to_journal(market, topics)


def test_each_event_arrives_once_through_kills_and_with_two_exporters(exchange, broker, topics):
    tell_story(exchange.address)
    topics.stalled(exchange).kill()
    fenced = topics.stalled(exchange)
    last = topics.stalled(exchange)
    broker.kill()
    last.send_signal(signal.SIGCONT)
    load(exchange)
    exchange.until(lambda: "waiting for the broker" in (exchange.directory / "log").read_text(), last)
    broker.start()
    exchange.until(lambda: "resumed" in (exchange.directory / "log").read_text(), last)
    fenced.send_signal(signal.SIGCONT)
    exchange.node.kill()
    exchange.node.wait()
    exchange.start_node(NODE)
    assert fenced.wait() == 1 and "another exporter has taken over" in (exchange.directory / "log").read_text()
    load(exchange)
    exchange.until(lambda: sum(int(each["quantity"]) for each in topics.read("trades")["ACME"]) == 5 * 600, last)
    broker.freeze()
    exchange.callback(broker.thaw)
    last.terminate()
    assert last.wait(TIMEOUT_S) == 0
    broker.thaw()
    assert_equal_to_journal(exchange, topics)
    assert len(topics.read("trades", "read_uncommitted")["COIN/USD"]) > len(topics.read("trades")["COIN/USD"])

    by_java = {f"{topics.prefix}.{kind}": defaultdict(list) for kind in KINDS}
    lines = subprocess.check_output([*command_of(KAFKA / "Reader.java"), broker.address, *by_java], text=True)
    for topic, key, value in (line.split("\t") for line in lines.splitlines()):
        by_java[topic][key].append(json.loads(value))
    assert [*by_java.values()] == [*map(topics.read, KINDS)]


@pytest.mark.nightly
def test_an_exporter_whose_transaction_has_timed_out_goes_on(exchange, topics):
    (exchange.directory / "small").write_text("transaction.timeout.ms=3000\nqueue.buffering.max.messages=100\n")
    exporter = topics.stalled(exchange, "--properties small")
    assert topics.trades() == []
    exporter.send_signal(signal.SIGCONT)
    exchange.until(topics.trades, exporter)
    assert_equal_to_journal(exchange, topics)


@pytest.mark.nightly
def test_a_gap_and_a_restored_cluster_wait_for_the_operator(exchange, topics):
    trade(exchange, 10)
    index = must(topics.export(exchange)).last["index"]
    trade(exchange, 20)
    lose_journal(exchange)
    must(exchange.call("backup night.backup --no-journal"))
    trade(exchange, 30)
    done = topics.export(exchange)
    assert done.code == 1 and f"--accept-gap {index}" in done.err
    last = must(topics.export(exchange, f"--accept-gap {index}")).last["index"]
    restore_backup(exchange)
    trade(exchange, 40)
    done = topics.export(exchange)
    assert done.code == 1 and "another --prefix" in done.err
    must(topics.export(exchange, done.err[done.err.index("--accept-cluster") :]))
    assert topics.trades() == [(1, 1, 10), (1, 3, 30), (2, 3, 40)]
    breaks = {f"break/1/{index}": "gap", f"break/1/{last}": "cluster"}
    assert topics.breaks() == breaks

    topics.delete("trades")
    done = topics.export(exchange)
    assert done.code == 1 and "trades before generation 2" in done.err
    must(topics.export(exchange, "--accept-gap 0"))
    assert topics.trades() == [(2, 3, 40)]
    assert topics.breaks() == breaks | {"break/1/0/trades": "lost_trades"}


def test_a_running_exporter_outlives_a_refused_one_and_a_deleted_topic(exchange, market, topics):
    trade(exchange, 10)
    running = topics.start(exchange)
    exchange.until(topics.trades, running)
    done = topics.export(market)
    assert done.code == 1 and "--accept-cluster" in done.err
    assert len({claim["run"] for claim in topics.read("position")["exporter"]}) == 1
    topics.delete("executions")
    trade(exchange, 20)
    exchange.until(lambda: len(topics.trades()) == 2, running)
    assert_equal_to_journal(exchange, topics)


@pytest.mark.nightly
def test_the_first_futures_event_creates_its_topic_although_the_journal_has_expired(exchange, topics):
    def wallets():
        changes = {int(account): fields(events, "amount fee") for account, events in topics.read("futures").items()}
        return {
            account: sum(Decimal(amount or 0) - Decimal(fee or 0) for amount, fee in rows)
            for account, rows in changes.items()
        }

    trade(exchange, 10)
    lose_journal(exchange)
    must(topics.export(exchange))
    assert f"{topics.prefix}.futures" not in admin.AdminClient(topics.client).list_topics(timeout=TIMEOUT_S).topics
    tell_futures_story(exchange.address)
    must(topics.export(exchange))
    assert wallets() == WALLETS

    topics.delete("futures")
    assert "writing them again" in must(topics.export(exchange, "--accept-gap 0")).err
    assert wallets() == WALLETS


@pytest.mark.nightly
def test_a_topic_that_was_replaced_is_filled_again_unless_it_has_records(market, topics):
    name = f"{topics.prefix}.trades"
    assert must(topics.export(market)).err == ""
    assert "retention" not in must(topics.export(market)).err, "the exporter's own topics keep all events"
    for has_record in (True, False):
        topics.delete("trades")
        topics.create("trades")
        if has_record:
            with Producer(topics.client) as producer:
                producer.produce(name, "{}", "ACME")
            done = topics.export(market)
            assert done.code == 1 and name in done.err and "recreated" in done.err
    assert f"{name} has retention.ms=604800000" in must(topics.export(market)).err
    assert_equal_to_journal(market, topics)


@pytest.mark.parametrize(
    ("kind", "settings", "said"),
    [
        ("position", {"cleanup.policy": "compact,delete"}, "the position would expire"),
        ("trades", {"cleanup.policy": "compact"}, "only the last event of each key"),
        ("trades", {"max.message.bytes": "100"}, "too large"),
    ],
)
def test_an_unfit_topic_is_refused(market, topics, kind, settings, said):
    topics.create(kind, settings)
    done = run_apart(market, topics.command)
    assert done.code == 3 and said in done.err, done.err


@pytest.mark.parametrize("moment", ["position", "trades"])
def test_an_unfit_topic_is_refused_also_if_it_appears_after_the_start(market, topics, moment):
    done = topics.export(market, program=[sys.executable, "-c", OVERTAKEN, moment])
    assert done.code == 3 and f"{topics.prefix}.trades has cleanup.policy=compact" in done.err, done.err


def test_the_position_is_found_far_back_and_never_guessed(market, topics):
    def export_behind(*records):
        with Producer(topics.client) as producer:
            for key, value in records:
                producer.produce(f"{topics.prefix}.position", value, key)
        return topics.export(market)

    assert must(topics.export(market)).last["trades"] == 4
    assert must(export_behind(*[("exporter", "{}")] * 300)).last["trades"] == 0
    newer = json.dumps(topics.read("position")["position"][-1] | {"schema_version": 2})
    for value, said in (newer, "writes schema version 1"), (None, "has no position"):
        done = export_behind(("position", value))
        assert done.code == 3 and said in done.err, done.err


async def test_only_an_optional_topic_may_be_hidden_from_the_exporter():
    denied = Future()
    denied.set_exception(KafkaException(KafkaError(KafkaError.TOPIC_AUTHORIZATION_FAILED)))
    connection = KafkaConnection({}, "test")
    connection._admin = Mock(**{"describe_topics.return_value": {"x.futures": denied}})
    try:
        assert await connection.identities(["x.futures"], optional=["x.futures"]) == {}
        with pytest.raises(KafkaException):
            await connection.identities(["x.futures"])
    finally:
        connection.close()
