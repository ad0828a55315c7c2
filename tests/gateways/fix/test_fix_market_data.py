"""What a client is told about a book."""

import asyncio
from itertools import permutations
from unittest.mock import AsyncMock, Mock

import pytest
from tests.gateways.fix.fix_desk import desk, exchange_node, gateway  # noqa: F401 - fixtures

from matchengine.gateways.fix.codec import Decoder, Message
from matchengine.gateways.fix.fix_session import FixSession
from matchengine.gateways.fix.market_data import MarketData
from matchengine.gateways.fix.market_entries import book_of, difference, queues_of, snapshot
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.times import parse_time
from matchengine.v1 import exchange_pb2 as pb

BOTH = "01"


def levels(*quantities):
    return [pb.Level(price=price, quantity=quantity, orders=1) for price, quantity in quantities]


BIDS = levels(("99", "5"), ("98", "6"))
ASKS = levels(("101", "8"))


def test_a_book_has_the_levels_of_the_sides_that_were_asked_for():
    assert [entry[:2] for entry in book_of(BIDS, ASKS, BOTH)] == [("0", "99"), ("0", "98"), ("1", "101")]
    assert [entry[:2] for entry in book_of(BIDS, ASKS, "1")] == [("1", "101")]
    assert snapshot("x", "ACME", book_of([], ASKS, BOTH)) == [
        (262, "x"), (55, "ACME"), (268, 1), (269, "1"), (270, "101"), (271, "8"), (346, 1)
    ]  # fmt: skip


def test_changes_lead_from_one_book_to_the_next():
    before = book_of(BIDS, ASKS, BOTH)
    now = book_of(levels(("99.5", "1"), ("99", "4")), ASKS, BOTH)
    assert difference(before, now, "ACME") == [
        (268, 3),
        (279, 2), (269, "0"), (55, "ACME"), (270, "98"),
        (279, 0), (269, "0"), (55, "ACME"), (270, "99.5"), (271, "1"), (346, 1),
        (279, 1), (269, "0"), (55, "ACME"), (270, "99"), (271, "4"), (346, 1),
    ]  # fmt: skip
    assert difference(now, now, "ACME") == []


def test_changes_of_a_book_by_order_keep_the_order_of_the_queue():
    def queue(ids):
        return queues_of([pb.BookOrder(order_id=each, price="99", quantity="1") for each in ids], [], "0")

    for ids in (ids for count in range(5) for ids in permutations((1, 2, 3, 4), count)):
        known, changes = [1, 2, 3], difference(queue((1, 2, 3)), queue(ids), "ACME")
        actions, named = ([value for tag, value in changes if tag == wanted] for wanted in (279, 278))
        for action, order in zip(actions, named, strict=True):
            {0: known.append, 2: known.remove}[action](order)
        assert tuple(known) == ids
    assert difference(queue((1, 2, 3)), queue((2, 3)), "ACME")[0] == (268, 1)


class Watcher:
    """A client that has logged on; ``started`` counts the books and trades that it follows or has followed."""

    def __init__(self):
        self.session = FixSession("X", "ALICE", DICTIONARY)
        self.session.is_connected = True
        self.session.began = parse_time("20270101-12:00:00")
        self.started = self.ended = 0
        self.market_data = MarketData(self.session, None, self.start, None, lambda: None)

    def start(self, run):
        run.close()
        self.started += 1
        return Mock(cancel=self.end)

    def end(self):
        self.ended += 1

    def request(self, kind, *, symbols=("ACME",), types=("0",), repeated="", more=()):
        """The reasons (281) for which the request is refused; it was first sent at a time if it is ``repeated``."""
        groups = [(267, len(types)), *((269, each) for each in types)]
        groups += [(146, len(symbols)), *((55, each) for each in symbols)]
        flags = [(43, "Y"), (122, repeated)] if repeated else []
        fields = [(tag, str(value)) for tag, value in [*flags, (262, "x"), (263, kind), (264, 0), *more, *groups]]
        message = Message("FIX.4.4", "V", dict(fields), fields)
        self.session.output.clear()
        self.market_data.receive(message)
        return [answer.get(281) for answer in Decoder().feed(bytes(self.session.output))]


@pytest.fixture
def watcher():
    return Watcher()


def test_requests_of_an_earlier_connection_do_not_change_those_of_this_one(watcher):
    assert watcher.request(1) == []
    for kind in (1, 2):
        assert watcher.request(kind, repeated="20270101-11:59:59") == []
    assert (watcher.started, watcher.ended) == (1, 0)
    assert watcher.request(2, repeated="20270101-12:00:01") == []
    assert watcher.ended == 1


@pytest.mark.parametrize(("most", "how"), [(200, {}), (66, {"types": "024"}), (10, {"more": [(266, "N")]})])
def test_a_client_follows_a_limited_number_of_streams(watcher, most, how):
    assert watcher.request(1, symbols=["ACME"] * (most + 1), **how) == ["2"]
    assert watcher.request(1, symbols=["ACME"] * most, **how) == []


async def test_a_trade_right_after_the_snapshot_is_sent(watcher):
    class Reader:
        """Somebody trades as soon as the book is sent, and a stream of trades takes until then to open."""

        def __init__(self):
            self.has_traded = asyncio.Event()

        async def depth(self, _symbol, _levels):
            await asyncio.sleep(0)
            return pb.DepthResponse(sequence=int(self.has_traded.is_set()))

        async def follow(self, _symbol):
            yield Mock(best=lambda _levels: (BIDS, ASKS))
            self.has_traded.set()

        async def trades(self, _symbol, *, after=None):
            await self.has_traded.wait()
            if after == 0:
                yield pb.Trade(trade_id=1, price="101", quantity="1")

    async with asyncio.TaskGroup() as tasks:
        watcher.market_data = MarketData(watcher.session, Reader(), tasks.create_task, AsyncMock(), Mock())
        watcher.request(1, types="02")
    assert [(each.type, each.get(269)) for each in Decoder().feed(bytes(watcher.session.output))] == [
        ("W", "0"),
        ("X", "2"),
    ]


@pytest.mark.parametrize("nothing", [{"symbols": ()}, {"types": ()}])
def test_a_request_for_nothing_is_refused_and_forgotten(watcher, nothing):
    assert watcher.request(1, **nothing) == ["0"]
    assert watcher.request(1) == []


async def test_increments_lead_to_the_book_also_when_many_levels_change_at_once(desk):  # noqa: F811
    """A node then sends the gateway the whole book, and not its changes."""
    book = set()

    async def follow_until(prices):
        while book != prices:
            (message,) = await asyncio.to_thread(here.alice.expect, 1)
            for action, price in zip(message.all(279), message.all(270), strict=True):
                {"0": book.add, "2": book.remove}[action](int(price))

    async with desk() as here:
        here.alice.send("V", (262, "x"), (263, 1), (264, 0), (265, 1), (267, 1), (269, 1), (146, 1), (55, "XYZ"))
        assert await here.hear(1, (268,)) == ["W: 0"]
        await asyncio.gather(*(here.sell(1, price) for price in range(100, 220)))
        await follow_until(set(range(100, 220)))
        await asyncio.gather(here.exchange.cancel_all("XYZ"), here.sell(1, 300))
        await follow_until({300})
