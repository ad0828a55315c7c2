"""Lets a release write what users store, and keeps what it answers about it.

docs/internals/releasing.md has the command.

The answers must be the same on any day.  So what ends by the clock belongs to account 9 and to instruments of its own,
and no question is about its orders.
"""

import asyncio
import json
import sys
import tomllib

import stored_candles
import stored_fees
import stored_futures
import stored_machines
import stored_markets
import stored_recovery
import stored_redemptions
import stored_venue
from exchange_under_test import Exchange, lines_of, must
from pyarrow import parquet
from stored_answers import END_OF_READING, record

from matchengine import ExchangeClient
from matchengine.v1 import exchange_pb2 as pb

ENGINES = ("matchengine", "hashicorp")
SYMBOLS = ("ACME", "SHARED", "CALL", "STEPS")

IN_THE_SNAPSHOT = """
instrument add ACME --tick 0.01 --lot 1
instrument set ACME --positions --maker-fee 100 --taker-fee 250 --low-price 1 --high-price 1000 --refresh-seed 7
instrument set ACME --min-quantity 1 --max-quantity 10000 --min-amount 1 --max-amount 900000 --reprice-post-only
instrument add SHARED --tick 0.5 --lot 0.001
instrument set SHARED --pro-rata --top-order --min-share 0.002 --anonymous --price-digits 5
instrument add CALL --tick 1 --lot 10
instrument set CALL --phase opening-auction --auction-time 300
instrument add STEPS --tick 0.05 --lot 1
instrument change STEPS --tick 0.01
instrument set STEPS --price-steps "0:0.01 10:0.05"
instrument set STEPS --collar 2.5 --band 5 --static-band 10 --reference-price 50 --cancel-beyond-band
instrument add GONE --tick 1 --lot 1
instrument delist GONE
instrument add DAILY --tick 1 --lot 1
instrument add TIMED --tick 1 --lot 1
instrument set TIMED --pre-open-at 07:00 --opening-auction-at 08:00 --continuous-at 09:00
instrument set TIMED --closing-auction-at 17:00 --closed-at 17:30
account set 1 --max-orders 100 --max-rate 100000 --group 5
account set 3 --group 5
account set 2 ACME --max-position 500 --max-order-quantity 400 --max-order-amount 90000
account set 4 --blocked
access grant alice 1-3 7
access grant bob all
access revoke bob 100-199
submit DAILY buy 1 5 --tif day --id 1 --account 9
submit DAILY buy 1 5 --tif close --id 2 --account 9
submit ACME sell 30 100.50 --id 1
submit ACME sell 90 101.00 --display 10 --id iceberg
submit ACME buy 40 99.50 --until 2200-01-01T00:00 --id 3
submit ACME buy 10 100.50 --id 1 --account 2
submit ACME buy 5 --stop 101.00 --id stop --account 3
submit ACME sell 5 98.00 --stop 99.00 --id stop-limit --account 3
submit ACME sell 4 --trail 2% --id trailing --account 3
submit ACME sell 7 105.00 --id profit --account 5
submit ACME sell 7 --stop 95.00 --partner profit --id loss --account 5
submit ACME buy 6 --peg primary --offset -0.10 --id pegged --account 5
submit ACME buy 8 100.40 --peg midpoint --floating --self-trade cancel-oldest --id floating --account 5
submit SHARED sell 1.000 2000 --id 10
submit SHARED sell 3.000 2000 --id 10 --account 2
submit SHARED sell 6.000 2000 --id 10 --account 3
submit CALL buy 100 52 --id 11
submit CALL sell 60 50 --id 11 --account 2
submit STEPS sell 5 50 --id 12
submit STEPS sell 5 59 --id 13
submit ACME sell 3 --stop 96.00 --trail 1 --id after-loss --account 3
submit ACME buy 2 --stop 120.00 --id breakout --account 2
submit ACME buy 2 --stop 95.00 --take-profit --partner breakout --id dip --account 2
cancel-all --after 999999999 --account 5
"""
IN_THE_LOG = """
submit ACME buy 20 101.00 --post-only --id 20 --account 2
submit ACME sell 3 99.50 --tif ioc --id 21 --account 6
submit ACME sell 2 99.50 --tif fok --id 22 --account 6
submit ACME sell 2 99.50 --min 2 --id 23 --account 6
submit ACME buy 9 97.00 --id cancelled
cancel cancelled
reduce 3 5
replace 1 35 100.60 --new-id replaced
submit STEPS buy 1 50 --id 24 --account 2
submit CALL sell 30 51 --id 25 --account 3
account set 2 --max-orders 50
access grant carol 8
"""
QUESTIONS = [
    "instrument list",
    "access list",
    "fix-session list",
    *(f"book {symbol}" for symbol in SYMBOLS),
    *(f"account show {account}" for account in range(1, 7)),
    *(f"orders --once --account {account}" for account in (1, 2, 3, 5)),
]
#: They bring out what no query shows: places in queues, hidden quantities, triggers, and the next ids.
TRADES = [
    "submit ACME buy 1 99 --id 30 --account 4",
    "submit ACME buy 401 99 --id 30 --account 2",
    "submit ACME buy 1 100.60 --self-trade cancel-newest --id 30 --account 3",
    "submit ACME buy 70 101.00 --id 31 --account 6",
    "submit ACME sell 120 94.00 --id 32 --account 6",
    "submit ACME buy 80 94.00 --id 32 --account 7",
    "submit SHARED buy 5.000 2000 --id 33 --account 6",
    "submit STEPS buy 9 60 --id 34 --account 6",
    "instrument set CALL --phase continuous",
]
SETTINGS = """\
id = "a"
data_dir = "data/a"
address = "node-a.example:50051"
listen = "0.0.0.0:50051"
insecure = true
bootstrap = true
profile = "hashicorp"
engine = "matchengine"
feature_level = "3.6"
order_entry = "127.0.0.1:7001"
metrics = "127.0.0.1:9101"
connections = 100
client_orders = 101
feed_memory = 102
client_calls = 104
client_open_calls = 105
client_memory = 106
client_sessions = 107
client_subscriptions = 108
subscriptions = 109
request_memory = 110
memory = 1111
trailing_entries = 113
until_eof = true
log = "json"
log_level = "warning"
"""


# --- writing -----------------------------------------------------------------------------------


async def store_gateway_session(address, name):
    async with ExchangeClient(address) as client:
        claim = pb.GatewaySessionChange(action=pb.SESSION_ACTION_CLAIM, session=pb.GatewaySession(name=name))
        (session,) = await client.change_gateway_sessions([claim])
        session.next_in, session.next_out, session.answered, session.reported = 14, 13, 12, 11
        await client.change_gateway_sessions([pb.GatewaySessionChange(action=pb.SESSION_ACTION_STORE, session=session)])
        # Large enough to be compressed in the log.
        order = pb.NewOrder(symbol="DAILY", side=pb.SIDE_BUY, ord_type=pb.ORD_TYPE_LIMIT, price="1", quantity="1")
        order.time_in_force, order.cl_ord_id = pb.TIME_IN_FORCE_IOC, 3
        await client.apply([pb.Command(account=9, new_order=order)] * 200)


async def store_order_with_deadline(address, name):
    async with ExchangeClient(address, account=2, recv_window_s=60) as client:
        await client.new_order("ACME", pb.SIDE_BUY, "1", "80.00", cl_ord_id=name)


def write(folder):
    for engine in ENGINES:
        with Exchange(folder) as exchange:
            exchange.start_node(f"--id a --data-dir {engine} --engine {engine} --profile fast --bootstrap")
            for lines, name in ((IN_THE_SNAPSHOT, "MATCHENGINE/ALICE"), (IN_THE_LOG, "MATCHENGINE/BOB")):
                for line in lines.strip().splitlines():
                    must(exchange.call(line))
                asyncio.run(store_gateway_session(exchange.address, name))
                asyncio.run(store_order_with_deadline(exchange.address, name.partition("/")[2]))
                if lines is IN_THE_SNAPSHOT:
                    must(exchange.run("raftadmin @ snapshot"))
            if engine == "matchengine":
                must(exchange.call("backup exchange.backup --no-journal"))
                must(exchange.call("archive ACME STEPS --dir archive --books --account 2 --once"))
                keys = [must(exchange.run(f"access key {account} --json")).last for account in (1, 2, 3)]
                must(exchange.run(f"access revoke-key {keys[2]['apiKey']}"))
        stored_venue.write(folder, engine)
        stored_machines.write(folder, engine)
        stored_recovery.write(folder, engine)
    stored_futures.write(folder)
    stored_candles.write(folder)
    stored_markets.write(folder)
    stored_fees.write(folder)
    stored_redemptions.write(folder)
    stored_venue.write_test_venue(folder)
    stored_venue.write_extended_venue(folder)
    (folder / "issued.json").write_text(json.dumps(keys))
    (folder / "node.toml").write_text(SETTINGS)
    for log in (folder / "log", folder / "futures/log", *folder.glob("**/up-*/*.log")):
        log.unlink()


# --- asking ------------------------------------------------------------------------------------


def state(exchange):
    """Answers before and after more trades."""
    for symbol in (*SYMBOLS, "TIMED"):
        rules = must(exchange.call(f"instrument status {symbol} --json")).last["rules"]
        yield f"rules of {symbol}", {name: rules[name] for name in rules if (symbol, name) != ("TIMED", "phase")}
    yield from ((line, lines_of(must(exchange.call(f"{line} --json")))) for line in QUESTIONS)
    yield END_OF_READING, exchange
    yield from ((line, lines_of(exchange.call(line + " --json" * line.startswith("submit")))) for line in TRADES)
    yield from ((f"then {line}", lines_of(must(exchange.call(f"{line} --json")))) for line in QUESTIONS[3:])


def data_directory(exchange, engine="matchengine"):
    exchange.start_node(f"--id a --data-dir {engine} --engine {engine} --profile fast")
    yield from state(exchange)


def backup(exchange):
    must(exchange.run("restore exchange.backup --id b --address @ --data-dir restored"))
    exchange.start_node("--id b --data-dir restored")
    yield from state(exchange)


def archived_rows(exchange, name):
    table = parquet.read_table(exchange.directory / "archive" / name)
    # Times differ from run to run, and their nanoseconds cannot be read without pandas.
    return table.drop_columns([each.name for each in table.schema if "timestamp" in str(each.type)]).to_pylist()


def archive(exchange):
    """Its rows, after the command has gone on where the files end."""
    names = ("trades/ACME", "trades/STEPS", "books/ACME", "reports/2")
    stored = {name: archived_rows(exchange, name) for name in names}
    exchange.start_node("--id a --data-dir matchengine")
    yield END_OF_READING, exchange
    must(exchange.call("submit ACME buy 3 100.60 --id 40 --account 2"))
    must(exchange.call("archive ACME STEPS --dir archive --books --account 2 --once"))
    for name, stored_rows in stored.items():
        rows = archived_rows(exchange, name)
        for stored_row, row in zip(stored_rows, rows[: len(stored_rows)], strict=True):
            assert stored_row.items() <= row.items()
        yield name, json.loads(json.dumps(rows, default=str))


def key_file(exchange):
    """What two keys and a revoked one may see, also after the file has got another."""
    exchange.start_node("--id a --data-dir matchengine")
    exchange.start_web()
    keys = json.loads((exchange.directory / "issued.json").read_text())
    for moment in ("as stored", "with a new key"):
        for key in keys:
            status, body = exchange.request("GET openOrders symbol=ACME", key)
            orders = [order["clientOrderId"] for order in body] if status == 200 else body["code"]
            yield f"account {key['account']} {moment}", [status, orders]
        keys.append(must(exchange.run("access key 5 --json")).last)


def settings(exchange):
    yield from tomllib.loads(must(exchange.run("node --config node.toml --print-config")).out).items()


KINDS = {
    "data directory": data_directory,
    "data directory of hashicorp": lambda exchange: data_directory(exchange, "hashicorp"),
    "backup": backup,
    "archive": archive,
    "key file": key_file,
    "settings": settings,
    **stored_venue.KINDS,
    **stored_futures.KINDS,
    **stored_candles.KINDS,
    **stored_machines.KINDS,
    **stored_markets.KINDS,
    **stored_fees.KINDS,
    **stored_recovery.KINDS,
    **stored_redemptions.KINDS,
}


if __name__ == "__main__":
    record(sys.argv[1], write, KINDS)
