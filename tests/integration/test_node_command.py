"""``matchengine node`` and the commands that talk to it."""

import contextlib
import json
import signal
import subprocess
from subprocess import PIPE

import pytest
from tests.integration.conftest import COMMAND, ENVIRONMENT, TIMEOUT_S

from matchengine.cluster.processes import free_addresses

pytestmark = pytest.mark.ci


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


def test_a_member_is_removed_on_the_command_line(start_node, matchengine):
    here = ("--addresses", start_node("nodeA", "--bootstrap").leads().address)
    unknown = matchengine("member", "remove", "nodeB", *here)
    assert (unknown.code, unknown.err) == (1, "matchengine: id: 'nodeB' is not one of the members nodeA\n")
    assert matchengine("member", "add", "nodeB", start_node("nodeB").address, *here).code == 0
    assert "nodeB was removed at index" in matchengine("member", "remove", "nodeB", *here).out
    assert [each["id"] for each in matchengine("member", "list", *here, "--json").last["servers"]] == ["nodeA"]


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
    node.data_dir.rename(node.data_dir.with_name("nodeB"))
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
    peers = first.data_dir / "peers.json"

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


def test_the_warning_about_open_metrics_is_a_line_of_the_log(start_node):
    port = free_addresses(1)[0].rpartition(":")[2]
    # An address that this machine does not have: the node warns, and then cannot bind it.
    node = start_node("nodeA", "--log", "json", "--metrics", f"192.0.2.1:{port}")
    node.ended()
    (line,) = (line for line in node.log.read_text().splitlines() if "no authentication" in line)
    assert json.loads(line)["level"] == "warning"
