"""``matchengine futures``, and orders in contracts, at a real exchange."""

import csv
import re

import pytest

from command_line import run_here
from matchengine.testing import Venue

TERMS = "--min-notional 600 --bracket 8000:50:4000 --bracket 90000:10:10000"
#: Account 1 is long 0.1 from 50,000, isolated at 10x, with a stop.  Each command comes with a part of its output.
OPENING = [
    ("futures wallet", "no contract is listed"),
    ("asset add USDT --decimals 2", "USDT"),
    (f"futures add P --asset USDT --fund-account 9 --tick 1 --lot 0.01 {TERMS}", "P 1 0.01 USDT 0.00010000"),
    ("futures list P", "90000.00 10 10000 48.00"),
    ("futures exempt 2", "exempt from margin: account 2"),
    ("futures mark P 50000", "50000.00000000 (pinned)"),
    ("submit P sell 5 50000 --account 2", "new"),
    ("deposit 1 USDT 5000", "deposited"),
    ("futures transfer 1100", "transfer 1100.00 USDT futures wallet 1100.00"),
    ("futures transfer -100", "transfer -100.00 USDT futures wallet 1000.00"),
    ("futures leverage P 10", "leverage P 10x"),
    ("futures margin-type P isolated", "margin type P isolated"),
    ("futures position-mode hedge --account 3", "position mode hedge"),
    ("submit P buy 0.1", "0.10 @ 50000, trade 1"),
    ("futures margin P 2.5", "margin moved P 2.50 USDT isolated wallet 500.00"),
    ("submit P sell --stop 46000 --close-position --by-mark --id stop", "sell P close position, by mark"),
]
MISTAKES = [
    ("futures transfer 9000", "NOT_TRANSFERABLE: needs 9000.00 USDT, and 4000.00 USDT is available"),
    ("futures transfer 1,0", "amount '1,0' is not a decimal number"),
    ("futures margin P 0.001", "INVALID_AMOUNT: amount 0.001 has to differ from 0"),
    ("futures margin P 1 --position-side long", "no isolated position in P with the position side long"),
    ("futures leverage P 51", "leverage 51 is not from 1 to the highest leverage of P (max 50)"),
    ("futures leverage P 5", "leverage 5 is lower than the present one"),
    ("futures margin-type P isolated", "account 1 already has isolated margin in P"),
    ("futures position-mode hedge", "has open or conditional orders, so it cannot change to hedge mode"),
    ("submit P buy 2 50000", "exceed the largest notional for the leverage (leverage 10, max notional 90000.00)"),
    ("submit P buy 0.01 50000", "(min 600.00); a reduce-only order has no minimum"),
    ("submit P buy 0.1 --reduce-only", "account 1 has no opposite position in P"),
    ("submit P buy 0.1 --account 3", "position side both does not fit the position mode of account 3 (hedge)"),
    ("submit P sell --stop 45000 --close-position", "already has a stop order on this side"),
    ("submit P sell 0.1 --stop 51000 --by-mark", "the mark price (at 50000.00000000) has already reached the price"),
    ("replace stop --stop 47000", "conditional orders cannot be amended"),
    ("instrument set P --band 5", "a contract can only be halted"),
    ("instrument delist P", "P is a futures contract, which cannot be changed or delisted"),
]
ENDING = [
    ("futures wallet", "1 P both 0.10 50000.00000000 50000.00000000 45180.72289156 0.00 10x 500.00"),
    ("futures positions P", "2 P both -0.10"),
    ("futures positions P", "sell P @ market, stop 46000, close position, by mark whole position"),
    ("futures funding-rate P -0.0003", "-0.00030000"),
    ("futures mark P 45900", "45900.00000000 (pinned)"),
    ("orders --past", "triggered stop 46000, close position, by mark"),
    ("futures mark P 45100", "45100.00000000 (pinned)"),
    ("futures mark P last", "50000 45100.00000000 -0.00030000"),
    ("executions --all", "futures transfer -1100.00 USDT free 3900.00"),
    ("executions --all", "liquidation position 0.00, realised -490.00, wallet 507.50"),
    ("executions --all", "insurance clear -10.00 USDT futures wallet 497.50"),
    ("actions", "list contract P with tick 1 and lot 0.01"),
    ("actions", "exempt from margin: account 2"),
    ("actions", "set rates of P: mark 45900.00000000"),
]


def words_in(text):
    """Without the borders and the alignment of tables."""
    return " ".join(re.findall(r"[!-~]+", text))


@pytest.mark.ci
def test_a_position_is_opened_examined_and_liquidated():
    with Venue("[venue]") as venue:

        def run(command):
            return run_here(*command.split(), "--addresses", venue.address)

        for code, steps in (0, OPENING), (1, MISTAKES), (0, ENDING):
            for command, shown in steps:
                done = run(command)
                assert done.code == code and shown in words_in(done.err if code else done.out), done.out + done.err
        listing = run("futures add Q --asset USDT --fund-account 9 --tick 1 --lot 1")
        assert (
            "no position can be opened" in listing.err and "`matchengine futures mark Q PRICE` pins it" in listing.err
        )
        assert run("futures wallet --json").last["wallet"] == "497.50"
        *_, last = csv.DictReader(run("futures history --csv").out.splitlines())
        assert (last["kind"], last["amount"], last["wallet"]) == ("insurance_clear", "-10.00", "497.50")


@pytest.mark.parametrize(
    ("command", "said"),
    [
        ("futures add P --asset USDT --fund-account 9 --bracket 5000:10", "--bracket '5000:10' is not CAP:LEVERAGE"),
        ("submit P sell 1 --stop 9 --close-position", "--close-position is for a market order with a --stop"),
    ],
)
def test_bad_options_are_refused_before_any_call(command, said):
    done = run_here(*command.split())
    assert done.code == 2 and said in done.err
