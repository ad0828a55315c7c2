"""What a release stores of markets that end: closing times and redemptions, in a directory and in a backup."""

import csv

from exchange_under_test import Exchange, lines_of, must
from stored_answers import END_OF_READING
from stored_venue import stop_and_audit

NODE = "--id a --data-dir redemptions --profile fast"
PARTS = ("SNAPSHOT", "LOG")
#: Each part has three markets: one is redeemed, one has closed, and one closes in the far future.
MARKET = """
asset add {symbol} --decimals 0
instrument add {symbol} --tick 0.01 --lot 1 --base {symbol} --quote USD --positions --closes-at 2199-03-01T18:00
deposit 1 {symbol} 10
submit {symbol} sell 5 0.60 --id {symbol}
submit {symbol} buy 3 0.60 --id {symbol} --account 2
"""
ENDINGS = """
asset redeem PAID{part} 0.333 USD --payer 9
instrument set SHUT{part} --closes-at 2001-01-01
"""
QUESTIONS = [
    "asset list",
    "instrument list",
    "balances --all-accounts",
    *(f"account show {account}" for account in (1, 2)),
]
#: They bring out the terms of a redemption, the retired asset, and the holders and positions of the other markets.
SEQUEL = """
asset redeem PAID{part} 0.333 USD --payer 9
asset redeem PAID{part} 1.00 USD --payer 9
deposit 1 PAID{part} 1
submit SHUT{part} buy 1 0.60 --id late --account 2
submit OPEN{part} buy 1 0.60 --id more --account 2
asset redeem SHUT{part} 0 USD --payer 9
asset redeem OPEN{part} 1.00 USD --payer 9
"""


def call_all(exchange, lines):
    for line in lines.strip().splitlines():
        must(exchange.call(line))


def write(folder):
    with Exchange(folder) as exchange:
        exchange.start_node(f"{NODE} --bootstrap")
        call_all(exchange, "asset add USD --decimals 2\ndeposit 2 USD 100\ndeposit 9 USD 100")
        for part in PARTS:
            for fate in ("PAID", "SHUT", "OPEN"):
                call_all(exchange, MARKET.format(symbol=fate + part))
            call_all(exchange, ENDINGS.format(part=part))
            if part == "SNAPSHOT":
                must(exchange.run("raftadmin @ snapshot"))
        must(exchange.call("backup redemptions.backup"))


def printed(exchange, lines, prefix=""):
    for line in lines:
        done = exchange.call(f"{line} --json")
        yield prefix + line, [done.code, lines_of(done)]


def state(exchange, data_dir):
    yield "past: movements", [*csv.DictReader(must(exchange.call("movements --all-accounts --csv")).out.splitlines())]
    yield from printed(exchange, QUESTIONS)
    for part in PARTS:
        yield from printed(exchange, [f"instrument status {fate}{part}" for fate in ("SHUT", "OPEN")])
    yield END_OF_READING, exchange
    for part in PARTS:
        yield from printed(exchange, SEQUEL.format(part=part).strip().splitlines())
    yield from printed(exchange, QUESTIONS, "then ")
    stop_and_audit(exchange, data_dir)


def directory(exchange):
    exchange.start_node(NODE)
    yield from state(exchange, "redemptions")


def backup(exchange):
    must(exchange.run("restore redemptions.backup --id b --address @ --data-dir restored"))
    exchange.start_node("--id b --data-dir restored")
    yield from state(exchange, "restored")


KINDS = {"directory with ended markets": directory, "backup with ended markets": backup}
