"""Replacements that repeat or change the terms of an order, at a node in the same process."""

from __future__ import annotations

import asyncio

import pytest

from matchengine.fix.codec import Message
from matchengine.fix.execution import MessageExecutor
from matchengine.fix.reports import OrderReports
from matchengine.v1 import exchange_pb2 as pb

LIMIT = {54: "1", 38: "9", 40: "2", 44: "90", 59: "1"}
ICEBERG = LIMIT | {111: "2", 59: "6", 126: "22000101-10:00:00"}
STOP = LIMIT | {40: "4", 99: "120", 44: "121"}
TRAILING = {54: "2", 38: "9", 40: "P", 18: "a", 211: "-150", 836: "1", 59: "0"}
FLOATING = LIMIT | {40: "P", 18: "R", 211: "-0.05"}
FIXED = LIMIT | {40: "P", 18: "R", 835: "1", 44: "99"}
LEAST = LIMIT | {110: "1", 44: "110"}


class Session:
    """Executes messages as a trader does; ``looks`` counts the reads of orders."""

    def __init__(self, client, reader):
        self._client, self._reader = client, reader
        self.account, self.looks = reader.account, 0
        self.move()

    def move(self):
        """Go on at a gateway that has not seen the orders."""
        self._reports = OrderReports()
        self._executor = MessageExecutor(self._submit, self, self._reports, lambda: asyncio.sleep(0))

    async def _submit(self, commands):
        reports = await self._client.send(commands)
        for report in reports:
            if report.exec_type not in "89":
                self._reports.packed(report, 1)
        return reports

    async def order(self, **which):
        self.looks += 1
        return await self._reader.order(**which)

    async def send(self, kind, name, fields):
        """The fields of the answer that is not in the feed; none if there is none."""
        message = Message("FIX.4.4", kind, {11: name, 55: "ACME", **fields})
        plain = self._executor.take_together([message])
        answers = await (self._executor.execute(plain) if plain else self._executor.look_and_execute(message))
        return dict(answers[0].body) if answers else {}

    async def replace(self, name, order, fields):
        """Why it is rejected, or ``""``."""
        return (await self.send("G", name, fields | {41: order})).get(58, "")


async def open_market(client, reader):
    """The last price is 100, between a bid at 95 and an ask at 110."""
    session = Session(client, reader)
    for name, side, price in (("m1", "1", "100"), ("m2", "2", "100"), ("m3", "1", "95"), ("m4", "2", "110")):
        assert await session.send("D", name, LIMIT | {54: side, 38: "1", 44: price}) == {}
    return session


async def test_a_replacement_may_repeat_all_terms(trading):
    async with trading(level=5) as (client, reader):
        session = await open_market(client, reader)
        for number, order in enumerate((LIMIT, ICEBERG, STOP, TRAILING, FLOATING, LEAST)):
            assert await session.send("D", f"a{number}", order) == {}
            assert await session.replace(f"b{number}", f"a{number}", order | {38: "8"}) == ""
            assert session.looks == 0
            session.move()
            assert await session.replace(f"c{number}", f"b{number}", order | {38: "7"}) == ""
            assert await session.replace(f"d{number}", f"c{number}", order | {38: "6"}) == ""
            assert session.looks == 1
            assert (await session.send("H", f"d{number}", {}))[38].startswith("6")
            session.looks = 0


async def test_a_replacement_that_changes_a_term_is_rejected(trading):
    changes = [
        (LIMIT, {59: "0"}, "TimeInForce(59) 0 is not the order's 1, and a replacement cannot change it; cancel the"),
        (LIMIT, {59: "6"}, "TimeInForce(59) 6 is not the order's 1"),
        (LIMIT, {54: "2"}, "Side(54) 2 is not the order's 1"),
        (LIMIT, {40: "1"}, "OrdType(40) 1 is not the order's 2"),
        (LIMIT, {111: "2"}, "MaxFloor(111) 2 is not a term of the order, and a replacement cannot add it"),
        (LIMIT, {110: "2"}, "MinQty(110) 2 is not a term of the order"),
        (LIMIT, {432: "22000101"}, "ExpireDate(432) 22000101 is not a term of the order"),
        (LIMIT, {40: "4", 99: "120"}, "StopPx(99) 120 is not a term that the order has now"),
        (ICEBERG, {111: "3"}, "MaxFloor(111) 3 is not the order's 2"),
        (ICEBERG, {126: "22000101-11:00:00"}, "ExpireTime(126) 22000101-11:00:00 is not the order's 22000101-10:00:00"),
        (STOP, {99: "119"}, "StopPx(99) 119 is not the order's 120"),
        (TRAILING, {211: "100"}, "PegOffsetValue(211) 100 is not the order's 150"),
        (TRAILING, {836: "0"}, "PegOffsetType(836) 0 is not the order's 1"),
        (FLOATING, {18: "M"}, "ExecInst(18) M is not the order's R"),
        (FLOATING, {835: "1"}, "PegMoveType(835) 1 is not the order's 0"),
    ]
    async with trading(level=5) as (client, reader):
        session = await open_market(client, reader)
        for number, (order, change, text) in enumerate(changes):
            assert await session.send("D", f"a{number}", order) == {}
            for _ in range(2):
                assert (await session.replace("b", f"a{number}", order | change))[: len(text)] == text
                session.move()
        assert not (await reader.order(cl_ord_id="b")).found


async def test_a_peg_that_stays_keeps_its_price_when_its_limit_is_repeated(trading):
    async with trading(level=5) as (client, reader):
        session = await open_market(client, reader)
        await session.send("D", "a", FIXED)
        assert (await session.replace("b", "a", FIXED | {44: "98"})).startswith("Price(44) 98 is not the order's 99")
        assert await session.replace("b", "a", FIXED | {38: "5"}) == ""
        assert (await reader.order(cl_ord_id="b")).price == "95.00"
        session.move()
        assert (await session.replace("c", "b", FIXED)).endswith("leave it out, with OrdType(40) 2")


async def test_terms_are_not_taken_for_those_of_another_order_with_the_same_name(trading):
    day = LIMIT | {59: "0"}
    async with trading(level=5) as (client, reader):
        session, other = Session(client, reader), Session(client, reader)
        await other.send("D", "taken", day)
        assert (await session.send("D", "taken", LIMIT))[58] == "DUPLICATE_CL_ORD_ID"
        await session.send("D", "renamed", LIMIT)
        await session.replace("ended", "renamed", LIMIT)
        await session.send("F", "c", {41: "ended"})
        for name in ("renamed", "ended"):
            await other.send("D", name, day)
        for name in ("taken", "renamed", "ended"):
            assert (await session.replace("b", name, LIMIT)).startswith("TimeInForce(59) 1 is not the order's 0")


@pytest.mark.parametrize(
    ("order", "fields"),
    [
        (ICEBERG, {40: "2", 59: "6", 126: "22000101-10:00:00.000", 111: "2.0"}),
        (TRAILING, {40: "P", 59: "0", 18: "a", 211: "150", 836: "1"}),
    ],
)
async def test_the_status_of_an_order_has_its_terms(trading, order, fields):
    async with trading(level=5) as (client, reader):
        session = await open_market(client, reader)
        await session.send("D", "a", order)
        assert (await session.send("H", "a", {})).items() >= fields.items()


def test_a_node_of_an_older_program_tells_no_terms():
    sent, order = OrderReports().sent, pb.OrderResponse(found=True, side=pb.SIDE_BUY, price="90", cum_qty="0")
    sent.check(Message("FIX.4.4", "G", LIMIT | {11: "b", 41: "a"}), order)
    with pytest.raises(ValueError, match=r"TimeInForce\(59\) 0 is not the order's 1"):
        sent.check(Message("FIX.4.4", "G", LIMIT | {11: "c", 41: "b", 59: "0"}), order)
    with pytest.raises(ValueError, match=r"MaxFloor\(111\) 2 cannot be compared, because a node of an older program"):
        sent.check(Message("FIX.4.4", "G", LIMIT | {11: "c", 41: "b", 111: "2"}), order)
