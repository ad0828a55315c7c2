"""Phases, auctions and limits as typed messages, through the client."""

import asyncio
from contextlib import aclosing

import pytest

from matchengine.errors import RefusedError
from matchengine.replication.sessions import SessionMachine
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.client import subscription
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.feeds import phase_changes
from matchengine.venue.server import instrument_status

HOUR = 3600 * 10**9


@pytest.fixture
def exchange_node(exchange_node):
    """One that can be followed."""
    return type(exchange_node)(SessionMachine(RecordedExchange()))


@pytest.fixture
def only_changes(monkeypatch):
    """A status is sent when it has changed, and not again after some time."""
    monkeypatch.setattr(instrument_status, "_LOOK_S", 0.01)
    monkeypatch.setattr(instrument_status, "QUIET_S", 3600)
    monkeypatch.setattr(subscription, "SILENCE_S", 3600)


async def test_an_auction_from_its_first_order_to_its_trades(trading):
    async with trading() as (client, reader):
        await client.set_rules("ACME", phase=pb.PHASE_OPENING_AUCTION)
        await client.new_order("ACME", BUY, "3.0", "1.20", cl_ord_id=1)
        assert (await reader.instrument_status("ACME")).auction_price == ""
        await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=2)
        status = await reader.instrument_status("ACME")
        assert status.rules == pb.InstrumentRules(phase=pb.PHASE_OPENING_AUCTION)
        assert (status.auction_price, status.auction_quantity) == ("1.00", "3.0")
        assert (status.surplus, status.surplus_side) == ("2.0", pb.SIDE_SELL)
        await client.set_rules("ACME", phase=pb.PHASE_CONTINUOUS)
        status = await reader.instrument_status("ACME")
        assert (status.last_price, status.auction_price) == ("1.00", "")
        assert [(order.cl_ord_id, order.leaves_qty) for order in await reader.open_orders()] == [(2, "2.0")]


async def test_rules_are_set_told_and_removed(trading):
    rules = {
        "low_price": "0.50", "high_price": "2.00", "min_quantity": "0.2", "max_quantity": "9.0",
        "min_amount": "0.100", "max_amount": "10.000", "collar": "0.10", "band": "0.25", "auction_time": 5 * HOUR,
        "positions": True, "maker_fee": 10, "taker_fee": 20, "pro_rata": True, "min_share": "0.2",
        "continuous_at": 9 * HOUR, "pre_open_at": 7 * HOUR, "opening_auction_at": 8 * HOUR,
        "closing_auction_at": 17 * HOUR, "closed_at": 24 * HOUR, "price_digits": 3, "reprice_post_only": True,
        "anonymous": True, "top_order": True, "cancel_beyond_band": True, "static_band": "0.50",
        "reference_price": "1.00", "closes_at": 2**62,
    }  # fmt: skip
    rules["price_steps"] = "0.00:0.05 1.00:0.10"
    assert {*rules, "phase", "refresh_seed", "maker_rebate"} == set(pb.InstrumentRules.DESCRIPTOR.fields_by_name)
    del rules["price_digits"]  # it excludes price_steps, and test_enforced_limits.py sets it
    async with trading() as (client, reader):
        await client.set_rules("ACME", **rules, refresh_seed=7)  # this is never told
        status = await reader.instrument_status("ACME")
        assert status.rules == pb.InstrumentRules(phase=pb.PHASE_CONTINUOUS, **rules)
        assert status.phase_ends > status.exchange_time
        rejected = await client.new_order("ACME", BUY, "1.0", "2.10", cl_ord_id=1)
        assert [report.reason for report in rejected] == ["PRICE_OUT_OF_LIMITS"]
        await client.set_rules("ACME", **{name: type(value)() for name, value in rules.items()})
        assert (await reader.instrument_status("ACME")).rules == pb.InstrumentRules(phase=pb.PHASE_CONTINUOUS)


@pytest.mark.parametrize(
    ("symbol", "rules", "text"),
    [
        ("ACME", {}, "the request has no value"),
        ("NONE", {"band": "1"}, "symbol: 'NONE' is not listed"),
        ("ACME", {"low_price": "0.51"}, "low_price: '0.51' breaks the rule PRICE_OFF_TICK"),
        ("ACME", {"max_amount": "x"}, "max_amount: 'x' breaks the rule QUANTITY_MALFORMED"),
        ("ACME", {"phase": 3}, "phase: 3 is not one of 0, 1, 2, 4, 5, 7, 9"),
        ("ACME", {"maker_fee": 1_000_001}, "maker_fee: 1000001 is not a number from 0 to 1000000"),
        ("ACME", {"price_digits": 20}, "price_digits: 20 is not a number from 0 to 19"),
        ("ACME", {"refresh_seed": -1}, "refresh_seed: -1 is not a number from 0"),
        ("ACME", {"auction_time": -1}, "auction_time: -1 is not a number from 0"),
        ("ACME", {"closes_at": 1_900_000_000}, "closes_at: 1900000000 is before the year 1974; a number counts nano"),
        ("ACME", {"closed_at": 25 * HOUR}, "closed_at: 90000000000000 is not a number from 0 to 86400000000000"),
    ],
    ids=str,
)
async def test_a_rule_that_is_not_valid_is_refused_by_name(trading, symbol, rules, text):
    async with trading() as (client, reader):
        with pytest.raises(RefusedError, match=text):
            await client.set_rules(symbol, **rules)
        assert (await reader.instrument_status("ACME")).rules == pb.InstrumentRules(phase=pb.PHASE_CONTINUOUS)


async def test_a_call_with_a_wrong_argument_does_not_end_the_session(trading):
    async with trading() as (client, _):
        for wrong in (
            client.set_rules("ACME", colour="red"),
            client.set_limits(1, max_orders="many"),
            client.grant(7, [(1, 2)]),
            client.change_gateway_sessions(["desk"]),
        ):
            with pytest.raises((TypeError, ValueError)):
                await wrong
        (accepted,) = await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1)
        assert accepted.reason == ""


@pytest.mark.timeout(60)
@pytest.mark.usefixtures("only_changes")
async def test_the_status_is_told_again_when_it_changes(trading):
    async with trading() as (client, reader), aclosing(reader.follow_status("ACME")) as statuses:
        phases, begun = [], asyncio.Event()

        async def follow():
            async for status in statuses:
                phases.append(status.rules.phase)
                begun.set()
                if status.rules.phase == pb.PHASE_HALTED:
                    return

        following = asyncio.create_task(follow())
        await begun.wait()
        await client.set_rules("ACME", phase=pb.PHASE_HALTED)
        await following
        assert phases[0] == pb.PHASE_CONTINUOUS


@pytest.mark.timeout(60)
@pytest.mark.usefixtures("only_changes")
async def test_what_an_auction_would_do_is_told_again_when_it_changes(trading):
    async with trading() as (client, reader), aclosing(reader.follow_status("ACME")) as statuses:
        await client.set_rules("ACME", phase=pb.PHASE_OPENING_AUCTION)
        await client.new_order("ACME", BUY, "3.0", "1.20", cl_ord_id=1)
        assert (await anext(statuses)).auction_price == ""
        await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=2)
        status = await anext(statuses)
        assert (status.auction_price, status.auction_quantity) == ("1.00", "3.0")
        assert (status.surplus, status.surplus_side) == ("2.0", pb.SIDE_SELL)


@pytest.mark.timeout(60)
@pytest.mark.usefixtures("only_changes")
async def test_each_phase_is_told_once_however_short_it_was(trading):
    async with trading() as (client, reader):
        async with aclosing(reader.follow_status("ACME")) as statuses:
            first = await anext(statuses)
        for phase in (pb.PHASE_HALTED, pb.PHASE_HALTED, pb.PHASE_CONTINUOUS):
            await client.set_rules("ACME", phase=phase)
        async with aclosing(reader.follow_status("ACME", after=first.sequence)) as statuses:
            assert told(await anext(statuses)) == (False, [pb.PHASE_HALTED, pb.PHASE_CONTINUOUS])
            await client.set_rules("ACME", phase=pb.PHASE_CLOSED)
            # Clients of an instrument wait together, so what wakes the first stream may repeat a status in this one.
            news = await anext(status async for status in statuses if told(status) != (False, []))
            assert told(news) == (False, [pb.PHASE_CLOSED])


@pytest.mark.timeout(60)
@pytest.mark.usefixtures("only_changes")
@pytest.mark.parametrize("is_restored", [False, True])
async def test_phases_that_a_node_has_forgotten_are_told_as_a_gap(trading, exchange_node, monkeypatch, is_restored):
    async with trading() as (client, reader):
        await client.set_rules("ACME", phase=pb.PHASE_HALTED)
        if is_restored:
            exchange_node.machine.inner.restore(list(exchange_node.machine.inner.snapshot()))
        else:
            monkeypatch.setattr(phase_changes, "MAX_CHANGES", 1)
        await client.set_rules("ACME", phase=pb.PHASE_CLOSED)
        async with aclosing(reader.follow_status("ACME", after=0)) as statuses:
            assert [told(await anext(statuses)) for _ in range(2)] == [(True, []), (False, [pb.PHASE_CLOSED])]


def told(status):
    return status.gap, [change.phase for change in status.phase_changes]


async def test_those_who_trade_anonymously_are_shown_to_operators_only(trading, exchange_node):
    async with trading() as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as maker:
        await client.set_rules("ACME", anonymous=True)
        await maker.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=7)
        taken = await client.new_order("ACME", BUY, "3.0", "1.00", cl_ord_id=1)
        assert [(report.exec_type, report.account, report.cl_ord_id) for report in taken] == [("0", 1, 1), ("F", 1, 1)]
        async with ExchangeReader([exchange_node.served_at], account=2) as other:
            (fill,) = (await other.executions()).reports
            assert (fill.cl_ord_id, fill.last_qty, fill.leaves_qty) == (7, "3.0", "2.0")
        parties = (await reader.parties(fill.trade_id)).reports
        assert [(report.account, report.cl_ord_id, report.side) for report in parties] == [(1, 1, BUY), (2, 7, SELL)]
        assert not (await reader.parties(fill.trade_id + 1)).reports


async def test_a_band_can_cancel_orders(trading):
    async with trading() as (client, reader):
        await client.set_rules("ACME", band="0.10", cancel_beyond_band=True)
        for price in ("1.00", "1.50"):
            await client.new_order("ACME", SELL, "1.0", price, cl_ord_id=1)
            told = await client.new_order("ACME", BUY, "1.0", price, cl_ord_id=2)
        assert [(report.exec_type, report.reason) for report in told] == [("0", ""), ("4", "BEYOND_BAND")]
        assert (await reader.instrument_status("ACME")).rules.phase == pb.PHASE_CONTINUOUS


async def test_a_static_band_begins_an_auction(trading):
    async with trading() as (client, reader):
        await client.set_rules("ACME", static_band="0.10", reference_price="1.00")
        await client.new_order("ACME", SELL, "1.0", "1.50", cl_ord_id=1)
        await client.new_order("ACME", BUY, "1.0", "1.50", cl_ord_id=2)
        assert (await reader.instrument_status("ACME")).rules.phase == pb.PHASE_VOLATILITY_AUCTION
        await client.set_rules("ACME", phase=pb.PHASE_CONTINUOUS)
        await client.change_instrument("ACME", "0.01")
        rules = (await reader.instrument_status("ACME")).rules
        assert (rules.static_band, rules.reference_price) == ("0.10", "1.50")


async def test_an_instrument_is_changed_and_delisted(trading):
    async with trading() as (client, reader):
        await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1)
        assert (await client.change_instrument("ACME", "0.01")).reason == "ORDERS_ARE_OPEN"
        await client.set_rules("ACME", phase=pb.PHASE_HALTED, cancel_orders=True)
        changed = await client.change_instrument("ACME", "0.01")
        assert (changed.instrument, changed.reason) == (2, "")
        await client.set_rules("ACME", phase=pb.PHASE_CONTINUOUS)
        (accepted,) = await client.new_order("ACME", BUY, "1.0", "1.01", cl_ord_id=1)
        assert (accepted.reason, accepted.price) == ("", "1.01")
        await client.set_rules("ACME", cancel_orders=True)
        assert (await client.delist_instrument("ACME")).instrument == 2
        (rejected,) = await client.new_order("ACME", BUY, "1.0", "1.01", cl_ord_id=1)
        assert rejected.reason == "INSTRUMENT_DELISTED"
        with pytest.raises(RefusedError, match="symbol: 'ACME' was delisted"):
            await client.change_instrument("ACME", "0.01")
        assert (await client.add_instrument("ACME", "1", "1")).instrument == 3
        listed = (await reader.instruments()).instruments
        assert [(each.tick_size, each.lot_size, each.delisted) for each in listed] == [
            ("0.05", "0.1", True), ("0.01", "0.1", True), ("1", "1", False),
        ]  # fmt: skip


async def test_a_delisting_whose_answer_was_lost_gets_it_when_it_is_repeated(trading, exchange_node):
    async with trading() as (client, _):
        stub = OrderEntryStub(client.channels.get(exchange_node.served_at))
        numbers = {"session_id": client.session.session_id, "acknowledged": client.session.acknowledged}
        request = pb.DelistInstrumentRequest(**numbers, sequence=client.session.acknowledged + 1, symbol="ACME")
        first = await stub.DelistInstrument(request)
        assert (first.instrument, first.reason) == (1, "")
        assert await stub.DelistInstrument(request) == first
        request.sequence += 1
        assert (await stub.DelistInstrument(request)).reason == "INSTRUMENT_DELISTED"


async def test_positions_in_a_delisted_instrument_are_shown_as_such(trading, exchange_node):
    async with trading() as (client, reader):
        await client.set_rules("ACME", positions=True)
        await client.new_order("ACME", SELL, "2.0", "1.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "2.0", "1.00", cl_ord_id=2)
        await client.delist_instrument("ACME")
        (position,) = (await reader.account_status()).positions
        assert (position.symbol, position.bought, position.delisted) == ("ACME", "2.0", True)


@pytest.mark.parametrize(
    ("table", "text"),
    [
        ("0:0.05 1.05:0.10", "'1.05:0.10' does not begin at a multiple of its step and of the one before"),
        ("0:0.10 1.05:0.05", "'1.05:0.05' does not begin at a multiple of its step and of the one before"),
        ("2:0.10 1:0.05", "'1:0.05' does not begin above the entry before"),
        (" ".join(f"{start}:0.05" for start in range(33)), "33 entries are above the limit of 32"),
    ],
    ids=["own step", "step before", "order", "length"],
)
async def test_a_table_of_steps_that_is_refused_changes_nothing(trading, table, text):
    async with trading() as (client, reader):
        await client.set_rules("ACME", price_steps="0.00:0.50")
        before = (await reader.instrument_status("ACME")).rules
        with pytest.raises(RefusedError) as refused:
            await client.set_rules("ACME", price_steps=table, phase=pb.PHASE_HALTED)
        assert (await reader.instrument_status("ACME")).rules == before
        assert f"price_steps: {text}" in str(refused.value)
