"""What a release stores of a venue with contracts: a directory of ``up``, an archive, and both exports.

The files are in a directory of their own, with the names that ``stored_venue.py`` uses.  The venue's clock stands
still, so no funding depends on the day.
"""

import csv

import stored_venue
from exchange_under_test import Exchange, lines_of, must
from stored_answers import END_OF_READING
from surface_of_futures import FUTURES_VENUE

from matchengine.sync import ExchangeClient
from matchengine.v1 import exchange_pb2 as pb

TOPICS = {"matchengine.futures": "delete", **stored_venue.TOPICS}

#: The snapshot and the exports have these.  Account 1 is isolated, 2 is in hedge mode, and 3 makes the market.
EARLIER = """
futures exempt 3
futures mark BTCUSDT-PERP 50000
futures funding-rate BTCUSDT-PERP -0.0003
futures leverage BTCUSDT-PERP 10
futures margin-type BTCUSDT-PERP isolated
futures position-mode hedge --account 2
account set 2 --max-orders 20
submit BTCUSDT-PERP sell 5 50000 --id ask --account 3
submit BTCUSDT-PERP buy 5 49900 --id bid --account 3
submit BTCUSDT-PERP buy 0.1 --id long
futures margin BTCUSDT-PERP 2.5
submit BTCUSDT-PERP sell 0.06 52000 --reduce-only --id near
submit BTCUSDT-PERP sell 0.04 53000 --reduce-only --id far
submit BTCUSDT-PERP buy 0.2 --position-side long --id long --account 2
submit BTCUSDT-PERP sell 0.1 --position-side short --id short --account 2
submit BTCUSDT-PERP sell --stop 47000 --close-position --by-mark --position-side long --id stop --account 2
submit BTCUSDT-PERP buy 0.1 --trail 2% --by-mark --position-side short --id trailing --account 2
futures exempt 5
submit BTCUSDT-PERP buy 0.01 49000 --id timed --account 5
"""
#: Only the log and the journal have these.
LATER = """
futures transfer -100
submit BTCUSDT-PERP sell 0.02 --id less
submit BTCUSDT-PERP buy 0.01 48000 --id more
futures mark BTCUSDT-PERP 49500
"""
QUESTIONS = [
    "futures list",
    "futures positions BTCUSDT-PERP",
    "book BTCUSDT-PERP",
    "balances --all-accounts",
    *(f"{query} --account {account}" for query in ("futures wallet", "orders --once") for account in (1, 2)),
]
#: The first triggers the trailing stop only if it has kept its lowest price.  The second triggers the other stop, and
#: the third liquidates account 1.
NEXT_MARKS = (50_500, 46_900, 44_000)
#: Account 5's cancel timer in the contract is stored while it runs, and ends before the next marks.
TIMER_S = 12 * 3600


def pass_a_funding_time(exchange):
    must(exchange.run("test advance --hours 8 --file up-matchengine.toml"))


def play(exchange, lines):
    for line in lines.strip().splitlines():
        must(exchange.call(line))
    pass_a_funding_time(exchange)


def write(folder):
    directory = folder / "futures"
    directory.mkdir()
    (directory / "up-matchengine.toml").write_text(FUTURES_VENUE)
    with Exchange(directory) as exchange:
        stored_venue.start(exchange)
        play(exchange, EARLIER)
        with ExchangeClient(exchange.address) as client:
            timer = pb.CancelAll(symbol="BTCUSDT-PERP", after=TIMER_S * 10**9)
            (report,) = client.send([pb.Command(account=5, cancel_all=timer)])
        assert not report.reason
        must(exchange.run("raftadmin @ snapshot"))
        stored_venue.write_exports(exchange, TOPICS)
        play(exchange, LATER)


def start(outer):
    """The running venue, which ends with ``outer``."""
    exchange = outer.enter_context(Exchange(outer.directory / "futures"))
    stored_venue.start(exchange)
    return exchange


def state(exchange, moment):
    for line in QUESTIONS:
        yield f"{line} {moment}", lines_of(must(exchange.call(f"{line} --json")))


def directory_of_up(outer):
    exchange = start(outer)
    for account in (1, 2):
        table = must(exchange.call(f"futures history --account {account} --csv")).out
        yield f"past: account {account}", [*csv.DictReader(table.splitlines())]
    yield from state(exchange, "as stored")
    yield END_OF_READING, exchange
    pass_a_funding_time(exchange)
    for mark in NEXT_MARKS:
        must(exchange.call(f"futures mark BTCUSDT-PERP {mark}"))
        yield from state(exchange, f"at {mark}")
    stored_venue.stop_and_audit(exchange, "up-matchengine-data/node1")


KINDS = {
    "directory with futures": directory_of_up,
    "futures in an archive": lambda outer: stored_venue.archive(start(outer), ["futures"]),
    "futures in PostgreSQL": lambda outer: stored_venue.postgres(start(outer), ["futures"]),
    "futures in Kafka": lambda outer: stored_venue.kafka(start(outer), TOPICS),
}
