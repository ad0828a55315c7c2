"""``matchengine node`` and the commands that talk to it."""

import contextlib
import json
import signal
import subprocess
import time
from datetime import UTC, datetime, timedelta
from subprocess import PIPE

import grpc
import pytest
from tests.integration.conftest import COMMAND, ENVIRONMENT, TIMEOUT_S

from matchengine.cluster.processes import free_addresses
from matchengine.v1.machine_pb2 import SESSION_STATUS_ENDED_BY_OPERATOR, KeepAliveRequest, OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub

pytestmark = pytest.mark.integration


def test_a_trading_day_on_the_command_line(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    added = matchengine("instrument", "add", "ACME", "--tick", "0.05", "--lot", "1", *here)
    assert (added.code, added.out) == (0, "ACME is instrument 1\n")
    again = matchengine("instrument", "add", "ACME", *here)
    assert again.code == 1
    assert "DUPLICATE_INSTRUMENT" in again.err
    assert "ACME" in matchengine("instrument", "list", *here).out
    matchengine("instrument", "set", "ACME", "--positions", *here)

    assert "new" in matchengine("submit", "ACME", "sell", "30", "10.10", "--id", 1, *here).out
    assert "new" in matchengine("submit", "ACME", "sell", "30", "--price", "10.05", "--id", 2, *here).out
    taken = matchengine("submit", "ACME", "buy", "40", *here, "--json")
    assert '"last_px":"10.05"' in taken.out
    assert '"last_px":"10.10"' in taken.out

    book = matchengine("book", "ACME", *here, "--json").last
    assert [(level["price"], level["quantity"]) for level in book["asks"]] == [("10.10", "20")]
    assert "10.10" in matchengine("book", "ACME", *here).out

    fills = matchengine("executions", "--account", 1, "--from", 3, *here).out.splitlines()
    assert [line.split()[0] for line in fills] == ["4", "5", "6", "7"]
    assert "sell ACME @ 10.05  30 @ 10.05, trade 1  leaves 0, cum 30  position 0" in fills[1]
    assert matchengine("executions", "--from", 8, *here, "--json").last["reports"] == []

    assert matchengine("cancel", 1, *here).code == 0
    unknown = matchengine("cancel", 1, *here)
    assert unknown.code == 1
    assert "UNKNOWN_ORDER" in unknown.out
    assert unknown.err.startswith("matchengine: order 1 of account 1 is not open: canceled, cum ")


def test_open_orders_are_changed_and_looked_at_on_the_command_line(start_node, matchengine):
    address = start_node("nodeA", "--bootstrap").leads().address
    here = ("--target", f"multi:///{address}")
    matchengine("instrument", "add", "ACME", "--tick", "0.05", "--lot", "1", *here)
    placed = matchengine("submit", "ACME", "sell", "30", "10.10", "--id", 1, *here).out
    assert "sell ACME @ 10.10" in placed

    assert "leaves 20, cum 0" in matchengine("reduce", 1, 10, *here).out
    assert "ACME @ 10.20  leaves 20" in matchengine("replace", 1, "--price", "10.20", *here).out
    assert "ACME @ 10.20  leaves 19" in matchengine("replace", 1, 19, *here).out
    assert "give a new quantity, a new price, or both" in matchengine("replace", 1, *here).err
    moved = matchengine("replace", 1, 25, "10.15", "--new-id", 2, *here).out
    assert "order 2" in moved and "sell ACME @ 10.15" in moved
    found = matchengine("order", 2, *here).out
    assert found.startswith("order 2 of account 1 (exchange id 1)  sell ACME @ 10.15  leaves 25")
    assert matchengine("order", "--order-id", 1, *here, "--json").last["cl_ord_id"] == "2"
    assert "buy 20 ACME: costs 203.00" in matchengine("quote", "ACME", "buy", 20, *here).out

    unknown = matchengine("order", 3, *here)
    assert (unknown.code, unknown.err) == (1, "matchengine: order 3 of account 1 is not open, and never was\n")

    thin = matchengine("quote", "ACME", "buy", 26, *here)
    assert (thin.code, thin.err) == (1, "matchengine: the book holds 25 of 26 ACME\n")
    assert matchengine("order", 1, *here).out == found
    for words in (("reduce", 1, 5), ("replace", 1, 5, "10.00")):
        gone = matchengine(*words, *here)
        assert (gone.code, gone.err) == (1, "matchengine: order 1 of account 1 was replaced; it is open as order 2\n")


def test_book_trades_and_orders_are_followed_until_the_reader_has_gone(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    matchengine("instrument", "add", "ACME", *here)
    matchengine("submit", "ACME", "sell", "30", "10.10", "--id", 1, *here)
    with contextlib.ExitStack() as stack:
        book, queues, trades, orders = (
            stack.enter_context(subprocess.Popen([*COMMAND, *words, *here], env=ENVIRONMENT, stdout=PIPE, text=True))
            for words in (
                ("watch", "ACME", "--json"),
                ("watch", "ACME", "--json", "--by-order"),
                ("trades", "ACME", "--after", "0"),
                ("orders",),
            )
        )
        for following in (book, queues, trades, orders):
            stack.callback(following.kill)  # otherwise a failure waits for them for ever
        for following in (book, queues):
            assert json.loads(following.stdout.readline())["asks"][0]["quantity"] == "30"
        first = "order 1 of account 1 (exchange id 1)  sell ACME @ 10.10"
        assert orders.stdout.readline() == f"{first}  leaves 30, cum 0\n"
        matchengine("submit", "ACME", "buy", "10", "10.10", "--id", 2, "--account", 2, *here)
        assert json.loads(book.stdout.readline())["asks"][0]["quantity"] == "20"
        (left,) = json.loads(queues.stdout.readline())["asks"]
        assert (left["order_id"], left["price"], left["quantity"]) == ("1", "10.10", "20")
        assert trades.stdout.readline().endswith("  ACME  10 @ 10.10  taker buy\n")
        assert orders.stdout.readline() == f"{first}  leaves 20, cum 10\n"
        matchengine("cancel", 1, *here)
        assert orders.stdout.readline() == f"{first}  closed, leaves 0, cum 10  canceled\n"
        for following in (book, queues, trades, orders):
            following.send_signal(signal.SIGINT)
            assert following.wait(TIMEOUT_S) == 130
    assert matchengine("orders", "--once", *here).out == ""


def test_an_instrument_is_changed_and_delisted_on_the_command_line(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    matchengine("instrument", "add", "ACME", *here)
    matchengine("submit", "ACME", "buy", "5", "10.10", "--id", 1, *here)
    refused = matchengine("instrument", "change", "ACME", "--tick", "0.005", *here)
    assert refused.code == 1
    assert refused.err.startswith(
        "matchengine: ACME was not changed: ORDERS_ARE_OPEN: `matchengine instrument set ACME"
    )
    band = ("--static-band", "0.50", "--reference-price", "10.00", "--auction-time", 2)
    matchengine("instrument", "set", "ACME", "--phase", "halted", *band, "--cancel-orders", *here)
    changed = matchengine("instrument", "change", "ACME", "--tick", "0.005", *here)
    assert changed.out == "ACME is instrument 2\n"
    rules = matchengine("instrument", "status", "ACME", "--json", *here).last["rules"]
    assert (rules["static_band"], rules["reference_price"]) == ("0.500", "10.000")
    assert (rules["phase"], int(rules["auction_time"])) == ("PHASE_HALTED", 2 * 10**9)
    assert matchengine("instrument", "delist", "ACME", *here).out == "ACME was delisted\n"
    assert "INSTRUMENT_DELISTED" in matchengine("submit", "ACME", "buy", "5", "10.10", *here).out
    assert matchengine("instrument", "list", *here).out.count("delisted") == 2


def test_orders_of_every_kind_on_the_command_line(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    matchengine("instrument", "add", "ACME", *here)
    soon = datetime.now(UTC) + timedelta(seconds=3)
    matchengine("submit", "ACME", "sell", "30", "10.10", "--id", 1, "--until", soon.isoformat(), *here)
    shown = matchengine("submit", "ACME", "sell", "9", "10.20", "--id", 2, "--display", "2", *here)
    assert "leaves 9, cum 0" in shown.out
    matchengine("submit", "ACME", "buy", "5", "--stop", "10.15", "--id", 3, *here)
    killed = matchengine("submit", "ACME", "buy", "60", "10.20", "--tif", "fok", *here)
    assert "FOK_UNFILLED" in killed.out
    refused = matchengine("submit", "ACME", "buy", "1", "10.20", "--post-only", *here)
    assert (refused.code, "POST_ONLY_WOULD_TRADE" in refused.out) == (1, True)
    # Nothing else happens, and yet the order ends.
    deadline = time.monotonic() + TIMEOUT_S
    while "order 1 " in (orders := matchengine("orders", "--once", *here).out):
        assert time.monotonic() < deadline, orders
    assert [line.split()[1] for line in orders.splitlines()] == ["2", "3"]
    assert matchengine("cancel-all", "ACME", *here).out.splitlines()[-1] == "2 orders canceled"


def test_a_member_is_removed_on_the_command_line(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    unknown = matchengine("member", "remove", "nodeB", *here)
    assert (unknown.code, unknown.err) == (1, "matchengine: id: 'nodeB' is not one of the members nodeA\n")
    assert matchengine("member", "add", "nodeB", start_node("nodeB").address, *here).code == 0
    assert "nodeB was removed at index" in matchengine("member", "remove", "nodeB", *here).out
    assert [each["id"] for each in matchengine("member", "list", *here, "--json").last["servers"]] == ["nodeA"]


def test_sessions_are_listed_and_closed_on_the_command_line(start_node, matchengine):
    node = start_node("nodeA", "--bootstrap").leads()
    here = ("--addresses", node.address)
    with grpc.insecure_channel(node.address) as channel:
        sessions = SessionsStub(channel)
        opened = [sessions.Open(OpenSessionRequest(client_name=name)) for name in ("desk", "other", "desk")]
        listed = [json.loads(line) for line in matchengine("session", "list", *here, "--json").out.splitlines()]
        assert [each["client_name"] for each in listed] == ["desk", "other", "desk"]
        assert not {str(session.session_id) for session in opened} & {str(each["number"]) for each in listed}
        first, number = opened[0].session_id, str(listed[0]["number"])
        assert matchengine("session", "close", number, *here).out == "1 session closed\n"
        assert sessions.KeepAlive(KeepAliveRequest(session_id=first)).status == SESSION_STATUS_ENDED_BY_OPERATOR
    again = matchengine("session", "close", number, *here)
    assert (again.code, again.err) == (1, f"matchengine: number: no session {number} is open\n")
    assert matchengine("session", "close", "--name", "desk", *here, "--json").last == {"closed": 1}
    nobody = matchengine("session", "close", "--name", "desk", *here)
    assert (nobody.code, nobody.err) == (1, "matchengine: name: no client 'desk' has an open session\n")
    table = matchengine("session", "list", *here)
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


def test_rejects_are_named_and_change_nothing(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    matchengine("instrument", "add", "ACME", "--tick", "0.05", *here)
    for order, reason in REJECTS:
        done = matchengine("submit", *order, *here)
        assert done.code == 1
        assert reason in done.out
    assert matchengine("book", "ACME", *here, "--json").last["bids"] == []
    missing = matchengine("book", "NONE", *here)
    assert missing.code == 1
    assert "NONE" in missing.err


def test_a_node_restarts_with_its_state_and_bootstrapping_again_is_a_notice(start_node, matchengine):
    node = start_node("nodeA", "--bootstrap").leads()
    assert matchengine("instrument", "add", "ACME", "--addresses", node.address).code == 0
    assert node.stop() == 0
    again = start_node("nodeA", "--bootstrap", address=node.address).leads()
    assert "nothing is bootstrapped" in again.log.read_text()
    assert "ACME" in matchengine("instrument", "list", "--addresses", node.address).out
    assert again.stop(signal.SIGKILL) == -signal.SIGKILL
    start_node("nodeA", address=node.address).leads()
    assert "ACME" in matchengine("instrument", "list", "--addresses", node.address).out


def test_sigterm_hands_leadership_over(start_node, matchengine):
    first = start_node("nodeA", "--bootstrap").leads()
    others = [start_node(name) for name in ("nodeB", "nodeC")]
    for node in others:
        added = matchengine("member", "add", node.id, node.address, "--addresses", first.address)
        assert added.code == 0, added.err
    assert matchengine("instrument", "add", "ACME", "--addresses", first.address).code == 0
    members = matchengine("member", "list", "--addresses", others[0].address)
    assert all(name in members.out for name in ("nodeA", "nodeB", "nodeC"))
    assert first.stop() == 0
    done = matchengine("submit", "ACME", "buy", "1", "5.00", "--addresses", ",".join(n.address for n in others))
    assert done.code == 0, done.err


def test_an_entry_is_traced_to_each_disk(start_node, matchengine):
    first, second = start_node("nodeA", "--bootstrap").leads(), start_node("nodeB")
    assert matchengine("member", "add", "nodeB", second.address, "--addresses", first.address).code == 0
    here = ("--addresses", f"{first.address},{second.address}")
    shown = matchengine("trace", "--count", 2, *here)
    steps = [line.split("  ")[0] for line in shown.out.splitlines()[1:]]
    assert steps == ["in the log", "on the disk of nodeA", "on the disk of nodeB", "committed", "executed"], shown.err
    traced = matchengine("trace", "--count", 2, "--json", *here).last
    assert 0 < traced["logged_us"] <= traced["committed_us"] <= traced["executed_us"]
    assert traced["acknowledged_us"]["nodeB"] > traced["logged_us"]


def test_whoever_is_not_meant_is_not_added(start_node, matchengine):
    first, stranger = start_node("nodeA", "--bootstrap").leads(), start_node("nodeB", "--bootstrap").leads()
    for node_id, words in (("nodeC", "is node 'nodeB', not 'nodeC'"), ("nodeB", "belongs to another cluster")):
        refused = matchengine("member", "add", node_id, stranger.address, "--addresses", first.address)
        assert refused.code == 1
        assert words in refused.err
    assert "nodeB" not in matchengine("member", "list", "--addresses", first.address).out
    assert "node nodeA runs at" in first.log.read_text()


def test_a_directory_has_one_owner_and_one_id(start_node):
    node = start_node("nodeA", "--bootstrap").leads()
    second = start_node("nodeA")
    assert second.ended() == 1
    assert "nodeA" in second.log.read_text()
    node.stop()
    (node.directory / "nodeA").rename(node.directory / "nodeB")
    other = start_node("nodeB")
    assert other.ended() == 1
    assert "nodeA" in other.log.read_text()


def test_an_address_that_is_taken_is_an_error(start_node):
    node = start_node("nodeA", "--bootstrap").leads()
    other = start_node("nodeB", address=node.address)
    assert other.ended() == 1
    assert node.address in other.log.read_text()


def test_binary_order_entry_is_an_option(start_node, matchengine):
    address, order_entry = free_addresses(2)
    node = start_node("nodeA", "--bootstrap", "--order-entry", order_entry, address=address).leads()
    status = matchengine("cluster", "status", "--json", "--addresses", address)
    assert status.last["order_entry"] == order_entry
    other = start_node("nodeB", "--order-entry", order_entry)
    assert other.ended() == 1
    assert f"order_entry: cannot bind {order_entry}: the port is in use; end the process" in other.log.read_text()
    assert node.stop() == 0
    assert "without authentication" not in node.log.read_text()


def test_the_survivor_of_a_lost_quorum_goes_on_with_the_members_in_peers_json(start_node, matchengine):
    first, second = start_node("nodeA", "--bootstrap").leads(), start_node("nodeB")
    assert matchengine("member", "add", second.id, second.address, "--addresses", first.address).code == 0
    assert matchengine("instrument", "add", "ACME", "--addresses", first.address).code == 0
    for node in (first, second):
        node.stop(signal.SIGKILL)
    peers = first.directory / "nodeA" / "peers.json"

    peers.write_text('[{"id": "nodeA", "addres": "127.0.0.1:1"}]')
    refused = start_node("nodeA", address=first.address)
    assert refused.ended() == 1
    assert "peers.json: Object" in refused.log.read_text()
    assert "nothing was changed" in refused.log.read_text()

    peers.write_text(json.dumps([{"id": "nodeA", "address": first.address}]))
    survivor = start_node("nodeA", address=first.address).leads()
    assert "are committed now" in survivor.log.read_text()
    assert "ACME" in matchengine("instrument", "list", "--addresses", first.address).out
    joined = start_node("nodeD")
    added = matchengine("member", "add", "nodeD", joined.address, "--addresses", first.address)
    assert added.code == 0, added.err
    members = matchengine("member", "list", "--addresses", joined.address).out
    assert "nodeD" in members
    assert "nodeB" not in members


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("node", "--id", "", "--data-dir", "d"), "id: ''"),
        (("node", "--id", "a", "--data-dir", "d", "--address", "nowhere"), "address: 'nowhere'"),
        (("node", "--id", "a", "--data-dir", "d", "--address", "h:99999"), "port '99999'"),
        (("book", "ACME", "--addresses", ","), "addresses: the list is empty"),
        (("demo", "--seconds", "0"), "--seconds 0"),
    ],
)
def test_unusable_options_are_named(matchengine, arguments, words):
    done = matchengine(*arguments)
    assert done.code == 2
    assert words in done.err


def test_nobody_there_is_an_environment_failure(matchengine):
    done = matchengine("cluster", "status", "--addresses", "127.0.0.1:1")
    assert done.code == 3
    assert "no answer" in done.out


def test_the_warning_about_open_metrics_is_a_line_of_the_log(start_node):
    port = free_addresses(1)[0].rpartition(":")[2]
    # An address that this machine does not have: the node warns, and then cannot bind it.
    node = start_node("nodeA", "--log", "json", "--metrics", f"192.0.2.1:{port}")
    node.ended()
    (line,) = (line for line in node.log.read_text().splitlines() if "no authentication" in line)
    assert json.loads(line)["level"] == "warning"
