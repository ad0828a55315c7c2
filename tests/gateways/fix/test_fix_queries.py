"""What a FIX client can ask a gateway, beside a node in the same process."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.fix_desk import exchange_node, gateway, log_on  # noqa: F401 - fixtures

from matchengine.gateways.fix import queries
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.times import format_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.server import market_data

ACME = (55, "ACME")


class Asker:
    """Alice, who has bought 0.3 of the 1.0 of her order ``bid``, and a client of the same exchange."""

    def __init__(self, alice, exchange):
        self.alice, self.exchange = alice, exchange

    async def hear(self, count, *tags):
        """Of the next messages, the type and the values of some tags."""
        messages = await asyncio.to_thread(self.alice.expect, count)
        return [" ".join([each.type, *(value for tag, value in each.fields if tag in tags)]) for each in messages]


@pytest.fixture
def asking(gateway):  # noqa: F811 - a fixture
    @asynccontextmanager
    async def start():
        clients = []

        async def prepare(client):
            client.account = 2
            await client.add_instrument("BETA", "1", "10")
            await client.set_rules("ACME", positions=True)
            await client.new_order("ACME", SELL, "0.3", "1.00", cl_ord_id=1)
            clients.append(client)

        async with gateway(prepare) as (alice, _):
            await log_on(alice)
            alice.order("bid", 1, "1.0", "1.00")
            await asyncio.to_thread(alice.expect, 2)
            yield Asker(alice, *clients)

    return start


async def test_instruments(asking, monkeypatch):
    monkeypatch.setattr(queries, "_FRAGMENT", 1)
    async with asking() as asker:
        asker.alice.send("x", (320, "all"), (559, 4))
        asker.alice.send("x", (320, "none"), (559, 0), (55, "NONE"))
        asker.alice.send("x", (320, "which"), (559, 0))
        asker.alice.send("x", (320, "ever"), (559, 4), (263, 1))
        assert await asker.hear(5, 320, 560, 393, 893, 55, 561, 380) == [
            "y all 0 2 N ACME 0.1",
            "y all 0 2 Y BETA 10",
            "y none 2",
            "j 0",
            "j 0",
        ]


async def test_open_orders(asking, monkeypatch):
    async with asking() as asker:
        asker.alice.order("offer", 2, "10", "7", symbol="BETA")
        asker.alice.send("AF", (584, "all"), (585, 7))
        asker.alice.send("AF", (584, "none"), (585, 1), ACME, (54, 2))
        asker.alice.send("AF", (584, "other"), (585, 7), (1, 2))
        assert await asker.hear(5, 150, 39, 11, 14, 6, 584, 911, 912) == [
            "8 0 0 offer 0 0",
            "8 I 1 bid 0.3 1.00 all 2 N",
            "8 I 0 offer 0 0 all 2 Y",
            "8 I 8 0 0 none 0 Y",
            "j",
        ]
        monkeypatch.setattr(queries, "_MAX_ANSWERS", 1)
        asker.alice.send("AF", (584, "all"), (585, 7))
        assert await asker.hear(1) == ["j"]


async def test_trades(asking):
    async with asking() as asker:
        exec_id = asker.alice.messages[-1].get(17)
        asker.alice.send("AD", (568, "all"), (569, 0))
        asker.alice.send("AD", (568, "none"), (569, 1), (11, "other"))
        assert await asker.hear(3, 568, 748, 750, 912, 17, 32, 31, 11, 58) == [
            "AQ all 1 0",
            f"AE all 1 Y {exec_id} 0.3 1.00 bid",
            "AQ none 0 1",
        ]


async def test_a_client_that_does_not_read_gets_no_long_answers(asking, monkeypatch):
    async with asking() as asker:
        monkeypatch.setattr(FixLink, "is_behind", True)
        asker.alice.send("x", (320, "all"), (559, 4))
        assert await asker.hear(1, 372) == ["j x"]


async def test_no_more_open_orders_are_read_than_can_be_told(asking, monkeypatch):
    monkeypatch.setattr(queries, "_MAX_ANSWERS", 1)
    monkeypatch.setattr(market_data, "MAX_ORDERS", 1)
    async with asking() as asker:
        for name in "abc":
            asker.alice.order(name, 1, "0.1", "0.50")
        await asker.hear(3)
        read, translate = [], market_data.wire_order
        monkeypatch.setattr(market_data, "wire_order", lambda *order: read.append(order) or translate(*order))
        asker.alice.send("AF", (584, "all"), (585, 7))
        assert await asker.hear(1) == ["j"]
        assert len(read) == 2


async def test_positions(asking):
    async with asking() as asker:
        now = format_time(time.time_ns())
        request = [(710, "p"), (724, 0), (1, 1), (581, 1), (715, now[:8]), (60, now)]
        asker.alice.send("AN", *request)
        asker.alice.send("AN", *request, (55, "BETA"))
        assert await asker.hear(3, 727, 728, 55, 704, 705, 708) == ["AO 1 0", "AP 1 0 ACME 0.3 0.0 -0.300", "AO 0 2"]


async def test_the_price_of_a_quantity(asking):
    async with asking() as asker:
        await asker.exchange.new_order("ACME", BUY, "0.5", "0.50", cl_ord_id=2)
        asker.alice.send("R", (131, "sale"), (146, 1), ACME, (54, 2), (38, "1"))
        asker.alice.send("R", (131, "both"), (146, 1), ACME, (38, "2"))
        sale, both = await asyncio.to_thread(asker.alice.expect, 2)
        assert [sale.get(tag) for tag in (131, 132, 134, 133, 135)] == ["sale", "0.85", "1.0", "", ""]
        assert [both.get(tag) for tag in (131, 132, 134, 133, 135)] == ["both", "0.7916666667", "1.2", "", "0.0"]
        await asker.exchange.new_order("ACME", SELL, "0.5", "2.00", cl_ord_id=3)
        asker.alice.send("R", (131, "purchase"), (146, 1), ACME, (54, 1), (38, "0.2"))
        assert await asker.hear(1, 135, 133) == ["S 0.2 2"]
        one = (38, "1")
        for wrong in ([ACME], [(55, "NONE"), one], [ACME, (38, "0.01")], [ACME, (38, "-1")], [ACME, one, ACME, one]):
            asker.alice.send("R", (131, "wrong"), (146, [tag for tag, _ in wrong].count(55)), *wrong)
            assert await asker.hear(1, 372) == ["j R"]


async def test_the_status_of_an_instrument(asking):
    async with asking() as asker:
        tags = (324, 625, 326, 330, 331, 332, 31)
        asker.alice.send("e", (324, "none"), (55, "NONE"), (263, 0))
        assert await asker.hear(1, *tags) == ["f none 20"]
        for kind in (0, 1):
            asker.alice.send("e", (324, f"s{kind}"), ACME, (263, kind))
            assert await asker.hear(1, *tags) == [f"f s{kind} CONTINUOUS 17 1.00"]
        await asker.exchange.set_rules("ACME", phase=pb.PHASE_PRE_OPEN)
        assert await asker.hear(1, *tags) == ["f s1 PRE_OPEN 21 1.00"]
        await asker.exchange.new_order("ACME", SELL, "0.2", "1.00", cl_ord_id=2)
        assert await asker.hear(1, *tags) == ["f s1 PRE_OPEN 21 0.7 0.2 1.00 1.00"]


async def test_the_book_by_order_and_the_figures_of_the_day(asking):
    async with asking() as asker:

        def ask(name, kind, types):
            groups = [(267, len(types)), *((269, each) for each in types), (146, 1), ACME]
            asker.alice.send("V", (262, name), (263, kind), (264, 0), (265, 1), (266, "N"), *groups)

        tags = (279, 269, 270, 271, 37)
        ask("once", 0, "07B")
        assert await asker.hear(1, *tags) == ["W 0 1.00 0.7 2 7 1.00 B 0.3"]
        ask("book", 1, "0")
        assert await asker.hear(1, *tags) == ["W 0 1.00 0.7 2"]
        await asker.exchange.new_order("ACME", BUY, "0.5", "1.05", cl_ord_id=2)
        assert await asker.hear(1, *tags) == ["X 0 0 1.05 0.5 3"]
        asker.alice.send("V", (262, "top"), (263, 0), (264, 1), (266, "N"), (267, 1), (269, 0), (146, 1), ACME)
        assert await asker.hear(1, *tags) == ["W 0 1.05 0.5 3"]
        ask("book", 2, "0")
        ask("day", 1, "478B")
        assert await asker.hear(1, *tags) == ["X 0 4 1.00 0 7 1.00 0 8 1.00 0 B 0.3"]
        await asker.exchange.new_order("ACME", SELL, "0.5", "1.05", cl_ord_id=3)
        assert await asker.hear(1, *tags) == ["X 1 7 1.05 1 B 0.8"]
