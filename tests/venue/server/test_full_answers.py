"""Full reports in answers: from the leader's journal, or else from the client's adapter."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from gateway_orders import ThroughGateway, new_key, session_of
from matchengine import fundings
from matchengine.exchange.full_reports import ReportType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.client.exchange import BUY, IOC, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.client.journal_queries import JournalQueries
from matchengine.venue.client.order_wire import OrderWire
from matchengine.venue.server import answer_reports, exchange_services

BUYER, SELLER = 1, 2
#: What the client cannot know of an order that it has entered, without a read.
ONLY_IN_THE_JOURNAL = ("sequence", "avg_px", "position", "balances")


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (buyer, reader, channel)``: another account sells 4 ACME at 9.90."""

    @asynccontextmanager
    async def start(buyers_class=ThroughGateway, node=None, **options):
        node = node or make_node()
        async with serving(node, exchange_services) as channel:
            here = [node.served_at]
            async with (
                buyers_class(here, account=BUYER, **options) as buyer,
                ExchangeClient(here, account=SELLER) as seller,
                ExchangeReader(here, account=BUYER) as reader,
            ):
                await seller.add_instrument("ACME", "0.01", "1")
                if node.machine.levels.machine >= 7:
                    await seller.add_asset("USD", 2)
                    await seller.add_asset("ACME", 0)
                    await seller.set_assets("ACME", "ACME", "USD", fee_account=9, max_fee=500)
                    await seller.fund([fundings.deposit(BUYER, "USD", "2000"), fundings.deposit(SELLER, "ACME", "9")])
                await seller.set_rules("ACME", taker_fee=500, positions=True)
                await seller.new_order("ACME", SELL, "4", "9.90", cl_ord_id=1)
                yield buyer, reader, channel

    return start


@pytest.fixture
def short_answers(monkeypatch):
    """Nodes do not get the field ``full``, so they answer as a leader does whose journal lacks the batch."""
    make = OrderWire.request

    def request(*arguments):
        made = make(*arguments)
        made.full = False
        return made

    monkeypatch.setattr(OrderWire, "request", request)


def buy(name, quantity="10"):
    terms = {"side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "price": "10.00"}
    return pb.Command(account=BUYER, new_order=pb.NewOrder(text_id=name, symbol="ACME", quantity=quantity, **terms))


def own(reports, without=()):
    kept = [report for report in reports if report.account == BUYER and report.order_id]
    for report in kept:
        for field in without:
            report.ClearField(field)
    return kept


async def test_an_answer_has_the_reports_of_the_journal_if_the_client_asks(venue):
    async with venue(ExchangeClient, full=True) as (buyer, reader, _):
        reports = await buyer.new_order("ACME", BUY, "10", "10.00", cl_ord_id="a", display_quantity="5")
        reports += await buyer.replace("ACME", "a", "9", new_cl_ord_id=7)
        reports += await buyer.cancel(7)
        assert own(reports) == own((await reader.past_reports()).reports)
        last = reports[-1]
        assert (last.exec_type, last.order_qty, last.avg_px, last.display_quantity) == ("4", "9", "9.90", "5")
        (rejected,) = await buyer.new_order("ACME", BUY, "1000", "10.00", cl_ord_id="b")
        assert (rejected.text_id, rejected.text) == ("b", "needs 10005.00 USD, and 1960.38 USD is available")


async def test_a_client_that_does_not_ask_gets_only_fees(venue):
    async with venue(ExchangeClient) as (buyer, _, _):
        _, fill = own(await buyer.send([buy("a")]))
        assert (fill.fee, fill.order_qty, fill.index, list(fill.balances)) == ("0.02", "", 0, [])


async def test_a_retry_and_a_repeated_key_get_the_full_reports_of_that_time(venue, monkeypatch):
    sent = []
    make = OrderWire.request
    async with venue() as (buyer, _, channel):
        monkeypatch.setattr(OrderWire, "request", lambda *given: sent.append(make(*given)) or sent[-1])
        first = await buyer.send([buy("a")], key := new_key())
        assert [(each.sequence, each.cum_notional) for each in first] == [(2, ""), (3, "39.60")]
        assert sent[-1].sequence == session_of(buyer.gateway).acknowledged
        assert own((await OrderEntryStub(channel).Submit(sent[-1])).reports, ["balances"]) == first
        await buyer.cancel("a")
        for commands in ([buy("a")], []):
            assert own(await buyer.send(commands, key), ["balances"]) == first


async def test_a_brief_answer_says_where_the_feed_ends_to_those_who_may_read_it(venue, monkeypatch):
    async with venue(brief=True) as (buyer, reader, _):
        cancel = pb.Command(account=BUYER, cancel={"orig_text_id": "unknown"})
        (rejection,) = await buyer.send([buy("a"), cancel])
        assert rejection.sequence == await reader.last_report() > 0
        monkeypatch.setattr(answer_reports, "CALLER", type("Caller", (), {"get": lambda: "trader t"}))
        (rejection,) = await buyer.send([cancel])
        assert rejection.sequence == 0


@pytest.mark.usefixtures("short_answers")
async def test_the_client_completes_new_orders_from_their_commands(venue, monkeypatch):
    async with venue() as (buyer, reader, _):
        with monkeypatch.context() as patch:
            patch.delattr(JournalQueries, "reports")
            reports = await buyer.new_order("ACME", BUY, "10", "10.00", cl_ord_id="a", time_in_force=IOC)
            reports += await buyer.new_order("ACME", BUY, "2", "12.00", cl_ord_id="stop", stop_price="11.00")
            reports += await buyer.new_order("ACME", BUY, "2", "9.00", cl_ord_id=5, post_only=True, partner="stop")
        assert own(reports) == own((await reader.past_reports()).reports, without=ONLY_IN_THE_JOURNAL)


@pytest.mark.usefixtures("short_answers")
async def test_the_client_completes_other_reports_from_the_journal(venue):
    async with venue() as (buyer, reader, _):
        await buyer.send([buy("a"), buy("b")], key := new_key())
        reports = await buyer.send([], key)
        amended, canceled = await asyncio.gather(buyer.replace("ACME", "a", "9"), buyer.cancel_all())
        assert [each.command for each in canceled] == [0, 0, 0]
        journal = (await reader.past_reports()).reports
        assert own([*reports, *amended, *canceled], ["command"]) == own(journal, ["command"])


async def test_without_a_journal_the_caller_still_learns_the_outcome(venue, exchange_node, caplog):
    async with venue(node=exchange_node) as (buyer, _, _):
        await buyer.send([buy("a")])
        (canceled,) = await buyer.cancel("a")
    assert (canceled.exec_type, canceled.order_qty, canceled.index > 0) == (ReportType.CANCELED, "", True)
    assert "an answer lacks what only the journal has" in caplog.text
