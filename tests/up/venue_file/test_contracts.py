"""Contracts and futures wallets in a venue file: its mistakes, and applying it once."""

import asyncio
from decimal import Decimal

import pytest
from tests.docs.page_blocks import run_by
from tests.up.venue_file.test_venue_plan import exchange  # noqa: F401 - a fixture
from tests.venue.server.conftest import backend_in_memory, exchange_node, make_node, serving  # noqa: F401 - fixtures

from matchengine import BUY
from matchengine.errors import InputError
from matchengine.up.venue_file.changes import apply
from matchengine.up.venue_file.funds import source_of
from matchengine.up.venue_file.model import FUND_ACCOUNT, first_account
from matchengine.up.venue_file.reading import read_venue

(IN_THE_GUIDE,) = run_by(__file__, "docs/guides/venue.md")
SOL = 'assets = { USDT.decimals = 8, EUR.decimals = 8 }\n[contracts.SOLUSDT]\ntick = "0.01"\nlot = "0.1"\n'
BRACKET = '{ cap = "5000", max_leverage = 50, maintenance_rate = 10000 }'


def alice(amount):
    return f'[accounts.alice]\nnumber = 1\nfutures = "{amount}"\n'


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("takerfee = 5", "5: contracts.SOLUSDT.takerfee: there is no such key; did you mean taker_fee?"),
        ('band = "5"', "5: contracts.SOLUSDT.band: there is no such key"),
        ('asset = "USDC"', '5: contracts.SOLUSDT.asset: "USDC" is not declared in [assets]'),
        ('asset = "EUR"', "2: contracts.SOLUSDT: a contract's name is its coin and its asset, such as BTCEUR"),
        ('[contracts.AEUR]\nasset = "EUR"', "6: contracts.AEUR.asset: all contracts are settled in one asset"),
        ('[contracts.AUSDT]\ntick = "1"', "5: contracts.AUSDT.lot: is missing"),
        ('[contracts.AUSDT]\ntick = "0.00001"\nlot = "0.00001"', "6: contracts.AUSDT.tick: "),
        ('[contracts.AUSDT]\ntick = "1"\nlot = "x"', "7: contracts.AUSDT.lot: 'x' is not a decimal number"),
        ("funding_hours = 5", "5: contracts.SOLUSDT.funding_hours: 5 "),
        ('funding_rate = "0.5"', "5: contracts.SOLUSDT.funding_rate: '0.5' "),
        ('min_notional = "x"', "5: contracts.SOLUSDT.min_notional: 'x' "),
        ('phase = "pre-open"', '5: contracts.SOLUSDT.phase: "pre-open" is not one of "continuous", "halted"'),
        ("brackets = [5]", "5: contracts.SOLUSDT.brackets: this is not a list of tables"),
        (f"brackets = [{BRACKET},\n{{ cap = 0.5 }}]", "5: contracts.SOLUSDT.brackets.2.cap: 0.5 is a float"),
        (f"brackets = [{BRACKET}, {BRACKET}]", "5: contracts.SOLUSDT.brackets"),
        ("flow.depth = 5", "5: contracts.SOLUSDT.flow.depth: is an iceberg, and contracts have none"),
        ("[instruments.SOLUSDT-PERP]", "2: contracts.SOLUSDT: its symbol SOLUSDT-PERP is also in [instruments]"),
        (alice("-1"), "7: accounts.alice.futures: "),
        (alice(1) + "leverage = 126", "8: accounts.alice.leverage: 126 is above 125, the maximum in SOLUSDT-PERP"),
        (alice(1) + 'margin_type = "x"', '8: accounts.alice.margin_type: "x" is not one of "cross", "isolated"'),
    ],
)
def test_a_mistake_is_named_with_its_line(text, error):
    with pytest.raises(InputError) as raised:
        read_venue("venue.toml", SOL + text)
    assert str(raised.value).startswith(f"venue.toml: line {error}")


def test_a_futures_wallet_needs_a_contract():
    with pytest.raises(InputError, match=r"line 3: accounts\.alice\.futures: a futures wallet needs a contract"):
        read_venue("venue.toml", alice(5))


async def wallet_and_spot(at):
    return Decimal((await at.reader.wallet()).wallet), sum(
        Decimal(each.free) for each in (await at.reader.balances()).balances
    )


async def test_a_few_lines_list_a_contract_and_set_up_the_venues_accounts(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(IN_THE_GUIDE.text)
        (contract,) = (await at.reader.contracts()).contracts
        terms = contract.terms
        assert (contract.instrument.symbol, terms.maker_fee, terms.taker_fee) == ("SOLUSDT-PERP", 200, 500)
        assert (Decimal(terms.min_notional), terms.fund_account) == (5, FUND_ACCOUNT)
        assert (await at.reader.for_account(first_account(1) + 4).wallet()).exempt
        assert Decimal((await at.reader.for_account(FUND_ACCOUNT).wallet()).wallet) == 10**9
        assert await wallet_and_spot(at) == (1000, 0)


async def test_terms_change_as_far_as_the_file_names_them(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(SOL + "maker_fee = 100")
        changes = await at.apply(
            SOL + f'taker_fee = 400\nbrackets = [{BRACKET}]\nfunding_rate = "-0.001"\nlow_price = 1'
        )
        assert len(changes) == 3
        assert changes[0].startswith("taker_fee 500 -> 400, brackets ")
        (contract,) = (await at.reader.contracts()).contracts
        assert (contract.terms.maker_fee, contract.terms.taker_fee) == (100, 400)
        assert [each.max_leverage for each in contract.terms.brackets] == [50]
        assert Decimal(contract.funding_rate) == Decimal("-0.001")


async def test_what_never_changes_is_an_obstacle(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(SOL + "[instruments.AUSDT-PERP]")
        for text, obstacle in (
            (SOL.replace('"0.01"', '"0.1"'), "tick 0.01 -> 0.1: the tick and the lot of a contract never change"),
            (SOL.replace("SOLUSDT", "SOLEUR") + 'asset = "EUR"', "all contracts are settled in USDT, not EUR"),
            (SOL.replace("SOLUSDT", "AUSDT"), "an instrument that is no contract has this symbol"),
        ):
            (found,) = (await at.plan(text)).obstacles
            assert obstacle in found


async def test_a_wallet_is_funded_once_whatever_its_owner_and_other_runs_do(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(SOL + alice(100))
        await at.client.futures_transfer("-100")
        assert await at.apply(SOL + alice(100)) == []
        plans = [await at.plan(SOL + alice(130)) for _ in range(2)]
        await asyncio.gather(*map(apply, plans))
        assert await wallet_and_spot(at) == (30, 100)


async def test_the_next_run_makes_the_transfer_that_an_interrupted_one_has_left(exchange):  # noqa: F811
    async with exchange() as at:
        await at.apply(SOL)
        await at.client.deposit(1, "USDT", "100", source=source_of(1, "USDT", is_futures=True), number=1)
        await at.apply(SOL + alice(130))
        assert await wallet_and_spot(at) == (130, 0)


async def test_the_listing_of_a_contract_says_that_it_needs_a_mark(exchange):  # noqa: F811
    async with exchange() as at:
        (note,) = (await at.plan(SOL)).notes
        assert "no position can be opened" in note and "`matchengine futures mark SOLUSDT-PERP PRICE` pins it" in note
        await at.apply(SOL)
        assert (await at.plan(SOL)).notes == []


async def test_an_account_gets_its_settings_in_every_contract(exchange):  # noqa: F811
    text = SOL + '[contracts.AUSDT]\nlike = "SOLUSDT"\n' + alice(100)
    async with exchange() as at:
        await at.apply(text + 'hedge_mode = true\nleverage = 5\nmargin_type = "isolated"')
        assert await at.apply(text) == []
        wallet = await at.reader.wallet()
        assert wallet.hedge_mode
        assert [(each.leverage, each.isolated) for each in wallet.settings] == [(5, True)] * 2
        assert await at.apply(text + "hedge_mode = false\nleverage = 5") == ["hedge_mode false"]


@pytest.mark.parametrize("terms", [{}, {"stop_price": "110"}])
async def test_settings_stay_while_an_account_has_orders(exchange, terms):  # noqa: F811
    async with exchange() as at:
        await at.apply(SOL + alice(100))
        await at.client.set_mark("SOLUSDT-PERP", "100")
        await at.client.new_order("SOLUSDT-PERP", BUY, "1", "100", cl_ord_id=1, **terms)
        planned = await at.plan(SOL + alice(100) + "hedge_mode = true")
        assert (planned.changes, planned.obstacles) == ([], [])
        assert "hedge_mode true: not while it has positions or orders" in planned.notes[0]


def test_settings_need_a_contract():
    with pytest.raises(InputError, match=r"line 2: accounts\.alice\.leverage: is a setting of contracts"):
        read_venue("venue.toml", "accounts.alice.number = 1\naccounts.alice.leverage = 5")
