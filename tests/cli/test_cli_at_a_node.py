"""Commands for orders, instruments, sessions and money, at a node in this process."""

import json
import time
from datetime import UTC, datetime, timedelta

import grpc
import pytest

from command_line import run_here
from matchengine.cluster.processes import free_addresses
from matchengine.testing import Venue
from matchengine.v1.machine_pb2 import SESSION_STATUS_ENDED_BY_OPERATOR, KeepAliveRequest, OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub


@pytest.fixture
def address():
    with Venue("operators.admin = {}", clock_speed=1) as venue:
        yield venue.address


@pytest.fixture
def here(address):
    return "--addresses", address


def in_seconds(seconds):
    return (datetime.now(UTC) + timedelta(seconds=seconds)).isoformat()


@pytest.mark.ci
def test_a_trading_day_on_the_command_line(here):
    added = run_here("instrument", "add", "ACME", "--tick", "0.05", "--lot", "1", *here)
    assert (added.code, added.out) == (0, "ACME is instrument 1\n")
    again = run_here("instrument", "add", "ACME", *here)
    assert again.code == 1
    assert "DUPLICATE_INSTRUMENT" in again.err
    assert "ACME" in run_here("instrument", "list", *here).out
    run_here("instrument", "set", "ACME", "--positions", *here)

    assert "new" in run_here("submit", "ACME", "sell", "30", "10.10", "--id", 1, *here).out
    assert "new" in run_here("submit", "ACME", "sell", "30", "--price", "10.05", "--id", 2, *here).out
    taken = run_here("submit", "ACME", "buy", "40", *here, "--json")
    assert '"last_px":"10.05"' in taken.out
    assert '"last_px":"10.10"' in taken.out

    book = run_here("book", "ACME", *here, "--json").last
    assert [(level["price"], level["quantity"]) for level in book["asks"]] == [("10.10", "20")]
    assert "10.10" in run_here("book", "ACME", *here).out

    fills = run_here("executions", "--account", 1, "--from", 3, *here).out.splitlines()
    assert [line.split()[0] for line in fills] == ["4", "5", "6", "7"]
    assert "sell ACME @ 10.05  30 @ 10.05, trade 1  leaves 0, cum 30  position 0" in fills[1]
    assert run_here("executions", "--from", 8, *here, "--json").last["reports"] == []

    assert run_here("cancel", 1, *here).code == 0
    unknown = run_here("cancel", 1, *here)
    assert unknown.code == 1
    assert "UNKNOWN_ORDER" in unknown.out
    assert unknown.err.startswith("matchengine: order 1 of account 1 is not open: canceled, cum ")


@pytest.mark.ci
def test_open_orders_are_changed_and_looked_at_on_the_command_line(address):
    here = ("--target", f"multi:///{address}")
    run_here("instrument", "add", "ACME", "--tick", "0.05", "--lot", "1", *here)
    placed = run_here("submit", "ACME", "sell", "30", "10.10", "--id", 1, *here).out
    assert "sell ACME @ 10.10" in placed

    assert "leaves 20, cum 0" in run_here("reduce", 1, 10, *here).out
    assert "ACME @ 10.20  leaves 20" in run_here("replace", 1, "--price", "10.20", *here).out
    assert "ACME @ 10.20  leaves 19" in run_here("replace", 1, 19, *here).out
    assert "give a new quantity, a new price, or both" in run_here("replace", 1, *here).err
    moved = run_here("replace", 1, 25, "10.15", "--new-id", 2, *here).out
    assert "order 2" in moved and "sell ACME @ 10.15" in moved
    found = run_here("order", 2, *here).out
    assert found.startswith("order 2 of account 1 (exchange id 1)  sell ACME @ 10.15  leaves 25")
    assert run_here("order", "--order-id", 1, *here, "--json").last["cl_ord_id"] == "2"
    assert "buy 20 ACME: costs 203.00" in run_here("quote", "ACME", "buy", 20, *here).out

    unknown = run_here("order", 3, *here)
    assert (unknown.code, unknown.err) == (1, "matchengine: order 3 of account 1 is not open, and never was\n")

    thin = run_here("quote", "ACME", "buy", 26, *here)
    assert (thin.code, thin.err) == (1, "matchengine: the book holds 25 of 26 ACME\n")
    assert "phase" not in run_here("book", "ACME", *here).out
    run_here("instrument", "set", "ACME", "--phase", "halted", *here)
    assert "ACME is not in continuous trading: its phase is halted" in run_here("book", "ACME", *here).out
    assert "its phase is halted" in run_here("quote", "ACME", "buy", 1, *here).err
    run_here("instrument", "set", "ACME", "--phase", "continuous", *here)
    assert run_here("order", 1, *here).out == found
    for words in (("reduce", 1, 5), ("replace", 1, 5, "10.00")):
        gone = run_here(*words, *here)
        assert (gone.code, gone.err) == (1, "matchengine: order 1 of account 1 was replaced; it is open as order 2\n")


@pytest.mark.ci
def test_an_instrument_is_changed_and_delisted_on_the_command_line(here):
    run_here("instrument", "add", "ACME", *here)
    run_here("submit", "ACME", "buy", "5", "10.10", "--id", 1, *here)
    refused = run_here("instrument", "change", "ACME", "--tick", "0.005", *here)
    assert refused.code == 1
    assert refused.err.startswith(
        "matchengine: ACME was not changed: ORDERS_ARE_OPEN: `matchengine instrument set ACME"
    )
    band = ("--static-band", "0.50", "--reference-price", "10.00", "--auction-time", 2)
    run_here("instrument", "set", "ACME", "--phase", "halted", *band, "--cancel-orders", *here)
    changed = run_here("instrument", "change", "ACME", "--tick", "0.005", *here)
    assert changed.out == "ACME is instrument 2\n"
    rules = run_here("instrument", "status", "ACME", "--json", *here).last["rules"]
    assert (rules["static_band"], rules["reference_price"]) == ("0.500", "10.000")
    assert (rules["phase"], int(rules["auction_time"])) == ("PHASE_HALTED", 2 * 10**9)
    assert run_here("instrument", "delist", "ACME", *here).out == "ACME was delisted\n"
    assert "INSTRUMENT_DELISTED" in run_here("submit", "ACME", "buy", "5", "10.10", *here).out
    assert run_here("instrument", "list", *here).out.count("delisted") == 2


@pytest.mark.ci
def test_orders_of_every_kind_on_the_command_line(here):
    run_here("instrument", "add", "ACME", *here)
    run_here("submit", "ACME", "sell", "30", "10.10", "--id", 1, "--until", in_seconds(3600), *here)
    shown = run_here("submit", "ACME", "sell", "9", "10.20", "--id", 2, "--display", "2", *here)
    assert "leaves 9, cum 0" in shown.out
    run_here("submit", "ACME", "buy", "5", "--stop", "10.15", "--id", 3, *here)
    killed = run_here("submit", "ACME", "buy", "60", "10.20", "--tif", "fok", *here)
    assert "FOK_UNFILLED" in killed.out
    refused = run_here("submit", "ACME", "buy", "1", "10.20", "--post-only", *here)
    assert (refused.code, "POST_ONLY_WOULD_TRADE" in refused.out) == (1, True)
    assert [line.split()[1] for line in run_here("orders", "--once", *here).out.splitlines()] == ["1", "2", "3"]
    assert run_here("cancel-all", "ACME", *here).out.splitlines()[-1] == "3 orders canceled"


@pytest.mark.ci
def test_an_order_ends_at_its_time_although_nothing_else_happens(here):
    run_here("instrument", "add", "ACME", *here)
    seconds = 0.2
    # On a busy machine, the time may have passed when the order arrives.
    while run_here("submit", "ACME", "sell", 1, 1, "--until", in_seconds(seconds), *here).code:
        assert seconds < 60
        seconds *= 2
    deadline = time.monotonic() + 120
    while orders := run_here("orders", "--once", *here).out:
        assert time.monotonic() < deadline, orders


@pytest.mark.ci
def test_sessions_are_listed_and_closed_on_the_command_line(address, here):
    with grpc.insecure_channel(address) as channel:
        sessions = SessionsStub(channel)
        opened = [sessions.Open(OpenSessionRequest(client_name=name)) for name in ("desk", "other", "desk")]
        listed = [json.loads(line) for line in run_here("session", "list", *here, "--json").out.splitlines()]
        assert [each["client_name"] for each in listed] == ["desk", "other", "desk"]
        assert not {str(session.session_id) for session in opened} & {str(each["number"]) for each in listed}
        first, number = opened[0].session_id, str(listed[0]["number"])
        assert run_here("session", "close", number, *here).out == "1 session closed\n"
        assert sessions.KeepAlive(KeepAliveRequest(session_id=first)).status == SESSION_STATUS_ENDED_BY_OPERATOR
    again = run_here("session", "close", number, *here)
    assert (again.code, again.err) == (1, f"matchengine: number: no session {number} is open\n")
    assert run_here("session", "close", "--name", "desk", *here, "--json").last == {"closed": 1}
    nobody = run_here("session", "close", "--name", "desk", *here)
    assert (nobody.code, nobody.err) == (1, "matchengine: name: no client 'desk' has an open session\n")
    table = run_here("session", "list", *here)
    assert table.code == 0
    assert "other" in table.out
    assert max(map(len, table.out.splitlines())) <= 80


REJECTS = [
    (("ACME", "buy", "1", "10.03"), "PRICE_OFF_TICK"),
    (("ACME", "buy", "1", "10.051"), "PRICE_TOO_PRECISE"),
    (("ACME", "buy", "0", "10.05"), "QUANTITY_ZERO"),
    (("ACME", "buy", "1", "ten"), "PRICE_MALFORMED"),
    (("ACME", "buy", "1", ""), "PRICE_MALFORMED"),
    (("NONE", "buy", "1", "10.05"), "UNKNOWN_INSTRUMENT"),
]


@pytest.mark.ci
def test_rejects_are_named_and_change_nothing(here):
    run_here("instrument", "add", "ACME", "--tick", "0.05", *here)
    for order, reason in REJECTS:
        done = run_here("submit", *order, *here)
        assert done.code == 1
        assert reason in done.out
    assert run_here("book", "ACME", *here, "--json").last["bids"] == []
    missing = run_here("book", "NONE", *here)
    assert missing.code == 1
    assert "NONE" in missing.err


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("node", "--id", "", "--data-dir", "d"), "id: ''"),
        (("node", "--id", "a", "--data-dir", "d", "--address", "nowhere"), "address: 'nowhere'"),
        (("node", "--id", "a", "--data-dir", "d", "--address", "h:99999"), "'h:99999' is not"),
        (("book", "ACME", "--addresses", ","), "addresses: the list is empty"),
        (("demo", "--seconds", "0"), "--seconds 0"),
    ],
)
def test_unusable_options_are_named(arguments, words):
    done = run_here(*arguments)
    assert done.code == 2
    assert words in done.err


def test_nobody_there_is_an_environment_failure():
    done = run_here("cluster", "status", "--addresses", *free_addresses(1))
    assert done.code == 3
    assert "no answer" in done.out


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("--id a --join 127.0.0.1:1 --bootstrap", "join: given together"),
        ("--id a+b --join 127.0.0.1:1", "id: 'a+b'"),
        ("--id a --join nowhere", "join: 'nowhere'"),
        ("--id a --nonvoter", "nonvoter: it needs join"),
        ("--id a --nonvoter --join 127.0.0.1:50051", "list the voters only"),
        ("--id a --members 127.0.0.1:1", "id=host:port"),
        ("--id a --members a=127.0.0.1:1,a=127.0.0.1:2", "'a' is there twice"),
    ],
)
def test_settings_that_cannot_work_are_named(options, text, tmp_path):
    done = run_here("node", "--print-config", "--data-dir", tmp_path, *options.split())
    assert done.code == 2 and text in done.err


@pytest.mark.ci
def test_an_amendment_keeps_the_protections_that_it_does_not_name(run):
    run("instrument add ACME")
    run("submit ACME sell 5 11")
    for name in 1, 2:
        run(f"submit ACME buy 1 10 --id {name} --post-only --self-trade cancel-newest")
    assert "POST_ONLY_WOULD_TRADE" in run("replace 1 --price 11", 1)
    assert "SELF_TRADE_PREVENTED" in run("replace 1 --price 11 --no-post-only")
    assert "1 @ 11.00, trade 1" in run("replace 2 --price 11 --no-post-only --self-trade allowed")


# --- money --------------------------------------------------------------------------------


@pytest.fixture
def run(here):
    """Runs a command at a node with assets, requires its exit code, and returns what it has printed."""

    def run(command, code=0):
        done = run_here(*command.split(), *here)
        assert done.code == code, done.out + done.err
        return done.out + done.err

    run("asset add USD --decimals 2")
    run("asset add ACME --decimals 0")
    return run


def owned(run, whose="--all-accounts"):
    rows = map(json.loads, run(f"balances {whose} --json").splitlines())
    return {(row["account"], row["asset"]): (row["free"], row["locked"]) for row in rows}


@pytest.mark.ci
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


@pytest.mark.ci
def test_a_frozen_account_is_shown_and_pays_nothing(run):
    run("deposit 4 USD 10")
    run("withdraw 4 USD 3 --source desk --number 1")
    assert "3.00 USD can still leave it, until `matchengine withdraw void desk 1`" in run("account freeze 4")
    assert json.loads(run("account freeze 4 --json"))["open_withdrawals"] == [{"source": "desk", "number": "1"}]
    assert "ACCOUNT_FROZEN" in run("transfer 4 5 USD 1", 1)
    assert run("account show 4") == "account 4: frozen, no limits\n"
    assert "frozen accounts: 4\n" in run("asset status")
    run("account unfreeze 4")
    run("transfer 4 5 USD 1")


@pytest.mark.ci
def test_a_trade_moves_funds_and_its_bust_moves_them_back(run):
    assert "UNITS_DO_NOT_FIT: the lot 1" in run("instrument add ACME --tick 0.001 --base ACME --quote USD", 1)
    assert "delisted" not in run("instrument list")
    run("instrument add ACME --base ACME --quote USD --fee-account 5")
    run("instrument set ACME --max-fee 500 --maker-fee -100 --taker-fee 500")
    assets = json.loads(run("instrument status ACME --json"))["instrument"]["assets"]
    assert (assets["fee_account"], assets["max_fee"]) == (5, 500)
    run("deposit 9 ACME 40")
    run("deposit 1 USD 1000")
    run("submit ACME sell 40 10 --account 9")
    assert "INSUFFICIENT_FUNDS: needs 1000.50 USD, and 1000.00 USD" in run("submit ACME buy 100 10", 1)
    assert "cum 40  fee 0.20 USD  taker\n" in run("submit ACME buy --amount 405")
    assert owned(run, "--account 9") == {(9, "USD"): ("400.04", "0.00")}
    assert run("bust 1") == "trade 1 is busted\n"
    assert "ALREADY_BUSTED" in run("bust 1", 1)
    assert owned(run) == {(1, "USD"): ("1000.00", "0.00"), (9, "ACME"): ("40", "0")}
