"""``matchengine fees`` at a real node, from the venue file to the audit."""

import json

import pytest

from command_line import run_here
from matchengine import BUY, SELL
from matchengine.testing import Venue
from matchengine.tools.audit import run as audit_run

FILE = """
assets = { USD.decimals = 2, GOLD.decimals = 0 }
instruments.GOLD = { base = "GOLD", quote = "USD", tick = "1", lot = "1", maker_fee = 200, taker_fee = 500 }
accounts.maker = { number = 1, funds.GOLD = 3, fees.GOLD.maker_fee = -100 }
accounts.taker = { number = 2, funds.USD = 40000 }
"""


@pytest.fixture
def venue():
    with Venue(FILE) as venue:
        yield venue


def run(venue, words, code=0):
    done = run_here(*words.split(), "--addresses", venue.address)
    assert done.code == code, done.out + done.err
    return done.out + done.err


def test_rates_are_set_shown_and_cleared(venue):
    assert run(venue, "fees show 2") == "account 2 has no rates of its own\n"
    assert "500 (the instrument's)" in run(venue, "fees show 1")
    said = run(venue, "fees set 2-70 GOLD --maker-fee -20 --taker-fee 0")
    assert said == "account 2-70 in GOLD: maker fee -20, taker fee 0\n"
    cleared = json.loads(run(venue, "fees clear 70 GOLD --maker --json"))
    assert cleared == {"accounts": 1, "symbol": "GOLD", "maker_fee": None}
    assert json.loads(run(venue, "fees show 70 --json"))["fees"] == [
        {"symbol": "GOLD", "maker_fee": 200, "taker_fee": 0, "own_maker_fee": None, "own_taker_fee": 0}
    ]
    run(venue, "fees clear 2 GOLD")
    assert json.loads(run(venue, "fees show 2 --json")) == {"account": 2, "fees": []}
    assert "give --maker-fee" in run(venue, "fees set 2 GOLD", 2)
    assert "501 millionths are above the max_fee of 500" in run(venue, "fees set 2-70 GOLD --taker-fee 501", 1)


def test_the_journal_has_each_change_and_the_audit_checks_each_fee_at_its_time(venue, monkeypatch):
    venue.client("maker").new_order("GOLD", SELL, "3", "10000", cl_ord_id=1)
    taker = venue.client("taker")
    for name, rate in enumerate((300, 0, None), 1):
        taker.set_fees(2, "GOLD", taker_fee=rate)
        taker.new_order("GOLD", BUY, "1", "10000", cl_ord_id=name)
    # The taker who pays nothing pays for no rebate.
    for name, usd in ("maker", "30002.00"), ("taker", "9992.00"):
        assert {each.asset: each.free for each in venue.reader(name).balances().balances}["USD"] == usd
    actions = run(venue, "actions")
    assert "set fees of account 1 in GOLD: maker fee -100" in actions
    assert "taker fee cleared" in actions
    assert "no difference" in run(venue, "audit")

    check = audit_run.check_fees
    monkeypatch.setattr(
        audit_run, "check_fees", lambda batch, reports, rates: check(batch, reports, lambda _, at: rates(1, at))
    )
    assert "its fee is 300 of asset 1, but the account's rate is 500" in run(venue, "audit", 1)
