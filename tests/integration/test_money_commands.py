"""The commands for money, on a real node."""

import json

import pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def run(start_node, matchengine):
    """Runs a command at a node with assets, requires its exit code, and returns what it has printed."""
    node = start_node("nodeA", "--bootstrap").leads()

    def run(command, code=0):
        done = matchengine(*command.split(), "--addresses", node.address)
        assert done.code == code, done.out + done.err
        return done.out + done.err

    run("asset add USD --decimals 2")
    run("asset add ACME --decimals 0")
    return run


def owned(run, whose="--all-accounts"):
    rows = map(json.loads, run(f"balances {whose} --json").splitlines())
    return {(row["account"], row["asset"]): (row["free"], row["locked"]) for row in rows}


def test_a_script_that_runs_again_never_pays_twice(run):
    script = [
        "deposit 1-2 USD 100 --source bank --number 1",
        "transfer 1 3 USD 30 --source bank --number 3",
        "withdraw 2 USD 60 --source bank --number 4",
        "withdraw 2 USD 15 --source bank --number 5",
        "withdraw 2 USD 5 --source bank --number 6",
        "withdraw post bank 4",
        "withdraw void bank 5",
    ]
    assert not any("before" in run(command) for command in script)
    assert all("done before, so nothing moves" in run(command) for command in script)
    assert "NUMBER_REUSED" in run("deposit 1 USD 999 --source bank --number 1", 1)
    assert "needs 71.00 USD, and 70.00 USD" in run("transfer 1 3 USD 71", 1)
    assert owned(run) == {(1, "USD"): ("70.00", "0.00"), (2, "USD"): ("35.00", "5.00"), (3, "USD"): ("30.00", "0.00")}
    status = " ".join(run("asset status").replace("│", "").split())
    assert all(row in status for row in ("USD 140.00", "bank 7", "bank 6 2 USD 5.00"))


def test_a_trade_moves_funds_and_its_bust_moves_them_back(run):
    assert "ACME is delisted again: UNITS_DO_NOT_FIT" in run(
        "instrument add ACME --tick 0.001 --base ACME --quote USD", 1
    )
    run("instrument add ACME --base ACME --quote USD --fee-account 5")
    run("instrument set ACME --max-fee 500 --maker-fee -100 --taker-fee 500")
    assets = json.loads(run("instrument status ACME --json"))["instrument"]["assets"]
    assert (assets["fee_account"], assets["max_fee"]) == (5, 500)
    run("deposit 9 ACME 40")
    run("deposit 1 USD 1000")
    run("submit ACME sell 40 10 --account 9")
    assert "INSUFFICIENT_FUNDS: needs 1001.00 USD, and 1000.00 USD" in run("submit ACME buy 100 10", 1)
    assert "cum 40  fee 0.20 USD  taker\n" in run("submit ACME buy --amount 405")
    assert owned(run, "--account 9") == {(9, "USD"): ("400.04", "0.00")}
    assert run("bust 1") == "trade 1 is busted\n"
    assert "ALREADY_BUSTED" in run("bust 1", 1)
    assert owned(run) == {(1, "USD"): ("1000.00", "0.00"), (9, "ACME"): ("40", "0")}
