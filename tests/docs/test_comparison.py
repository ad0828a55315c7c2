"""Each feature that docs/comparison.md claims for us has a test."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: Titles of worked examples, or "FILE: TEST".
EVIDENCE = {
    "limit and market orders": ["A limit is never exceeded", "A market order sweeps the book"],
    "stop and stop-limit orders": [
        "A trade at the stop price triggers it",
        "A stop-limit order rests if it finds no counterpart",
    ],
    "trailing stops": ["The stop price follows upwards"],
    "icebergs": ["The next part queues again"],
    "pegged orders": ["The price follows the midpoint"],
    "immediate or cancel, fill or kill": ["Immediate or cancel", "Fill or kill does not trade in part"],
    "day, good till date": ["A day order ends with the close", "An order ends at its time"],
    "post-only": ["Post-only never takes"],
    "minimum quantity": ["Less than the minimum quantity does not trade"],
    "one cancels the other": ["The stop order is triggered, and the other one goes"],
    "self-trade prevention": ["Cancel both"],
    "pro-rata allocation": ["In proportion to the quantities"],
    "phases and auctions": ["Phases can follow the clock", "Most can trade at 198"],
    "halts, price limits and bands": [
        "In a halt, orders can only be cancelled or reduced",
        "Prices outside the limits are rejected",
        "Beyond the band, an auction begins",
        "Small steps do not leave the static band",
    ],
    "account limits": ["Open orders count like positions"],
    "cancel on disconnect": [
        "tests/gateways/fix/test_fix_clients.py: test_orders_end_soon_after_the_connection_if_the_client_wants_that"
    ],
    "market data feeds": [
        "tests/integration/test_followers_of_nodes.py: test_every_fill_is_told_once_whatever_happens_to_the_nodes"
    ],
    "replication": ["tests/integration/test_client_failover.py: test_every_order_once_whatever_happens_to_the_leader"],
}


def exists(test):
    if test.startswith("tests/"):
        file, name = test.split(": ")
        return f"def {name}(" in (ROOT / file).read_text()
    return any(f"\n{test}\n  " in page.read_text() for page in ROOT.glob("docs/*.md"))


def test_each_feature_of_ours_has_a_test():
    claimed = re.findall(r"^\| ([^|]+) \| ● \|", (ROOT / "docs/comparison.md").read_text(), re.MULTILINE)
    assert list(EVIDENCE) == claimed
    assert [test for tests in EVIDENCE.values() for test in tests if not exists(test)] == []
    assert not exists("A rule without an example")
