"""With ``consume_invalid``, an invalid funding is refused like any other: once and for ever, and it blocks nothing."""

from contextlib import asynccontextmanager
from decimal import Decimal
from functools import partial

import pytest

from matchengine import FundingError, RefusedError, fundings
from matchengine.exchange.money_codec import pack_funding, unpack_outcomes
from matchengine.service import InvalidArgumentError, exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.server import invalid_fundings
from matchengine.venue.server.node_exchange import engine_of

deposit = partial(fundings.deposit, source="bank", consume_invalid=True)
transfer = partial(fundings.transfer, source="bank", consume_invalid=True)

#: The method, its arguments, the reason, and how the text begins.
INVALID = [
    ("transfer", (1, 1, "USD", "5"), "SAME_ACCOUNT", "to_account: 1 is the account that pays"),
    ("deposit", (1, "EUR", "5"), "UNKNOWN_ASSET", "asset: 'EUR' is not an asset"),
    ("deposit", (1, "", "5"), "UNKNOWN_ASSET", "asset: '' is not an asset"),
    ("deposit", (1, "\u20ac" * 2_000_000, "5"), "UNKNOWN_ASSET", "asset: '\u20ac"),
    ("deposit", (1, "USD", "5.0E-7"), "INVALID_AMOUNT", "amount: '5.0E-7' is not a decimal number"),
    ("deposit", (1, "USD", ""), "INVALID_AMOUNT", "amount: '' is not a decimal number"),
    ("deposit", (1, "USD", "0" * 63 + "5" * 5_000_000), "INVALID_AMOUNT", "amount: '000"),
    ("withdraw", (1, "USD", "0.00"), "INVALID_AMOUNT", "amount: '0.00' is not above 0"),
    ("withdraw", (1, "USD", -5), "INVALID_AMOUNT", "amount: '-5' is not above 0"),
    ("transfer", (1, 2, "USD", Decimal("5E-7")), "INVALID_AMOUNT", "amount: '0.0000005' has more than the 2 decimals"),
    ("deposit", (1, "USD", 10**40), "INVALID_AMOUNT", f"amount: '{10**40}' is not below"),
    ("deposit", (1, "USD", 0.5), "INVALID_INSTRUCTION", "amount: 0.5 is float"),
    ("deposit", (1, "USD", None), "INVALID_INSTRUCTION", "amount: None is NoneType"),
    ("deposit", (1, "USD", Decimal("NaN")), "INVALID_INSTRUCTION", "amount: NaN is not a finite number"),
    ("deposit", (-1, "USD", "5"), "INVALID_INSTRUCTION", "account: -1 is not from 0"),
    ("withdraw", ("1", "USD", "5"), "INVALID_INSTRUCTION", "account: '1' is str"),
    ("transfer", (1, 2**32, "USD", "5"), "INVALID_INSTRUCTION", "to_account: 4294967296 is not from 0"),
    ("deposit", (1, None, "5"), "INVALID_INSTRUCTION", "asset: None is NoneType"),
    ("deposit", (1, "\ud800", "5"), "INVALID_INSTRUCTION", ""),
]


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (node, client, reader)``: account 1 has 100 USD, unless an ``exchange`` is given."""

    @asynccontextmanager
    async def start(exchange=None):
        node = make_node(exchange)
        # The log in memory begins in 1970, and a request id from its future would lose its checksum.
        node.group.now_ns = lambda: 0
        async with (
            serving(node, exchange_services),
            ExchangeClient([node.served_at]) as client,
            ExchangeReader([node.served_at]) as reader,
        ):
            if exchange is None:
                await client.add_asset("USD", 2)
                await client.deposit(1, "USD", "100")
            yield node, client, reader

    return start


async def refusal(call):
    with pytest.raises(FundingError) as raised:
        await call
    return raised.value


def facts(error):
    return [(each.number, each.reason, each.text) for each in error.outcomes]


async def owned(reader):
    return {(each.account, each.asset): (each.free, each.locked) async for each in reader.all_balances()}


async def test_every_invalid_funding_consumes_its_number_and_keeps_its_refusal(venue):
    async with venue() as (_, client, reader):
        await client.freeze(1)
        for number, (method, terms, reason, text) in enumerate(INVALID, 1):
            send = partial(getattr(client, method), *terms, source="bank", number=number)
            with pytest.raises((RefusedError, TypeError, ValueError)):
                await send()
            first = await refusal(send(consume_invalid=True))
            assert (first.reason, first.outcomes[0].repeated) == (reason, False)
            assert first.outcomes[0].text.startswith(text)
            again = await refusal(send(consume_invalid=True))
            assert (facts(again), again.outcomes[0].repeated) == (facts(first), True)
        await client.deposit(1, "USD", "1", source="bank", number=len(INVALID) + 1, consume_invalid=True)
        assert await owned(reader) == {(1, "USD"): ("101.00", "0.00")}


@pytest.mark.parametrize("amount", ["5", "5.001"])
@pytest.mark.parametrize("options", [{}, {"request_id": "row"}, {"all_or_nothing": True}])
async def test_a_refusal_stays_when_its_asset_is_added(venue, amount, options):
    rows = [deposit(2, "USD", "1", number=1), deposit(1, "EUR", amount, number=2), deposit(1, "EUR", "7", number=3)]
    async with venue() as (_, client, reader):
        first = await refusal(client.fund(rows, consume_invalid=True, **options))
        before = await owned(reader)
        assert first.reason == "UNKNOWN_ASSET"
        assert ((2, "USD") in before) == ("all_or_nothing" not in options)
        await client.add_asset("EUR", 2)
        assert facts(await refusal(client.fund(rows, consume_invalid=True, **options))) == facts(first)
        assert (await refusal(client.fund(rows[2:]))).reason == "NUMBER_REUSED"
        assert await owned(reader) == before


async def test_a_node_that_was_restored_from_a_snapshot_gives_the_same_refusals(venue):
    rows = [deposit(1, "EUR", "5", number=1), transfer(1, 1, "USD", "5", number=2), deposit(-1, "USD", "5", number=3)]
    async with venue() as (node, client, _):
        first = await refusal(client.fund(rows, consume_invalid=True))
        await client.add_asset("EUR", 2)
        successor = RecordedExchange()
        successor.restore(node.machine.inner.snapshot())
    async with venue(successor) as (_, client, reader):
        assert facts(await refusal(client.fund(rows, consume_invalid=True))) == facts(first)
        assert await owned(reader) == {(1, "USD"): ("100.00", "0.00")}


async def test_a_new_leader_that_knows_the_asset_explains_the_answer_of_the_old_one(venue):
    request = pb.FundWithOptionsRequest(fundings=[deposit(1, "EUR", "5", number=1)])
    async with venue() as (node, client, _):
        engine = engine_of(node)
        first = await refusal(client.fund(request.fundings, consume_invalid=True))
        answer = engine.funding_outcome(invalid_fundings.request_or_placeholder(engine, request.fundings[0]))
        await client.add_asset("EUR", 2)
        proposed = invalid_fundings.request_or_placeholder(engine, request.fundings[0])
        (outcome,) = invalid_fundings.wire_outcomes(engine, request, [proposed], [answer])
        assert [(outcome.number, outcome.reason, outcome.text)] == facts(first)


async def test_a_worker_whose_copy_was_overtaken_by_the_asset_learns_that_the_money_has_moved(venue):
    request = pb.FundWithOptionsRequest(fundings=[deposit(1, "EUR", "5", number=1)])
    async with venue() as (node, client, _):
        engine = engine_of(node)
        overtaken = [invalid_fundings.request_or_placeholder(engine, request.fundings[0])]
        await client.add_asset("EUR", 2)
        await client.fund(request.fundings, consume_invalid=True)
        answers = unpack_outcomes(engine.execute(pack_funding(overtaken), 0))
        (outcome,) = invalid_fundings.wire_outcomes(engine, request, overtaken, answers)
        assert (outcome.reason, outcome.repeated) == ("", True)


async def test_a_group_with_an_invalid_funding_moves_nothing_and_consumes_all_its_numbers(venue):
    group = [
        transfer(1, 2, "USD", "5", number=1),
        deposit(1, "USD", "0", number=2),
        pb.Funding(source="bank", number=3),
    ]
    async with venue() as (_, client, reader):
        error = await refusal(client.fund(group, all_or_nothing=True, consume_invalid=True))
        assert [each.reason for each in error.outcomes] == ["NOT_ATTEMPTED", "INVALID_AMOUNT", "NOT_ATTEMPTED"]
        assert (await reader.funding_status("bank")).next_numbers["bank"] == 4
        assert await owned(reader) == {(1, "USD"): ("100.00", "0.00")}


async def test_another_funding_with_a_consumed_number_is_no_repeat(venue):
    async with venue() as (_, client, reader):
        fund = partial(client.fund, consume_invalid=True)
        row = deposit(1, "EUR", "5", number=1)
        await refusal(fund([row], request_id="row"))
        await client.add_asset("EUR", 2)
        assert (await refusal(fund([deposit(1, "EUR", "5.00", number=1)]))).reason == "UNKNOWN_ASSET"
        for other in deposit(1, "EUR", "6", number=1), deposit(1, "CHF", "5", number=1), deposit(1, "USD", 5, number=1):
            assert (await refusal(fund([other]))).reason == "NUMBER_REUSED"
            with pytest.raises(InvalidArgumentError):
                await fund([other], request_id="row")
        longer = [row, deposit(1, "USD", "5", number=2)]
        assert (await refusal(fund(longer, all_or_nothing=True))).reason == "NUMBER_REUSED"
        assert (await refusal(client.post_withdrawal("bank", 1))).reason == "UNKNOWN_WITHDRAWAL"
        assert await owned(reader) == {(1, "USD"): ("100.00", "0.00")}


async def test_mistakes_in_the_numbering_consume_nothing(venue):
    async with venue() as (_, client, reader):
        assert (
            await refusal(client.fund([deposit(1, "EUR", 5, number=2)], consume_invalid=True))
        ).reason == "NUMBER_SKIPPED"
        for source, number in ("bank", 0), ("auto", 2), ("a b", 1):
            with pytest.raises(RefusedError, match=r"source|number"):
                await client.deposit(1, "EUR", 5, source=source, number=number, consume_invalid=True)
        with pytest.raises(RefusedError, match="account: -1 is not"):
            await client.fund([deposit(-1, "USD", 5, number=1)])
        assert dict((await reader.funding_status()).next_numbers) == {"auto": 2}
