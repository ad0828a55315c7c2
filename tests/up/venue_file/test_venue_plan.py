"""A node is brought to a venue file: once, without removing anything, and without funding twice."""

import asyncio
import time
from contextlib import asynccontextmanager
from decimal import Decimal

import pytest
from tests.venue.server.conftest import backend_in_memory, exchange_node, make_node, serving  # noqa: F401 - fixtures

import memory_backend
from matchengine import SELL, Entry, RefusedError
from matchengine.exchange.levels import LISTING_WITH_RULES
from matchengine.gateways.web.desk import names as names_file
from matchengine.gateways.web.server import keys as key_file
from matchengine.gateways.web.server.keys import read_keys, remove_key
from matchengine.service import exchange_services
from matchengine.up.venue_file import plan as planning
from matchengine.up.venue_file.changes import apply
from matchengine.up.venue_file.funds import source_of
from matchengine.up.venue_file.key_changes import keys_of
from matchengine.up.venue_file.plan import plan
from matchengine.up.venue_file.reading import EXAMPLES, read_venue
from matchengine.util.durable_files import replace_file
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange

ASSETS = "[assets]\nUSD = { decimals = 2 }\nACME = { decimals = 0 }\n"
ACME = ASSETS + '[instruments.ACME]\nbase = "ACME"\nquote = "USD"\n'


def account(name="alice", number=1, usd=100, more=""):
    return f"[accounts.{name}]\nnumber = {number}\nfunds = {{ USD = {usd}, ACME = 5 }}\n{more}\n"


class Exchange:
    """A node, a client of account 1, and a key file."""

    def __init__(self, node, client, reader, directory):
        self.node, self.client, self.reader = node, client, reader
        self.file, self.keys = directory / "venue.toml", directory / "keys.json"

    async def plan(self, text):
        self.file.write_text(text)
        return await plan(read_venue(self.file), self.node.served_at, self.keys)

    async def apply(self, text):
        """The texts of the changes, which leave nothing to do."""
        planned = await self.plan(text)
        await apply(planned)
        again = await self.plan(text)
        assert (again.changes, again.obstacles) == ([], [])
        return [each.text for each in planned.changes]

    async def usd(self):
        return {each.account: Decimal(each.free) async for each in self.reader.all_balances("USD")}


@pytest.fixture
def exchange(serving, make_node, tmp_path, monkeypatch):  # noqa: F811
    # Calendars need entries with the present time.
    monkeypatch.setattr(
        memory_backend, "Entry", lambda *at, **more: Entry(*at, **more | {"appended_at": time.time_ns()})
    )

    @asynccontextmanager
    async def start():
        node = make_node()
        async with (
            serving(node, exchange_services),
            ExchangeClient(node.served_at) as client,
            ExchangeReader(node.served_at) as reader,
        ):
            yield Exchange(node, client, reader, tmp_path)

    return start


@pytest.mark.parametrize("name", EXAMPLES)
@pytest.mark.ci
async def test_each_example_gives_funded_accounts_with_keys(exchange, name):
    venue = read_venue(EXAMPLES[name])
    async with exchange() as at:
        await at.apply(EXAMPLES[name].read_text())
        owned = {(each.account, each.asset): each.free async for each in at.reader.all_balances()}
        assert owned == {
            (each.number, asset): amount for each in venue.accounts for asset, amount in each.funds.items()
        }
        keys = keys_of(venue, at.keys)
        assert [key.trader for key in keys] == [*(each.name for each in venue.accounts), ""]
        assert keys[-1].operator and keys == read_keys(at.keys) and len({key.secret for key in keys}) == len(keys)


async def test_every_rule_and_limit_reaches_the_exchange_in_its_unit_and_can_be_removed(exchange):
    prices = dict.fromkeys(("low_price", "high_price", "collar", "band", "static_band", "reference_price"), "5.00")
    sizes = dict.fromkeys(("min_quantity", "max_quantity", "min_share"), "2")
    texts = prices | sizes | {"min_amount": "1.00", "max_amount": "9.00", "price_steps": "0.00:0.02 10.00:0.10"}
    flags = dict.fromkeys(("cancel_beyond_band", "pro_rata", "top_order", "reprice_post_only", "anonymous"), True)
    rules = "".join(f'{key} = "{value}"\n' for key, value in texts.items()) + "".join(
        f"{key} = true\n" for key in flags
    )
    rules += (
        'phase = "halted"\nauction_time = 3\nclosed_at = "00:01"\nmaker_fee = -1\ntaker_fee = 2\nrefresh_seed = 7\n'
    )
    limits = "limits = { max_orders = 1, max_rate = 2, group = 3, blocked = true, ACME.max_position = 4 }"
    async with exchange() as at:
        await at.apply(ACME + rules + account(more=limits))
        numbers = {"auction_time": 3 * 10**9, "closed_at": 60 * 10**9, "maker_rebate": 1, "taker_fee": 2}
        expected = pb.InstrumentRules(phase=pb.PHASE_HALTED, positions=True, **texts, **flags, **numbers)
        assert (await at.reader.instrument_status("ACME")).rules == expected
        status = await at.reader.account_status()
        assert status.limits == pb.AccountLimits(max_orders=1, max_rate=2, group=3, blocked=True)
        assert status.positions[0].limits.max_position == "4"

        removed = 'band = ""\nclosed_at = "never"\nmaker_fee = 0\nprice_digits = 3\nreference_price = "6"\n'
        text = ACME + removed + account(more='limits = { blocked = false, ACME.max_position = "" }')
        assert await at.apply(text) == [
            (
                "band 5.00 -> none, closed_at 00:01:00 -> never, maker_fee -1 -> 0, price_digits 3, "
                "price_steps 0.00:0.02 10.00:0.10 -> none"
            ),
            "blocked true -> false",
            "in ACME, max_position 4 -> none",
        ]
        assert "reference_price stays 5.00" in (await at.plan(text)).notes[0]


async def test_the_rules_come_with_the_listing(exchange):
    async with exchange() as at:
        planned = await at.plan(ACME + 'high_price = "0.99"\ncloses_at = 2200-01-01\n')
        assert planned.changes[2].text.startswith("list")
        del planned.changes[3:]
        await apply(planned)
        rules = (await at.reader.instrument_status("ACME")).rules
        assert (rules.high_price, rules.closes_at) == ("0.99", 7_258_118_400 * 10**9)


async def test_below_their_level_the_rules_follow_the_listing_and_a_closing_time_is_refused(exchange, monkeypatch):
    monkeypatch.setattr(RecordedExchange, "newest_level", LISTING_WITH_RULES - 1)
    async with exchange() as at:
        await at.apply(ACME + 'high_price = "0.99"')
        with pytest.raises(RefusedError, match="closes_at: this needs feature level"):
            await at.apply(ACME + "closes_at = 2200-01-01")
        with pytest.raises(RefusedError, match="a listing with rules: this needs feature level"):
            await at.client.add_instrument("RAIN", "0.01", 1, high_price="0.99")


async def test_a_market_that_has_ended_keeps_no_file_from_being_applied(exchange):
    def ending(time, more=""):
        return f"{ACME}closes_at = {time}\n{more}\n"

    opened = 'phase = "continuous"'
    async with exchange() as at:
        await at.apply(ending("2020-01-01T12:00:00+01:00", opened))
        assert (await at.reader.instrument_status("ACME")).rules.phase == pb.PHASE_HALTED
        assert (await at.plan(ACME + opened)).notes == ["instrument ACME: trading has ended at 2020-01-01T11:00:00Z"]
        assert "--phase continuous` resumes it" in (await at.plan(ending('"never"'))).notes[0]
        assert await at.apply(ending('"2200-01-01 09:30"', opened)) == [
            "closes_at 2020-01-01T11:00:00Z -> 2200-01-01T09:30:00Z, phase halted -> continuous"
        ]


@pytest.mark.ci
async def test_what_the_file_does_not_name_stays(exchange):
    day = '[calendars.DAY]\nphases = ["17:00 day-end"]\n'
    async with exchange() as at:
        await at.apply(ACME + 'band = 1\ncalendar = "DAY"\n' + day + account(more="key = true") + account("bob", 2))
        await at.client.set_rules("ACME", phase=pb.PHASE_HALTED)
        await at.client.set_limits(1, blocked=True)
        changes = await at.apply(ACME + "collar = 2\n" + day.replace("17", "18") + account(more="limits.max_rate = 9"))
        assert changes == ["change phases", "collar 2.00", "max_rate 9"]
        rules = (await at.reader.instrument_status("ACME")).rules
        assert (rules.phase, rules.band, (await at.reader.account_status()).limits.blocked) == (
            pb.PHASE_HALTED,
            "1.00",
            True,
        )
        assert ((await at.reader.calendars()).calendars[0].symbols, len(read_keys(at.keys))) == (["ACME"], 1)
        assert await at.apply(ACME + 'calendar = ""') == ["calendar DAY -> none"]


@pytest.mark.ci
async def test_fees_go_from_any_setting_to_any_other(exchange):
    async with exchange() as at:
        for mode, maker, taker, more in (
            ("quote", -10, 500, ""),
            ("quote", -10, 900, ""),
            ("quote", 100, 200, "max_fee = 200"),
            ("quote", -10, 200, "fee_account = 9"),
            ("received", 1000, 1000, ""),
            ("quote", -5, 50, "max_fee = 50"),
        ):
            await at.apply(ACME + f'fee_mode = "{mode}"\nmaker_fee = {maker}\ntaker_fee = {taker}\n{more}')
            rules = (await at.reader.instrument_status("ACME")).rules
            assert (rules.maker_fee - rules.maker_rebate, rules.taker_fee) == (maker, taker)


@pytest.mark.ci
async def test_with_an_obstacle_nothing_is_changed(exchange, monkeypatch):
    async with exchange() as at:
        await at.apply(ACME + account())
        await at.client.new_order("ACME", SELL, "1", "10", cl_ord_id=1)
        monkeypatch.setattr(planning, "_MAX_SOURCES", 4)
        swapped = ASSETS + '[instruments.ACME]\nbase = "USD"\nquote = "ACME"\ntick = 1\n'
        for text, words in (
            (ACME.replace("= 2", "= 4"), "asset USD: has 2 decimals, not 4, and they never change"),
            (swapped, "instrument ACME: trades ACME for USD, and its assets never change"),
            (ACME + 'tick = "0.05"\n', "instrument ACME: tick 0.01 -> 0.05: not while orders are open"),
            (ACME + "taker_fee = 5\n", "instrument ACME: max_fee 5: not while orders are open"),
            (ACME + account("carol", 3), "6 in total; a file may use 4"),
        ):
            with pytest.raises(RefusedError, match=words):
                await apply(await at.plan(text + account("bob", 2)))
        assert await at.usd() == {1: 100}
        await at.client.cancel(1)
        for tick in "0.01", "0.05", "0.01":
            await at.apply(ACME + f'tick = "{tick}"\nlow_price = "{tick}"')
            assert (await at.reader.instrument_status("ACME")).instrument.tick_size == tick


def with_ethbtc(keys):
    """The fixture's market with only ETHBTC, which has these keys of its own."""
    pairs = f"BTCUSDT = false, ETHUSDT = false, ETHBTC = {{ {keys} }}"
    return f'extends = "binance"\naccounts = false\ninstruments = {{ {pairs} }}\n'


ONE_PAIR = with_ethbtc("")
#: As release 0.5.0 listed it.
OLD_LOT = with_ethbtc('lot = "0.001"')


@pytest.mark.ci
async def test_a_venue_keeps_a_lot_that_it_inherited_and_has_no_decimals_to_change(exchange):
    async with exchange() as at:
        await at.apply(OLD_LOT)
        assert await at.apply(ONE_PAIR) == []
        (note,) = (await at.plan(ONE_PAIR)).notes
        assert "lot stays 0.001 instead of 0.0001: tick times lot needs 9 decimals, and BTC keeps the 8" in note
        assert await at.apply(with_ethbtc("taker_fee = 5")) == ["taker_fee 1000 -> 5"]
        for own in 'lot = "0.0001"', 'min_quantity = "0.0005"':
            (obstacle,) = (await at.plan(with_ethbtc(own))).obstacles
            assert "needs 9 decimals" in obstacle


@pytest.mark.ci
async def test_an_inherited_lot_changes_once_no_order_is_open(exchange):
    async with exchange() as at:
        await at.apply(OLD_LOT + "assets.BTC.decimals = 10")
        await at.client.deposit(1, "ETH", "1")
        await at.client.new_order("ETHBTC", SELL, "1", "1", cl_ord_id=1)
        assert await at.apply(ONE_PAIR) == []
        await at.client.cancel(1)
        assert (await at.apply(ONE_PAIR))[0] == "lot 0.001 -> 0.0001"


async def test_a_refusal_names_its_change_and_says_how_far_the_run_has_come(exchange):
    async with exchange() as at:
        await at.apply(ACME + account())
        await at.client.market_order("ACME", SELL, "1", cl_ord_id=1, stop_price="5")
        with pytest.raises(RefusedError, match=r"instrument ACME: lot 1 -> 5: ORDERS_ARE_OPEN: .*\n0 of 1 changes"):
            await apply(await at.plan(ACME + "lot = 5"))


# --- funds ---------------------------------------------------------------------------------


async def test_money_that_was_spent_is_not_replaced_however_the_file_is_edited(exchange):
    async with exchange() as at:
        await at.apply(ASSETS + account() + account("bob", 2))
        await at.client.transfer(1, 2, "USD", "100")
        edited = ASSETS + account("carol", 3) + account("bob", 2) + account("alicia", 1)
        assert "alice keeps account 1" in (await at.plan(edited)).notes[0]
        await at.apply(edited)
        assert {number: usd for number, usd in (await at.usd()).items() if usd} == {2: 200, 3: 100}


async def test_a_higher_amount_is_topped_up_and_a_lower_one_takes_nothing(exchange):
    large = 10**33
    async with exchange() as at:
        await at.apply(ASSETS + account())
        await at.client.deposit(1, "USD", "7")
        assert await at.apply(ASSETS + account(usd=150)) == ["deposit 50 USD, on top of the 100 that it has got"]
        lower = await at.plan(ASSETS + account(usd=120))
        assert lower.changes == [] and "has got 150 USD, and nothing is taken back" in lower.notes[0]
        await at.apply(ASSETS + account(usd=f'"{large}.01"'))
        assert await at.usd() == {1: Decimal(f"{large + 7}.01")}


async def test_runs_at_the_same_time_fund_once(exchange):
    text = ACME + account(more="key = true")
    async with exchange() as at:
        first, second, other = [await at.plan(each) for each in (text, text, ACME + account(usd=999))]
        await asyncio.gather(apply(first), apply(second))
        with pytest.raises(RefusedError, match="NUMBER_REUSED"):
            await apply(other)
        assert (await at.usd(), len(read_keys(at.keys))) == ({1: 100}, 1)


@pytest.mark.ci
async def test_the_next_run_does_what_an_interrupted_one_has_left(exchange):
    text = ACME + "taker_fee = 5\n" + account(more="key = true\nlimits.ACME.max_position = 9")
    async with exchange() as at:
        left = [each.text for each in (await at.plan(text)).changes]
        while left:
            planned = await at.plan(text)
            assert [each.text for each in planned.changes] == left
            await planned.changes[0].make(at.client)
            if left.pop(0).startswith("list"):
                # The listing has set the assets and the rules.
                left.remove("base ACME, quote USD, fee_mode quote, max_fee 5")
                left.remove("positions true, taker_fee 5")
        assert (await at.apply(text), await at.usd()) == ([], {1: 100})


async def test_nothing_moves_when_the_journal_has_dropped_the_deposit(exchange):
    async with exchange() as at:
        await at.apply(ASSETS + account())
        machine = at.node.machine.inner
        machine.restore([*machine.snapshot()])
        machine.keeper.resume(at.node.engine.index)
        await at.client.deposit(1, "USD", "7")
        planned = await at.plan(ASSETS + account(usd=150))
        assert planned.changes == [] and planned.notes[0].startswith("USD of alice and 1 more: funded before")


async def test_files_leave_sources_to_banks(exchange, monkeypatch):
    monkeypatch.setattr(planning, "_MAX_SOURCES", 2)
    first, both = ASSETS + account(), ASSETS + account() + account("bob", 2)
    async with exchange() as at:
        await at.apply(first)
        (obstacle,) = (await at.plan(both)).obstacles
        assert "4 in total; a file may use 2" in obstacle
        await at.client.deposit(1, "USD", "1")
        await at.client.deposit(1, "USD", "1", source="bank", number=1)
        assert await at.apply(first) == [], "a file that needs no new source is not refused"
        monkeypatch.setattr(planning, "_MAX_SOURCES", 8)
        await at.apply(both)
        assert await at.usd() == {1: 102, 2: 100}


def test_the_names_of_sources_never_change():
    assert (source_of(7, "USDT"), source_of(999_999_999, "A_LONG_NAME")) == ("v7:USDT", "v:4b19a4e7951197")


async def test_a_given_key_is_added_and_replaced(exchange):
    async with exchange() as at:
        for secret, change in ("old", "add the key"), ("new", "replace the key"):
            assert await at.apply(f'[operators.a]\nkey = {{ api_key = "k", secret = "{secret}" }}') == [change]
        assert [(key.key, key.secret, key.operator) for key in read_keys(at.keys)] == [("k", "new", "a")]


async def test_a_revoked_key_does_not_come_back_although_the_file_names_it(exchange):
    text = ACME + account(more='key = { api_key = "k", secret = "s" }')
    async with exchange() as at:
        await at.apply(text)
        remove_key(at.keys, "k")
        assert (await at.apply(text), read_keys(at.keys)) == ([], [])
        assert "its key was revoked" in (await at.plan(text)).notes[0]
        assert await at.apply(text.replace('"k"', '"another"')) == ["add the key"]


def many_pairs(symbols, more=""):
    pair = '[assets.{0}]\ndecimals = 0\n[instruments.{0}]\nbase = "{0}"\nquote = "USD"\ntaker_fee = 5\n' + more + "\n"
    return "[assets.USD]\ndecimals = 2\n" + "".join(map(pair.format, symbols))


@pytest.mark.ci
async def test_changes_that_go_together_get_their_numbers_in_the_order_of_the_file(exchange):
    symbols = [f"C{number * 37 % 150}" for number in range(150)]
    async with exchange() as at:
        planned = await at.plan(many_pairs(symbols))
        assert len({each.make for each in planned.changes}) == 1 + 2 * len(symbols)
        await at.apply(many_pairs(symbols))
        assert [each.symbol for each in await at.reader.assets()] == ["USD", *symbols]
        assert [each.symbol for each in (await at.reader.instruments()).instruments][-150:] == symbols


async def test_a_refusal_says_what_was_done_beside_it_and_what_is_left(exchange):
    accounts = "".join(account(name, number, more="key = true") for number, name in enumerate(["ann", "bo", "cy"], 1))
    async with exchange() as at:
        await at.apply(ACME)
        planned = await at.plan(ACME + accounts)
        await at.client.deposit(2, "USD", 1, source=source_of(2, "USD"), number=1)
        with pytest.raises(RefusedError) as refusal:
            await apply(planned)
        cause, done, _ = str(refusal.value).splitlines()
        assert cause.startswith("account 2 (bo): deposit 100 USD: NUMBER_REUSED")
        assert done == "5 of 12 changes were made; the others are for account 1 (ann), account 2 (bo), account 3 (cy)"
        assert (await at.usd(), read_keys(at.keys)) == ({1: 100, 2: 1, 3: 100}, [])


async def test_the_files_of_keys_and_names_are_written_once(exchange, monkeypatch):
    written = []
    for module in key_file, names_file:
        monkeypatch.setattr(
            module, "replace_file", lambda path, *rest: (written.append(path.name), replace_file(path, *rest))
        )
    text = '[accounts.student]\nnumber = 1\ncount = 4\nkey = true\nroster = "class.csv"\n'
    async with exchange() as at:
        roster = at.file.with_name("class.csv")
        roster.write_text("name\nAnn Lee\nBo Yang\nCy Diaz\n")
        await at.apply(text)
        assert written == ["keys.json.names", "keys.json"]
        written.clear()
        roster.write_text("name\nAnn Lee\n")
        await at.apply(text)
        assert written == ["keys.json.revoked", "keys.json"]
