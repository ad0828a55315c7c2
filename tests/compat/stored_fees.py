"""What a release stores of accounts' own fee rates: a venue file, a directory of ``up``, and a backup."""

import csv

import stored_venue
from exchange_under_test import Exchange, lines_of, must
from stored_answers import END_OF_READING

#: Its clock stands still, so no funding depends on the day.
VENUE = """\
[venue]
port = 0
web = "127.0.0.1:0"
test = true
clock_start = 2199-01-04T10:55:00Z
clock_speed = 0

[assets]
USD = { decimals = 2 }
COIN = { decimals = 0 }

[instruments]
COIN = { base = "COIN", quote = "USD", maker_fee = 1000, taker_fee = 2500, fee_account = 9 }

[contracts]
COINUSD = { asset = "USD", tick = "1", lot = "1" }

[accounts.alice]
number = 1
funds = { USD = "100000" }
fees = { COIN.taker_fee = 2000, COINUSD-PERP.taker_fee = 100 }

[accounts.bob]
number = 2
funds = { USD = "100000", COIN = "1000" }
fees.COIN = { maker_fee = -500, taker_fee = 0 }

[operators.desk]
"""
IN_THE_SNAPSHOT = """
futures mark COINUSD-PERP 100
futures transfer 10000
futures transfer 10000 --account 2
fees set 3-4 COIN --maker-fee 0 --taker-fee 700
submit COIN sell 500 100.00 --id offer --account 2
submit COIN buy 10 100.00 --id 1
submit COINUSD-PERP sell 50 100 --id short --account 2
submit COINUSD-PERP buy 10 100 --id 2
"""
#: The rates of Bob change while his orders rest.
IN_THE_LOG = """
fees set 2 COINUSD-PERP --maker-fee 0
fees clear 4 COIN --maker
submit COIN buy --amount 1050 --price 100.00 --tif ioc --id 3
submit COINUSD-PERP buy 10 100 --id 4
"""
QUESTIONS = [
    *(f"fees show {account}" for account in range(1, 5)),
    "balances --all-accounts",
    *(f"futures wallet --account {account}" for account in (1, 2)),
]
#: They bring out the rates that are charged.
TRADES = ["submit COIN buy 10 100.00 --id 5", "submit COINUSD-PERP buy 10 100 --id 6"]


def write(folder):
    (folder / "up-fees.toml").write_text(VENUE)
    with Exchange(folder) as exchange:
        stored_venue.start(exchange, "fees")
        for line in IN_THE_SNAPSHOT.strip().splitlines():
            must(exchange.call(line))
        must(exchange.run("raftadmin @ snapshot"))
        for line in IN_THE_LOG.strip().splitlines():
            must(exchange.call(line))
        must(exchange.call("backup fees.backup --journal"))


def printed(exchange, lines, prefix=""):
    for line in lines:
        yield prefix + line, lines_of(must(exchange.call(f"{line} --json")))


def state(exchange, data_dir):
    """The changes of rates, answers before and after more trades, and the audit of all fees."""
    yield "past: actions", [*csv.DictReader(must(exchange.call("actions --csv")).out.splitlines())]
    yield from printed(exchange, QUESTIONS)
    yield END_OF_READING, exchange
    yield from printed(exchange, TRADES)
    yield from printed(exchange, QUESTIONS, "then ")
    stored_venue.stop_and_audit(exchange, data_dir)


def directory_of_up(exchange):
    stored_venue.start(exchange, "fees")
    yield from state(exchange, "up-fees-data/node1")


def backup(exchange):
    must(exchange.run("restore fees.backup --id b --address @ --data-dir restored"))
    exchange.start_node("--id b --data-dir restored")
    yield from state(exchange, "restored")


KINDS = {"directory with own fee rates": directory_of_up, "backup with own fee rates": backup}
