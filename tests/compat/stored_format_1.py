"""What 0.1.0 stores: a data directory in format 1, with instruments and limit orders.

That release has few of the commands in ``stored_files.py``.  With its ``src`` in PYTHONPATH, this program records it.
"""

from exchange_under_test import Exchange, lines_of, must
from stored_answers import END_OF_READING, record

NODE = "--id a --data-dir a --profile fast"
IN_THE_SNAPSHOT = """
instrument add ACME --tick 0.01 --lot 1
instrument add COIN --tick 0.5 --lot 0.001
submit ACME sell 30 100.50 --id 1
submit ACME sell 20 100.50 --id 1 --account 2
submit ACME sell 90 101.00 --id 2
submit ACME buy 40 99.50 --id 3
submit ACME buy 10 100.50 --id 1 --account 3
submit COIN sell 1.250 2000.5 --id 4
"""
IN_THE_LOG = """
instrument add LATE --tick 1 --lot 10
submit LATE buy 100 52 --id 5
submit ACME sell 5 100.50 --id 2 --account 3
submit ACME buy 9 97.00 --id 6
cancel 6
submit ACME sell 3 99.50 --ioc --id 2 --account 2
submit COIN buy 0.125 2001 --id 3 --account 2
"""
QUESTIONS = ["instrument list", "book ACME", "book COIN", "book LATE"]
#: They bring out what no query shows: places in queues, the owners and ids of orders, and the next ids.
TRADES = [
    "submit ACME buy 1 90.00 --id 3",
    "submit ACME buy 42 100.50 --id 1 --account 4",
    "cancel 1 --account 2",
    "cancel 2 --account 3",
    "submit ACME sell 7 99.00 --id 2 --account 4",
    "cancel 3",
    "submit COIN buy 2.000 2000.5 --id 3 --account 4",
]


def write(folder):
    with Exchange(folder) as exchange:
        exchange.start_node(f"{NODE} --bootstrap")
        for line in IN_THE_SNAPSHOT.strip().splitlines():
            must(exchange.call(line))
        must(exchange.run("raftadmin @ snapshot"))
        for line in IN_THE_LOG.strip().splitlines():
            must(exchange.call(line))
    (folder / "log").unlink()


def data_directory(exchange):
    exchange.start_node(NODE)
    yield from ((line, lines_of(must(exchange.call(f"{line} --json")))) for line in QUESTIONS)
    yield END_OF_READING, exchange
    yield from ((line, lines_of(exchange.call(f"{line} --json"))) for line in TRADES)
    yield from ((f"then {line}", lines_of(must(exchange.call(f"{line} --json")))) for line in QUESTIONS)


KINDS = {"data directory in format 1": data_directory}

if __name__ == "__main__":
    record("2d6f9aa", write, KINDS)
