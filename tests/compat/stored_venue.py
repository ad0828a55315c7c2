"""What a release stores of a venue with money: directories of ``up``, a backup, an archive, and both exports.

The archive and the exports end in the middle of the journal.  So a later program has to continue them, and what it adds
is the same on any day.  The phase of STOCK depends on the day, so no question is about it.
"""

import csv
import json
import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pyarrow as pa
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from exchange_under_test import TIMEOUT_S, Exchange, lines_of, must
from pyarrow import parquet
from stored_answers import END_OF_READING
from surface_of_output import TEST_VENUE, VENUE

from fix_client import FixClient
from java_libraries import libraries
from kafka_broker import KAFKA
from matchengine.cluster.processes import free_addresses
from matchengine.tools.chaos.broker import OwnBroker
from postgres_server import postgres_server, query

TOPICS = {f"matchengine.{kind}": "delete" for kind in ("trades", "executions", "movements")}
TOPICS["matchengine.position"] = "compact"
TABLES = ("orders", "executions", "trades", "movements", "export_breaks")
ARCHIVED = ("trades", "reports", "movements", "books")

#: The snapshot and the exports have these.
EARLIER = """
deposit 3 USD 500 --source bank --number 1
transfer 1 3 USD 25.50 --source bank --number 2
withdraw 3 USD 40 --source bank --number 3
submit COIN sell 30 10.00 --display 10 --id offer --account 2
submit COIN buy 4 10.00 --id 1
submit COIN buy --amount 55 --id 1 --account 3
submit COIN buy 5 9.00 --until 2200-01-01T00:00 --id bid
submit COIN buy 2 --stop 8.00 --take-profit --id profit --account 3
bust 1
account freeze 4
"""
#: Only the log and the journal have these.  They also change rows that are exported already.
LATER = """
withdraw 3 USD 10 --source bank --number 4
withdraw post bank 3
submit COIN buy 3 10.00 --id 2
reduce bid 1
bust 2
account freeze 5
"""
PAST = [
    "orders --past --all-accounts",
    "executions --all-accounts",
    "trades COIN --past",
    "movements --all-accounts",
    "actions",
]
QUESTIONS = [
    "balances --all-accounts",
    "asset status",
    "book COIN",
    "orders --once",
    "account show 1",
    "account show 2",
]
#: They bring out holds, triggers, the numbers of sources and the next ids.
NEXT = [
    "deposit 3 USD 500 --source bank --number 1",
    "deposit 3 USD 501 --source bank --number 1",
    "withdraw void bank 4",
    "submit COIN buy 500 10.00 --id 3",
    "submit COIN sell 5 8.00 --id 3 --account 2",
    "bust 3",
]
#: What the stored test venue has beyond ``TEST_VENUE``.  The flow's orders are random, so no question is about SIM.
ROSTER_AND_FLOW = """
[instruments.SIM]
tick = "0.01"
flow = { price = "50", rate = 1 }

[accounts.student]
number = 11
count = 2
roster = "roster.csv"
key = true
"""
EXTENDED_VENUE = """\
extends = "binance"

venue = { nodes = 1, port = 0, web = "127.0.0.1:0", fix = "127.0.0.1:0" }
instruments.SOLUSDT = { like = "ETHUSDT", base = "SOL", lot = "0.001" }
accounts.alice.funds.USDT = "500"
accounts.alice.fix.recv_window = 60
"""


def start(exchange, name="matchengine"):
    """``up`` keeps the ports of its last start, which may be taken by now; so it is given others."""
    if (file := exchange.directory / f"up-{name}-data" / "addresses.json").exists():
        file.write_text(re.sub(r"127\.0\.0\.1:\d+", lambda _: free_addresses(1)[0], file.read_text()))
    return exchange.up(f"up-{name}.toml")


def start_broker(exchange):
    broker = OwnBroker(libraries(KAFKA), Path(exchange.enter_context(TemporaryDirectory())) / "broker")
    broker.start()
    exchange.callback(broker.kill)
    return {"bootstrap.servers": broker.address, "log_level": 0, "reconnect.backoff.max.ms": 200}


def export_to_kafka(exchange, client):
    return must(exchange.call(f"export kafka {client['bootstrap.servers']} --once --json --timeout {TIMEOUT_S}")).last


def records(client, topic):
    """Key and value of all that is committed, by key; without the claims, which name a machine."""
    found = []
    with Consumer({**client, "group.id": "test", "enable.partition.eof": True}) as consumer:
        for number in consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions:
            partition = TopicPartition(topic, number, OFFSET_BEGINNING)
            # A commit takes a moment to show.
            with Consumer({**client, "group.id": "test", "isolation.level": "read_uncommitted"}) as other:
                _, end = other.get_watermark_offsets(partition, TIMEOUT_S)
            consumer.assign([partition])
            while not (record := consumer.poll(TIMEOUT_S)).error() or record.offset() < end:
                found += [] if record.error() else [[record.key().decode(), record.value().decode()]]
    return sorted((each for each in found if each[0] != "exporter"), key=lambda each: each[0])


# --- writing -----------------------------------------------------------------------------------


def write(folder, engine):
    (folder / f"up-{engine}.toml").write_text(VENUE.replace("[venue]", f'[venue]\nengine = "{engine}"'))
    with Exchange(folder) as exchange:
        ready = start(exchange, engine)
        for line in EARLIER.strip().splitlines():
            must(exchange.call(line))
        alice = FixClient(ready["fix"], "alice").log_on()
        alice.send(
            "D", (11, "fix"), (55, "COIN"), (54, 1), (38, 1), (40, 2), (44, "7"), (59, 1), (60, alice.sent[1][1])
        )
        assert alice.expect(1)[0].get(150) == "0"
        alice.disconnect()
        must(exchange.run("raftadmin @ snapshot"))
        if engine == "matchengine":
            write_exports(exchange, TOPICS)
        for line in LATER.strip().splitlines():
            must(exchange.call(line))
        if engine == "matchengine":
            must(exchange.call("backup journal.backup --journal"))


def write_test_venue(folder):
    (folder / "up-test.toml").write_text(TEST_VENUE + ROSTER_AND_FLOW)
    (folder / "roster.csv").write_text("name\nAda Lovelace\nÉmilie du Châtelet\n", encoding="utf-8")
    with Exchange(folder) as exchange:
        start(exchange, "test")
        must(exchange.call("submit COIN buy 50 3.33 --id bid"))
        fill_a_lot(exchange)
        must(control(exchange, "advance --minutes 1"))
        must(exchange.run("raftadmin @ snapshot"))
        fill_a_lot(exchange)
        must(control(exchange, "advance --minutes 1"))


def write_extended_venue(folder):
    """The web gateway sends its orders as batches of requests, with keys and deadlines."""
    (folder / "up-extended.toml").write_text(EXTENDED_VENUE)
    with Exchange(folder) as exchange:
        keys = start(exchange, "extended")["keys"]
        assert bid_for_alice(exchange, keys, "snapshot") == 200
        must(exchange.run("raftadmin @ snapshot"))
        assert bid_for_alice(exchange, keys, "log") == 200


def bid_for_alice(exchange, keys, name):
    """The status of the web gateway's response."""
    alice = next(key for key in keys if key["name"] == "alice")
    terms = "symbol=SOLUSDT&side=BUY&type=LIMIT&timeInForce=GTC&quantity=0.1&price=100"
    line = f"POST order {terms}&newClientOrderId={name}"
    return exchange.request(line, {"apiKey": alice["key"], "secret": alice["secret"]})[0]


def control(exchange, line):
    return exchange.run(f"test {line} --file up-test.toml --json")


def fill_a_lot(exchange):
    """The fee of one lot is a third of a cent, so what it costs depends on the order's running total."""
    order_id = must(exchange.call("order bid --json")).last["order_id"]
    must(control(exchange, f"fill {order_id} 1"))


def write_exports(exchange, topics):
    must(exchange.call("archive --dir whole-archive --books --once"))
    with postgres_server() as server:
        url = server.new_database()
        must(exchange.call(f"export postgres {url} --once"))
        dump = subprocess.check_output([server.programs / "pg_dump", "--inserts", "--no-owner", url], text=True)
    # Without comments, and without what only psql understands.
    (exchange.directory / "postgres.sql").write_text(re.sub(r"(?m)^(--|\\).*\n", "", dump))
    client = start_broker(exchange)
    export_to_kafka(exchange, client)
    (exchange.directory / "kafka.json").write_text(json.dumps({topic: records(client, topic) for topic in topics}))


# --- asking ------------------------------------------------------------------------------------


def outcomes(exchange, lines, prefix=""):
    for line in lines:
        done = exchange.call(f"{line} --json")
        yield prefix + line, [done.code, lines_of(done)]


def state(exchange, data_dir):
    """The journal with its times, answers before and after more commands, and the audit of all that."""
    for name in ("ALWAYS", "NEW_YORK"):
        yield f"calendar {name}", must(exchange.call(f"calendar show {name} --json")).last["definition"]
    for line in PAST:
        yield f"past: {line}", [*csv.DictReader(must(exchange.call(f"{line} --csv")).out.splitlines())]
    yield from outcomes(exchange, QUESTIONS)
    yield END_OF_READING, exchange
    yield from outcomes(exchange, NEXT)
    yield from outcomes(exchange, QUESTIONS, "then ")
    stop_and_audit(exchange, data_dir)


def stop_and_audit(exchange, data_dir):
    must(exchange.run("raftadmin @ snapshot"))
    exchange.node.terminate()
    exchange.node.wait()
    # Not of the running node, which would name the address that it had when it was stored.
    must(exchange.run(f"audit {data_dir}"))


def directory_of_up(exchange, engine="matchengine"):
    """The venue has the same keys, and its file funds nothing twice."""
    keys = start(exchange, engine)["keys"]
    yield "keys", keys
    yield "FIX sessions", lines_of(must(exchange.call("fix-session list --json")))
    for key in keys:
        line = "GET /operator/accounts" if key["name"] == "desk" else "GET myTrades symbol=COIN"
        yield f"{line} of {key['name']}", [*exchange.request(line, {"apiKey": key["key"], "secret": key["secret"]})]
    yield from state(exchange, f"up-{engine}-data/node1")


def directory_of_a_test_venue(exchange):
    """Its clock, its keys and an order's fee continue, and its calendar closes early on Friday."""
    yield "keys", start(exchange, "test")["keys"]
    for table in ("keys.csv", "operator-keys.csv"):
        yield table, (exchange.directory / "up-test-data" / table).read_text(encoding="utf-8")
    yield "clock", must(control(exchange, "now")).last["time"]
    yield END_OF_READING, exchange
    for lots in (3, 4):
        fill_a_lot(exchange)
        yield f"balances after {lots} lots", lines_of(must(exchange.call("balances --json")))
    for time in ("10:59", "11:01"):
        must(control(exchange, f"advance --to 2199-01-04T{time}:00Z"))
        yield f"phase at {time}", must(exchange.call("instrument status COIN --json")).last["rules"]["phase"]


def directory_of_an_extended_venue(exchange):
    keys = start(exchange, "extended")["keys"]
    yield "keys", keys
    yield "orders", lines_of(must(exchange.call("orders --once --json")))
    yield END_OF_READING, exchange
    yield "status of a new order", bid_for_alice(exchange, keys, "new")
    for line in ("balances --all-accounts", "book SOLUSDT"):
        yield line, lines_of(must(exchange.call(f"{line} --json")))


def backup(exchange):
    must(exchange.run("audit journal.backup"))
    must(exchange.run("restore journal.backup --id b --address @ --data-dir restored"))
    exchange.start_node("--id b --data-dir restored")
    yield from state(exchange, "restored")


def with_node(exchange):
    exchange.start_node("--id node1 --data-dir up-matchengine-data/node1")
    return exchange


def archive(exchange, names):
    must(exchange.call("archive --dir whole-archive --books --once"))
    for name in names:
        table = parquet.read_table(exchange.directory / "whole-archive" / "all" / name)
        # Nanoseconds cannot be read without pandas.
        plain = [each.with_type(pa.int64()) if pa.types.is_timestamp(each.type) else each for each in table.schema]
        yield f"past: {name}", json.loads(json.dumps(table.cast(pa.schema(plain)).to_pylist(), default=str))


def postgres(exchange, tables):
    url = exchange.enter_context(postgres_server()).new_database()
    query(url, (exchange.directory / "postgres.sql").read_text())
    yield "written", must(exchange.call(f"export postgres {url} --once --json")).last
    for table in tables:
        rows = query(
            f"{url}&options=-cTimeZone%3DUTC", f"SELECT to_json(t)::text FROM matchengine.{table} t ORDER BY t"
        )
        yield f"past: {table}", [json.loads(row, parse_float=str) for (row,) in rows]


def kafka(exchange, topics):
    client = start_broker(exchange)
    admin = AdminClient(client)
    new = [NewTopic(topic, 1, config={"cleanup.policy": policy}) for topic, policy in topics.items()]
    for answer in admin.create_topics(new, request_timeout=TIMEOUT_S).values():
        answer.result()
    with Producer({**client, "enable.idempotence": True}) as producer:
        for topic, stored in json.loads((exchange.directory / "kafka.json").read_text()).items():
            for key, value in stored:
                producer.produce(topic, value, key)
    yield "written", export_to_kafka(exchange, client)
    for topic in [*topics][:-1]:
        yield f"past: {topic}", [[key, json.loads(value)] for key, value in records(client, topic)]


KINDS = {
    "directory of up": directory_of_up,
    "directory of up on hashicorp": lambda exchange: directory_of_up(exchange, "hashicorp"),
    "directory of a test venue": directory_of_a_test_venue,
    "directory of an extended venue": directory_of_an_extended_venue,
    "backup with a journal": backup,
    "archive of the whole exchange": lambda exchange: archive(with_node(exchange), ARCHIVED),
    "tables in PostgreSQL": lambda exchange: postgres(with_node(exchange), TABLES),
    "topics in Kafka": lambda exchange: kafka(with_node(exchange), TOPICS),
}
