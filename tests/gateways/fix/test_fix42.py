"""What a client of FIX 4.2 hears, and the requests for definitions and trading sessions in both versions."""

# ruff: noqa: F811 - arguments are fixtures

import pytest
from tests.gateways.fix.fix_desk import RESET, desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures
from tests.gateways.fix.test_fix_money import fund

from matchengine.gateways.fix.fix42 import FIX_42
from matchengine.v1 import exchange_pb2 as pb

#: ExecTransType, ExecType, OrdStatus, LastShares and CumQty.
STATE = (20, 150, 39, 32, 14)


async def change_to(at, begin):
    at.alice.begin = begin
    await log_on(at.alice, RESET)


async def test_the_life_of_an_order(desk):
    async with desk() as at:
        await fund(at)
        await change_to(at, FIX_42)
        at.send("D", "x", {21: 1})
        at.send("G", "y", {41: "x", 38: 9})
        assert await at.hear(2, STATE) == ["0 0 0 0 0", "0 5 5 0 0"]
        await at.sell(4)
        assert await at.hear(1, STATE) == ["0 1 1 4 4"]
        fill = at.alice.messages[-1]
        at.send("H", "y")
        assert await at.hear(1, STATE) == ["3 1 1 0 4"]
        await at.exchange.bust(1)
        assert await at.hear(1, (*STATE, 19)) == [f"1 1 1 4 4 {fill.get(17)}"]
        await at.sell(5)
        assert await at.hear(1, STATE) == ["0 2 2 5 9"]
        assert max(tag for each in at.alice.messages for tag in each.values) <= 446


async def test_what_was_missed_comes_again_in_the_same_version(desk):
    async with desk() as at:
        await change_to(at, FIX_42)
        at.send("D", "x")
        await at.hear(1)
        at.alice.disconnect()
        at.alice.next_in -= 1
        await log_on(at.alice)
        assert await at.hear(1, (43, *STATE)) == ["Y 0 0 0 0 0"]


async def test_an_order_at_the_close_has_a_type_of_its_own(desk):
    async with desk() as at:
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CLOSING_AUCTION)
        await change_to(at, FIX_42)
        at.send("D", "x", {40: "B"})
        assert await at.hear(1, (150, 40, 59)) == ["0 B 0"]
        assert (await at.reader.order(cl_ord_id="x")).time_in_force == pb.TIME_IN_FORCE_AT_THE_CLOSE


async def test_refusals_have_reasons_of_that_version(desk):
    async with desk() as at:
        await change_to(at, FIX_42)
        at.send("D", "x", {44: "0.5"})
        assert await at.hear(1, (150, 103)) == ["8 0"]
        at.alice.send("V", (262, "v"), (263, 0), (264, 0), (267, 1), (269, "B"), (146, 1), (55, "XYZ"))
        assert await at.hear(1, (281, 58)) == ["Y: 8 MDEntryType(269) B is not one of 0, 1, 2, 4, 7, 8"]
        for name in "ab":  # the second is read by the shape of the first
            at.send("q", name, {530: 1})
            assert await at.hear(1, (372, 373)) == ["3: q 11"]


@pytest.mark.parametrize(("begin", "total_or_lot"), [(FIX_42, (2, 2)), ("FIX.4.4", (0.1, 1))])
async def test_definitions_and_trading_sessions(desk, begin, total_or_lot):
    async with desk() as at:
        await fund(at)
        await change_to(at, begin)
        at.alice.send("c", (320, "all"), (321, 3))
        assert await at.hear(2, (323, 55, 15, 58, 393, 561)) == [
            f"d: 1 ACME tick size 0.05, lot size 0.1 {total_or_lot[0]}",
            f"d: 1 XYZ USD tick size 1, lot size 1 {total_or_lot[1]}",
        ]
        at.alice.send("c", (320, "none"), (321, 0), (55, "NONE"))
        assert await at.hear(1, (320, 323)) == ["d: none 6"]

        session = (335, 336, 340)
        at.alice.send("g", (335, "now"), (263, 0))
        assert await at.hear(2, session) == ["h: now ACME 2", "h: now XYZ 2"]
        at.alice.send("g", (335, "none"), (263, 0), (336, "NONE"))
        assert await at.hear(1, (372, 379)) == ["j: g none"]
        at.alice.send("g", (335, "all"), (263, 1))
        assert sorted(await at.hear(2, session)) == ["h: all ACME 2", "h: all XYZ 2"]
        await at.exchange.set_rules("ACME", phase=pb.PHASE_HALTED)
        assert await at.hear(1, session) == ["h: all ACME 1"]
        at.alice.send("g", (335, "all"), (263, 2))
        at.alice.send("g", (335, "all"), (263, 0), (336, "ACME"))
        assert await at.hear(1, session) == ["h: all ACME 1"]
