"""Futures through the client, the services and the feeds of one node."""

from contextlib import aclosing, asynccontextmanager

import pytest

from gateway_orders import ThroughGateway
from matchengine.errors import RefusedError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.server import exchange_services, futures_views

PERP = "BTCUSDT-PERP"
TRADER, MAKER, FUND = 1, 2, 9


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (trader, operator, reader)``: the trader has 1000 USDT, and 1 BTC is offered at 50000."""

    @asynccontextmanager
    async def start(traders_class=ExchangeClient, **options):
        node = make_node()
        async with serving(node, exchange_services):
            here = [node.served_at]
            async with (
                traders_class(here, account=TRADER, **options) as trader,
                ExchangeClient(here, account=MAKER) as operator,
                ExchangeReader(here, account=TRADER) as reader,
            ):
                await operator.add_asset("USDT", 8)
                await operator.list_contract(PERP, "0.1", "0.001", asset="USDT", fund_account=FUND, min_notional="100")
                await operator.set_mark(PERP, "50000")
                await operator.set_exempt([MAKER])
                await operator.deposit(TRADER, "USDT", "1500")
                await operator.send([pb.Command(account=TRADER, futures_transfer=pb.FuturesTransfer(amount="1000"))])
                await operator.new_order(PERP, SELL, "1", "50000", cl_ord_id=1)
                yield trader, operator, reader

    return start


async def test_a_position_from_its_first_fill_to_its_liquidation(venue):
    async with venue(full=True) as (trader, operator, reader):
        await trader.set_leverage(PERP, 10)
        await trader.set_margin_type(PERP, isolated=True)
        await trader.set_margin_type(PERP, isolated=True)
        _, fill, _ = await trader.market_order(PERP, BUY, "0.1", cl_ord_id="entry")
        assert (fill.fee, fill.fee_asset) == ("2.50000000", "USDT")
        assert (fill.futures.position, fill.futures.isolated_wallet) == ("0.100", "497.50000000")
        assert (fill.futures.entry_price, fill.futures.break_even_price) == ("50000.00000000", "50025.00000000")
        await trader.move_margin(PERP, "2.5")
        await trader.market_order(PERP, SELL, cl_ord_id="stop", stop_price="40000", close_position=True)
        (stop,) = await reader.open_orders()
        assert (stop.text_id, stop.stop_price, stop.last_report.futures.close_position) == ("stop", "40000.0", True)
        wallet = await reader.wallet()
        assert (wallet.wallet, wallet.available) == ("997.50000000", "497.50000000")
        assert wallet.positions[0].liquidation_price == "45180.72289156"

        await operator.set_mark(PERP, "45180.71")

        async with aclosing(reader.reports(after=wallet.sequence)) as feed:
            expired, _, closed, cleared = [await anext(feed) for _ in range(4)]
        assert (expired.text_id, expired.reason) == ("stop", "LIQUIDATED")
        assert (closed.text_id, closed.last_px) == (f"autoclose-{closed.order_id}", "45180.8")
        assert (cleared.futures.event, cleared.futures.wallet) == (pb.FUTURES_EVENT_INSURANCE_CLEAR, "497.50000000")
        orders = (await reader.past_orders()).reports
        assert [each.futures.liquidation for each in orders] == [False, False, True]
        assert (await reader.order(cl_ord_id="stop")).reason == "LIQUIDATED"
        events = (await reader.past_reports(events=True)).reports
        assert [pb.FuturesEvent.Name(each.futures.event).removeprefix("FUTURES_EVENT_") for each in events] == [
            *("NONE", "NONE", "TRANSFER", "LEVERAGE", "MARGIN_TYPE", "MARGIN_MOVED", "INSURANCE_CLEAR")
        ]
        await trader.futures_transfer("-497.5")
        assert [each.free for each in (await reader.balances()).balances] == ["997.50000000"]


@pytest.mark.parametrize("traders_class", [ExchangeClient, ThroughGateway])
async def test_a_rejection_for_money_says_what_is_missing(venue, traders_class):
    async with venue(traders_class) as (trader, _, _):
        (order,) = await trader.new_order(PERP, BUY, "1", "40000", cl_ord_id=1)
        assert order.text == "needs 2000.00000000 USDT, and 1000.00000000 USDT is available"
        command = pb.Command(account=TRADER, futures_transfer=pb.FuturesTransfer(amount="501"))
        (transfer,) = await trader.send([command])
        assert transfer.text == "needs 501.00000000 USDT, and 500.00000000 USDT is available"


async def test_operators_read_contracts_and_all_positions_in_pages(venue, monkeypatch):
    monkeypatch.setattr(futures_views, "_ROWS_PER_PAGE", 1)
    async with venue() as (trader, operator, reader):
        await trader.market_order(PERP, BUY, "0.1", cl_ord_id=1)
        await trader.market_order(PERP, SELL, "0.1", cl_ord_id=2, trail="1%", reduce_only=True)
        await operator.set_funding_rate(PERP, "-0.0003")
        (contract,) = (await reader.contracts()).contracts
        assert (contract.instrument.contract_asset, contract.terms.brackets[2].maintenance_amount) == (
            "USDT",
            "1300.00000000",
        )
        assert (contract.mark_price, contract.funding_rate) == ("50000.00000000", "-0.00030000")
        assert contract.open_interest == "0.100"
        first, second = [page async for page in reader.position_pages(PERP)]
        assert (first.positions[0].quantity, first.conditional_orders[0].stop_price) == ("0.100", "49500.0")
        assert (second.positions[0].quantity, second.positions[0].liquidation_price) == ("-0.100", "0.00000000")


LISTING = {"tick_size": "0.01", "lot_size": "0.001", "asset": "USDT", "fund_account": FUND}


async def test_bad_input_names_the_field_and_the_rule(venue):
    async with venue() as (trader, operator, reader):
        await operator.add_instrument("SPOT", "1", "1")
        await operator.add_asset("BTC", 8)

        def listing(symbol="ETH", **changes):
            return lambda: operator.list_contract(symbol, **LISTING | changes)

        refusals = [
            (listing(asset="EUR"), "asset: 'EUR'"),
            (listing(taker_fee=100_001), "taker_fee: 100001"),
            (listing(funding_hours=5), "funding_hours: 5"),
            (listing(brackets=[]), "brackets: 0"),
            (listing(brackets=[("1", 100, 10_000)]), "at 100x would begin below"),
            (listing(brackets=[("2", 9, 1), ("1", 9, 1)]), "cap of bracket 2"),
            (listing(min_notional="five"), "min_notional: 'five'"),
            (listing(fund_account=8), "same asset and fund_account"),
            (listing(tick_size="0.000001"), "UNITS_DO_NOT_FIT: tick size 0.000001"),
            (listing(PERP), "another tick size"),
            (listing("SPOT"), "spot instrument"),
            (lambda: operator.set_mark(PERP, "-1"), "mark_price: '-1'"),
            (lambda: operator.set_mark("SPOT", "1"), "not a contract"),
            (lambda: operator.set_funding_rate(PERP, "0.06"), "funding_rate: '0.06'"),
            (lambda: operator.set_exempt([FUND], exempt=False), "insurance fund"),
            (lambda: operator.set_assets(PERP, "BTC", "USDT"), "NOT_FOR_CONTRACTS"),
            (lambda: operator.set_rules(PERP, band="5"), "NOT_FOR_CONTRACTS"),
            (lambda: trader.set_leverage(PERP, 126), "leverage 126 in BTCUSDT-PERP: INVALID_LEVERAGE"),
            (lambda: trader.set_leverage("SPOT", 2), "NOT_A_CONTRACT"),
            (lambda: trader.move_margin(PERP, "1"), "NOT_ISOLATED"),
            (lambda: trader.futures_transfer("1e3"), "not a decimal number"),
            (lambda: trader.futures_transfer("0.000000001"), "decimals of the asset"),
            (lambda: reader.contracts(with_fundings=True), "with_fundings"),
        ]
        for call, text in refusals:
            with pytest.raises(RefusedError) as refusal:
                await call()
            assert text in str(refusal.value)
        assert len((await reader.instruments()).instruments) == 2
