"""FIX clients trade through ``matchengine fix``; test_killed_leader.py kills the gateway and the leader."""

import asyncio
import socket
import time

import pytest
from fix_gateway import FixGateway, fix_gateways, fix_venue
from running_nodes import started
from tests.docs.page_blocks import run_by
from tests.integration.conftest import run_process

from aged_venues import also_aged
from matchengine.cluster.local import LocalCluster
from matchengine.gateways.fix.times import format_time
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from waiting import until

pytestmark = pytest.mark.ci

SYMBOL = (55, "ACME")
NOW = (60, format_time(time.time_ns()))


def text(message):
    """The fields that tell what has happened: type, client ids, status, quantities, and the reason."""
    shown = {"8": (150, 39, 11, 41, 32, 31, 151, 14, 6, 58), "9": (39, 11, 41, 102, 58), "r": (531, 533), "j": (380,)}
    return " ".join([message.type, *(f"{tag}={message.get(tag)}" for tag in shown[message.type] if message.get(tag))])


@also_aged
async def test_what_fix_can_say_the_exchange_does(tmp_path, is_aged):
    async with fix_venue(tmp_path, 1, is_aged=is_aged) as (_, gateway):
        alice, bob = await gateway.client("ALICE"), await gateway.client("BOB")
        await asyncio.to_thread(trade, alice, bob)
        await asyncio.to_thread(use_every_kind_of_order, alice)
        await asyncio.to_thread(make_mistakes, alice)
        await asyncio.to_thread(watch_the_market, alice, bob)
        await asyncio.to_thread(send_much_at_once, alice)
        await asyncio.to_thread(knock_without_a_name, gateway.address)


async def test_a_gateway_waits_for_its_cluster_and_goes_on_with_a_restored_one(tmp_path, start_node):
    cluster, backup = LocalCluster(1, tmp_path), tmp_path / "night.backup"
    (node,) = cluster.nodes
    with fix_gateways(cluster, tmp_path) as (gateway,):
        until(lambda: "waiting for the cluster at" in gateway.last_words(), "the gateway waits")
        async with started(cluster):
            async with ExchangeClient(cluster.addresses) as client:
                await client.add_instrument("ACME", "0.01", "1")
            alice = await gateway.client("ALICE")
            await cluster.admin.close_sessions_of(node.address, "fix")
            alice.order("a", 1, 1, "1")
            assert "has lost the exchange" in (await asyncio.to_thread(alice.next)).get(58)
            await log_on_after_sessions_were_closed(gateway, alice)
            assert [*map(text, await asyncio.to_thread(alice.expect, 1))] == ["8 150=0 39=0 11=a 151=1 14=0 6=0"]
            assert run_process("backup", backup, "--addresses", node.address).code == 0
            alice.order("lost", 1, 1, "1")
            await asyncio.to_thread(alice.expect, 1)
        place = ("--id", "new", "--address", node.address, "--data-dir", tmp_path / "new")
        assert run_process("restore", backup, *place).code == 0
        start_node("new", address=node.address)
        await find_the_restore(gateway, alice)


async def log_on_after_sessions_were_closed(gateway, alice):
    """The gateway's session for sequence numbers is closed too, and it may learn that only from this Logon."""
    try:
        await gateway.back(alice)
    except AssertionError:
        until(lambda: "waiting for the cluster: an operator closed" in gateway.last_words(), "the gateway starts over")
        await gateway.back(alice)


async def find_the_restore(gateway, alice):
    """The client is told, and its order from behind the backup is not executed again."""
    while (message := await asyncio.to_thread(alice.next)).type != "5":
        pass
    assert "answers for cluster" in message.get(58)
    # The client's test of the Logon fails on the Logout, unless it skips that for its number.
    with pytest.raises(AssertionError):
        await gateway.back(alice)
    assert "ALICE: the exchange was restored from a backup" in gateway.last_words()
    await gateway.back(alice, (141, "Y"))
    alice.send("AF", (584, "all"), (585, 7))
    assert (await asyncio.to_thread(alice.expect, 1))[0].get(148) == "The exchange was restored"
    while not alice.messages[-1].get(584):
        await asyncio.to_thread(alice.expect, 1)
    assert [alice.messages[-1].get(tag) for tag in (11, 911)] == ["a", "1"]


def trade(alice, bob):
    alice.order("a-1", 1, 10, "99.95")
    assert [*map(text, alice.expect(1))] == ["8 150=0 39=0 11=a-1 151=10 14=0 6=0"]
    bob.order("77", 2, 4, "99.90")
    assert [*map(text, bob.expect(2))] == [
        "8 150=0 39=0 11=77 151=4 14=0 6=0",
        "8 150=F 39=2 11=77 32=4 31=99.95 151=0 14=4 6=99.95",
    ]
    assert [*map(text, alice.expect(1))] == ["8 150=F 39=1 11=a-1 32=4 31=99.95 151=6 14=4 6=99.95"]
    alice.replace("a-2", "a-1", 1, 12, "99.96")
    bob.order("78", 2, 2, "99.90")
    bob.expect(2)
    alice.expect(1)
    assert [*map(text, alice.expect(1))] == ["8 150=F 39=1 11=a-2 32=2 31=99.96 151=6 14=6 6=99.9533333333"]
    alice.cancel("a-3", "a-2", 1)
    assert [*map(text, alice.expect(1))] == ["8 150=4 39=4 11=a-3 41=a-2 151=0 14=6 6=99.9533333333"]


def use_every_kind_of_order(alice):
    alice.order("stop", 1, 10, "", (40, 3), (99, "101"))
    alice.order("stop-limit", 1, 10, "102", (40, 4), (99, "101"))
    alice.order("iceberg", 1, 100, "95", (111, 10))
    alice.order("trail", 1, 10, "", (40, "P"), (18, "a"), (211, "0.5"))
    alice.order("passive", 1, 10, "98", (18, "6"))
    alice.order("until", 1, 10, "98", (59, 6), (432, "20991231"))
    assert [text(message)[:14] for message in alice.expect(6)] == ["8 150=0 39=0 1"] * 6
    alice.order("pegged", 1, 10, "", (40, "P"), (18, "R"), (835, 1), (211, "-0.5"))
    assert alice.expect(1)[0].get(44) == "97.50"
    alice.order("all-or-none", 1, 10, "98", (59, 4))
    assert text(alice.expect(2)[1]) == "8 150=4 39=4 11=all-or-none 151=0 14=0 6=0 58=FOK_UNFILLED"
    alice.send("H", (11, "stop"), SYMBOL, (54, 1), (790, "q"))
    (status,) = alice.expect(1)
    assert (text(status), status.get(99), status.get(790)) == ("8 150=I 39=0 11=stop 151=10 14=0 6=0", "101.00", "q")
    alice.replace("higher", "stop-limit", 1, 10, "103", (40, 4), (99, "101"))
    assert text(alice.expect(1)[0]) == "8 150=5 39=0 11=higher 41=stop-limit 151=10 14=0 6=0"
    alice.replace("larger", "iceberg", 1, 120, "95", (59, 1), (111, 10))
    alice.replace("for-today", "larger", 1, 120, "95", (59, 0), (111, 10))
    replaced, rejected = alice.expect(2)
    assert (replaced.get(150), rejected.type) == ("5", "9")
    assert [rejected.get(58)] == [
        block.text.strip() for block in run_by(__file__, "docs/specifications/fix-messages.md")
    ]
    alice.send("q", (11, "end"), (530, 1), SYMBOL, NOW)
    assert text(alice.expect(8)[7]) == "r 531=1 533=7"


def make_mistakes(alice):
    alice.order("x", 1, 10, "99.955")
    alice.order("x", 1, 10, "99.95", (1, "2"))
    alice.order("x", 1, 10, "99.95", (211, "1"))
    alice.cancel("y", "x", 1)
    alice.cancel("y", "a-2", 1)
    alice.send("q", (11, "z"), (530, 7), SYMBOL, NOW)
    alice.send("E", (66, "list"))
    answers = sorted(text(message).partition(" has OrdType")[0] for message in alice.expect(7))
    assert answers == [
        "8 150=8 39=8 11=x 151=0 14=0 6=0 58=Account(1) '2' is not 1, the account of this session",
        "8 150=8 39=8 11=x 151=0 14=0 6=0 58=PRICE_TOO_PRECISE: price 99.955 is not a multiple of the tick",
        "8 150=8 39=8 11=x 151=0 14=0 6=0 58=a trailing stop",
        "9 39=4 11=y 41=a-2 102=0 58=UNKNOWN_ORDER: account 1 has no open order 'a-2'",
        "9 39=8 11=y 41=x 102=1 58=UNKNOWN_ORDER: account 1 has no open order x",
        "j 380=3",
        "r 531=0",
    ]


def watch_the_market(alice, bob):
    """The book by price: once, then its best levels after each change, and trades."""

    def ask(name, kind, depth, *types, symbol="ACME", update_type=1):
        groups = [(267, len(types)), *((269, each) for each in types), (146, 1), (55, symbol)]
        bob.send("V", (262, name), (263, kind), (264, depth), (265, update_type), *groups)

    def news():
        (message,) = bob.expect(1)
        return message.type, [value for tag, value in message.fields if tag in (262, 269, 279, 270, 271)]

    alice.order("bid", 1, 5, "99")
    alice.order("lower", 1, 5, "98")
    alice.expect(2)
    ask("all", 0, 0, 0, 1)
    assert news() == ("W", ["all", "0", "99.00", "5", "0", "98.00", "5"])
    ask("top", 1, 1, 0, 1)
    assert news() == ("W", ["top", "0", "99.00", "5"])
    alice.order("best", 1, 7, "99.5")
    assert news() == ("X", ["top", "2", "0", "99.00", "0", "0", "99.50", "7"])
    ask("top", 1, 1, 0)
    assert news() == ("Y", ["top"])
    ask("top", 2, 1, 0)
    ask("whole", 1, 1, 0, update_type=0)
    assert news() == ("W", ["whole", "0", "99.50", "7"])
    alice.order("more", 1, 2, "99.5")
    assert news() == ("W", ["whole", "0", "99.50", "9"])
    ask("whole", 2, 1, 0)
    ask("trades", 1, 0, 2)
    ask("none", 1, 0, 2, symbol="NONE")
    assert news() == ("Y", ["none"])
    # Trades are told from the moment at which a node hears of the wish.
    names = iter(range(10))
    while not (trades := [message for message in bob.messages if message.get(269) == "2"]):
        bob.order(f"hit{next(names)}", 2, 1, "98")
        bob.expect(2)
    assert [trades[0].get(tag) for tag in (262, 279, 55, 271)] == ["trades", "0", "ACME", "1"]


def send_much_at_once(alice):
    """More than the gateway lets wait: it reads on when the exchange has caught up."""
    names = [f"much{number}" for number in range(3_000)]
    for name in names:
        alice.order(name, 1, 1, "1")
    while alice.expect(1)[0].get(11) != names[-1]:
        pass
    assert alice.reported("0")[-len(names) :] == names


def knock_without_a_name(address):
    """Connections that do not log on are limited, and leave room for others when they have gone."""
    host, _, port = address.rpartition(":")
    strangers = [socket.create_connection((host, int(port)), 30) for _ in range(103)]
    try:
        assert strangers[-1].recv(1) == b""
    finally:
        for stranger in strangers:
            stranger.close()


async def test_an_order_that_waits_at_a_paused_process_beyond_its_window_is_never_executed(tmp_path):
    async with fix_venue(tmp_path, 1, gateways=0) as (cluster,), ExchangeReader(cluster.addresses) as reader:
        gateway = FixGateway(cluster, tmp_path)
        gateway.settings.write_text("[sessions.ALICE]\naccount = 1\nrecv_window = 1\n")
        gateway.start()
        try:
            alice = await gateway.client("ALICE")
            # The gateway learns the client's clock from a message that has not waited for the claim of the session.
            alice.send("H", (11, "none"), SYMBOL, (54, 1))
            await asyncio.to_thread(alice.expect, 1)
            for paused in (*cluster.nodes, gateway):
                paused.freeze()
                alice.order("late", 1, 1, "99")
                await asyncio.sleep(3)
                paused.thaw()
                (answer,) = await asyncio.to_thread(alice.expect, 1)
                assert answer.get(58).startswith("OUTSIDE_RECV_WINDOW")
            assert await reader.last_report() == 0
            alice.disconnect()
        finally:
            gateway.kill()


async def test_a_client_has_one_connection_at_a_time(tmp_path):
    async with fix_venue(tmp_path, 1, gateways=2) as (_, first, second):
        alice = await first.client("ALICE")
        alice.order("a", 1, 1, "99")
        await asyncio.to_thread(alice.expect, 1)
        there = await second.client("ALICE", (141, "Y"))
        # The first gateway learns of it with the next order, which is not executed.
        alice.order("b", 1, 1, "99")
        while await asyncio.to_thread(alice.next) is not None:
            pass
        there.order("c", 1, 1, "99")
        while "c" not in there.reported("0"):
            await asyncio.to_thread(there.expect, 1)
        assert there.reported("0") in (["a", "c"], ["c"])
