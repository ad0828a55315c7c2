"""Replacements that repeat or change the terms of an order, at a node in the same process."""

from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.fix_desk import RESET, desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, ExchangeReader

LIMIT = {54: "1", 38: "9", 40: "2", 44: "90", 59: "1"}
ICEBERG = LIMIT | {111: "2", 59: "6", 126: "22000101-10:00:00"}
STOP = LIMIT | {40: "4", 99: "120", 44: "121"}
TRAILING = {54: "2", 38: "9", 40: "P", 18: "a", 211: "-150", 836: "1", 59: "0"}
FLOATING = LIMIT | {40: "P", 18: "R", 211: "-0.05"}
FIXED = LIMIT | {40: "P", 18: "R", 835: "1", 44: "99"}
LEAST = LIMIT | {110: "1", 44: "110"}


class Session:
    """Trades ACME; ``looks`` counts the gateway's reads of orders."""

    def __init__(self, at):
        self.at, self.looks = at, 0

    async def move(self):
        """Go on as at a gateway that has not seen the orders."""
        await log_on(self.at.alice, RESET)

    async def send(self, kind, name, fields):
        """The fields of the first answer."""
        self.at.send(kind, name, {55: "ACME", 44: None} | fields)
        while True:
            await self.at.hear(1)
            answer = self.at.alice.messages[-1]
            if answer.get(11) == name and not answer.get(97):
                return answer.values

    async def replace(self, name, order, fields):
        """Why it is rejected, or ``""``."""
        return (await self.send("G", name, fields | {41: order})).get(58, "")


@pytest.fixture
def market(desk, monkeypatch):  # noqa: F811 - a fixture
    """The last price is 100, between a bid at 95 and an ask at 110."""

    @asynccontextmanager
    async def start():
        async with desk() as at:
            session, read = Session(at), ExchangeReader.order

            def look(reader, **which):
                session.looks += reader is not at.reader
                return read(reader, **which)

            monkeypatch.setattr(ExchangeReader, "order", look)
            for name, (side, price) in enumerate(((1, "100"), (2, "100"), (1, "95"), (2, "110")), 1):
                await at.exchange.new_order("ACME", side, "1", price, cl_ord_id=name)
            yield session

    return start


@pytest.mark.ci
async def test_a_replacement_may_repeat_all_terms(market):
    async with market() as session:
        for number, order in enumerate((LIMIT, ICEBERG, STOP, TRAILING, FLOATING, LEAST)):
            assert (await session.send("D", f"a{number}", order))[150] == "0"
            assert await session.replace(f"b{number}", f"a{number}", order | {38: "8"}) == ""
            assert session.looks == 0
            await session.move()
            assert await session.replace(f"c{number}", f"b{number}", order | {38: "7"}) == ""
            assert await session.replace(f"d{number}", f"c{number}", order | {38: "6"}) == ""
            assert session.looks <= 1
            assert (await session.send("H", f"d{number}", {}))[38].startswith("6")
            session.looks = 0


@pytest.mark.ci
async def test_a_replacement_that_changes_a_term_is_rejected(market):
    changes = [
        (LIMIT, {59: "0"}, "TimeInForce(59) 0 is not the order's 1, and a replacement cannot change it; cancel the"),
        (LIMIT, {59: "6"}, "TimeInForce(59) 6 is not the order's 1"),
        (LIMIT, {54: "2"}, "Side(54) 2 is not the order's 1"),
        (LIMIT, {40: "1"}, "OrdType(40) 1 is not the order's 2"),
        (LIMIT, {111: "2"}, "MaxFloor(111) 2 is not a term of the order, and a replacement cannot add it"),
        (LIMIT, {110: "2"}, "MinQty(110) 2 is not a term of the order"),
        (LIMIT, {432: "22000101"}, "ExpireDate(432) 22000101 is not a term of the order"),
        (LIMIT, {40: "4", 99: "120"}, "StopPx(99) 120 is not a term of the order"),
        (ICEBERG, {111: "3"}, "MaxFloor(111) 3 is not the order's 2"),
        (ICEBERG, {126: "22000101-11:00:00"}, "ExpireTime(126) 22000101-11:00:00 is not the order's 22000101-10:00:00"),
        (STOP, {40: "2"}, "OrdType(40) 2 is not the order's 4"),
        (STOP, {40: "J"}, "OrdType(40) J is not the order's 4"),
        (TRAILING, {211: "100"}, "PegOffsetValue(211) 100 is not the order's 150"),
        (TRAILING, {836: "0"}, "PegOffsetType(836) 0 is not the order's 1"),
        (FLOATING, {18: "M"}, "ExecInst(18) M is not the order's R"),
        (FLOATING, {835: "1"}, "PegMoveType(835) 1 is not the order's 0"),
    ]
    async with market() as session:
        for number, (order, _, _) in enumerate(changes):
            assert (await session.send("D", f"a{number}", order))[150] == "0"
        for _ in range(2):
            for number, (order, change, text) in enumerate(changes):
                assert (await session.replace("b", f"a{number}", order | change))[: len(text)] == text
            await session.move()
        assert not (await session.at.reader.order(cl_ord_id="b")).found


async def test_a_peg_that_stays_keeps_its_price_when_its_limit_is_repeated(market):
    async with market() as session:
        await session.send("D", "a", FIXED)
        refused = await session.replace("b", "a", FIXED | {44: "94"})
        assert refused.startswith("Price(44) 94 is a limit that the order's price 95.00 breaks")
        assert await session.replace("b", "a", FIXED | {38: "5"}) == ""
        await session.move()
        assert await session.replace("c", "b", FIXED) == ""
        assert (await session.at.reader.order(cl_ord_id="c")).price == "95.00"
        assert await session.replace("d", "c", LIMIT) == ""
        assert (await session.at.reader.order(cl_ord_id="d")).price == "90.00"


async def test_terms_are_not_taken_for_those_of_another_order_with_the_same_name(market):
    async with market() as session:
        other = session.at.exchange
        other.account, day = 1, {"time_in_force": pb.TIME_IN_FORCE_DAY}
        await other.new_order("ACME", BUY, "9", "90", cl_ord_id="taken", **day)
        await session.at.hear(1)
        assert (await session.send("D", "taken", LIMIT))[58].startswith("DUPLICATE_CL_ORD_ID: id taken ")
        await session.send("D", "renamed", LIMIT)
        await session.replace("ended", "renamed", LIMIT)
        await session.send("F", "c", {41: "ended"})
        for name in ("renamed", "ended"):
            await other.new_order("ACME", BUY, "9", "90", cl_ord_id=name, **day)
        for name in ("taken", "renamed", "ended"):
            assert (await session.replace("b", name, LIMIT)).startswith("TimeInForce(59) 1 is not the order's 0")


@pytest.mark.parametrize(
    ("order", "fields"),
    [
        (ICEBERG, {40: "2", 59: "6", 126: "22000101-10:00:00.000", 111: "2.0"}),
        (TRAILING, {40: "P", 59: "0", 18: "a", 211: "150", 836: "1"}),
    ],
)
async def test_the_status_of_an_order_has_its_terms(market, order, fields):
    async with market() as session:
        await session.send("D", "a", order)
        assert (await session.send("H", "a", {})).items() >= fields.items()
