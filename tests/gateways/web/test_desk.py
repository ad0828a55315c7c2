"""Operators, their actions in the journal, positions and the ranking, by the routes and on the command line."""

import asyncio
import json
import urllib.request
from datetime import UTC, datetime, timedelta

import pytest
from running_gateway import KEYS, Trader, WebCaller, shorten_journal

from command_line import run_here
from matchengine import BUY, SELL, FundingError
from matchengine.exchange.codec import Definition, pack_batch, pack_definition, pack_setting
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, Phase, Rule
from matchengine.gateways.web.desk.operator_methods import OPERATOR_OPERATIONS
from matchengine.gateways.web.server.keys import read_keys
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.sync import ExchangeClient
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import actions

ACME = {"symbol": "ACME", "base": "ACME", "quote": "USD", "tick": "0.01", "lot": "1"}
FEES = {"makerFee": 1000, "takerFee": 2000, "feeAccount": 99}


class Desk(WebCaller):
    """The operator teacher at a gateway that ranks the accounts 1 to 5, and a client of the node for all else."""

    def __init__(self, venue, client):
        super().__init__(venue.directory, venue.url.removeprefix("http://"))
        self.node, self.teacher, self.client = venue.address, venue.keys["teacher"], client

    def do(self, path, **values):
        return self.signed("POST", f"/operator/{path}", self.teacher, **values)

    def read(self, path, **values):
        return self.signed("GET", f"/operator/{path}", self.teacher, **values)

    def command(self, *words):
        return run_here(*words, "--addresses", self.node)

    def list_acme(self):
        self.do("asset", asset="USD", decimals=2)
        self.do("asset", asset="ACME", decimals=0)
        assert self.do("instrument", **ACME, **FEES) == {"text": "listed ACME, which trades ACME for USD"}

    def order(self, account, symbol, side, quantity, price):
        order = {"symbol": symbol, "side": side, "quantity": quantity, "price": price, "cl_ord_id": 1}
        order |= {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC}
        return self.client.send([pb.Command(account=account, new_order=order)])[-1]

    def trade(self, symbol, quantity, price, *, seller, buyer):
        """The seller is the maker."""
        self.order(seller, symbol, SELL, quantity, price)
        assert self.order(buyer, symbol, BUY, quantity, price).last_qty


@pytest.fixture
def desk():
    with (
        Venue('venue = { ranking = "1-5", test = true, clock_speed = 1 }\n[operators.teacher]') as venue,
        ExchangeClient(venue.address, name="script") as client,
    ):
        yield Desk(venue, client)


def profits(ranking):
    return {row["account"]: row["profit"] for row in ranking["rows"]}


@pytest.mark.ci
def test_each_action_takes_effect_once_and_the_journal_has_who_did_it(desk):
    desk.list_acme()
    assert desk.do("instrument", **ACME, **FEES)["text"].startswith("done before")
    funds = {"account": 1, "asset": "USD", "amount": "5000", "number": desk.read("accounts")["nextDeposit"]}
    assert desk.do("deposit", **funds) == {"text": "deposited 5000 USD in account 1"}
    assert desk.do("deposit", **funds)["text"].startswith("done before")
    assert "NUMBER_REUSED" in desk.do("deposit", **funds | {"amount": "7"})["msg"]
    desk.client.deposit(2, "ACME", "10")

    asked = {"account": 1, "name": "alice", "requestId": "r" * 16}
    made, again = desk.do("key", **asked), desk.do("key", **asked)
    assert again == made | {"text": f"done before: {made['text']}"}
    alice = ApiKey(made["apiKey"], made["secret"], 1, "alice")
    assert read_keys(desk.directory / KEYS) == [desk.teacher, alice]
    assert desk.signed("GET", "/whoami", alice) == {"role": "trader", "account": 1, "name": "alice"}
    assert desk.signed("GET", "/whoami", desk.teacher) == {"role": "operator", "name": "teacher"}
    assert {desk.signed(each.method, each.path, alice)["code"] for each in OPERATOR_OPERATIONS} == {-2015}

    desk.do("phase", symbol="ACME", phase="halted")
    assert [each["phase"] for each in desk.get("/markets")["markets"]] == ["halted"]
    desk.do("phase", symbol="ACME", phase="continuous")
    desk.trade("ACME", "10", "100", seller=2, buyer=1)
    desk.do("bust", tradeId=1)
    assert "trade 1 is busted already" in desk.do("bust", tradeId=1)["msg"]
    (trade,) = desk.read("trades", symbol="ACME")
    assert trade.items() >= {"id": 1, "price": "100.00", "qty": "10", "buyer": 1, "seller": 2, "busted": True}.items()

    desk.do("block", account=1, blocked="true")
    assert desk.order(1, "ACME", BUY, "1", "1").reason == "ACCOUNT_BLOCKED"
    first = desk.read("accounts", limit=1)
    balances = [{"asset": "USD", "free": "5000.00", "locked": "0.00"}]
    keys = {"keys": 1, "apiKeys": [alice.key]}
    owner = {"name": "alice", "isNameStored": True, "purpose": None}
    assert first["accounts"] == [{"account": 1, **owner, "blocked": True, **keys, "balances": balances}]
    rest = desk.read("accounts", fromAccount=first["nextAccount"])
    assert ([each["account"] for each in rest["accounts"]], rest["nextAccount"], rest["nextDeposit"]) == ([2], None, 2)
    desk.do("block", account=1, blocked="false")

    told = desk.read("actions")["actions"]
    assert [each["what"] for each in told if each["who"] == "script"] == ["deposit 10 ACME in account 2"]
    assert [each["what"] for each in told if each["who"] == "operator teacher"] == [
        "add asset USD with 2 decimals",
        "add asset ACME with 0 decimals",
        (
            "list instrument ACME with tick 0.01 and lot 1, to trade ACME for USD, with fees to account 99, "
            "with the rules positions 1, maker fee 1000, taker fee 2000"
        ),
        "deposit 5000.00 USD in account 1",
        "deposit 5000.00 USD in account 1 (no effect)",
        "deposit 7.00 USD in account 1 (no effect)",
        f"make key {alice.key[:8]}, and grant account 1 to trader alice",
        "halt ACME",
        "begin the phase continuous in ACME",
        "bust trade 1 of 10 ACME at 100.00",
        "bust trade 1 of 10 ACME at 100.00 (no effect)",
        "block account 1",
        "unblock account 1",
    ]
    printed = [*map(json.loads, desk.command("actions", "--from", "1h ago", "--json").out.splitlines())]
    assert [each | {"time": each["time"] // 10**6} for each in printed] == told


@pytest.mark.ci
def test_a_market_is_listed_with_its_close_and_redeemed_once(desk):
    closes_at = round(datetime(2040, 1, 1, tzinfo=UTC).timestamp() * 1000)
    desk.do("asset", asset="USD", decimals=2)
    desk.do("asset", asset="ACME", decimals=0)
    assert desk.do("instrument", **ACME, closesAt=closes_at)["text"].startswith("listed")
    assert desk.do("instrument", **ACME, closesAt=closes_at)["text"].startswith("done before")
    assert "with other terms" in desk.do("instrument", **ACME, closesAt=closes_at + 1000)["msg"]
    assert [each["closesAt"] for each in desk.get("/markets")["markets"]] == [closes_at]

    desk.client.deposit(1, "ACME", "10")
    terms = {"asset": "ACME", "price": "0.5", "currency": "USD", "payer": 9}
    assert "INSUFFICIENT_FUNDS" in desk.do("redeem", **terms)["msg"]
    desk.client.deposit(9, "USD", "5")
    text = "redeemed ACME: account 9 has paid 5.00 USD to 1 holder"
    assert desk.do("redeem", **terms) == {"text": text}
    assert desk.do("redeem", **terms) == {"text": f"done before, so nothing moves: {text}"}
    assert desk.get("/markets")["markets"] == []
    assert desk.read("accounts")["assets"] == [{"asset": "USD", "decimals": 2}]


@pytest.mark.ci
def test_a_mistake_is_named_and_leaves_nothing_behind(desk):
    desk.list_acme()
    other = ACME | {"symbol": "OTHER"}
    for path, values, words in (
        ("instrument", ACME | {"tick": "0.05"} | FEES, "ACME is listed already, with other terms"),
        ("instrument", ACME, "ACME is listed already, with other terms"),
        ("instrument", other | {"quote": "EUR"}, "quote 'EUR' is not an asset"),
        ("instrument", other | {"lot": "0.5"}, "the lot 0.5 has to be a whole number of the smallest unit of ACME"),
        ("deposit", {"account": 1, "asset": "USD", "amount": "0.001", "number": 1}, "more than the 2 decimals of USD"),
        ("deposit", {"account": 1, "asset": "USD", "amount": "1", "number": 1, "to": 2}, "'to' is unknown"),
        ("phase", {"symbol": "ACME", "phase": "paused"}, "phase 'paused' is not one of continuous, pre-open"),
        ("key", {"account": 1, "requestId": "r" * 16}, "account 1 has no name yet"),
        ("key", {"account": 1, "requestId": "r" * 16, "name": "a\u202eb"}, "invisible character U+202E"),
        ("name", {"account": 1, "name": " "}, "does not have 1 to 100 characters"),
        ("revoke", {"apiKey": desk.teacher.key}, "no trader has the API key"),
        ("bust", {"tradeId": 7}, "there has been no trade 7"),
    ):
        refused = desk.do(path, **values)
        assert words in refused.get("detail", refused["msg"])
    assert [each["symbol"] for each in desk.get("/markets")["markets"]] == ["ACME"]
    assert desk.read("accounts").items() >= {"accounts": [], "nextDeposit": 1}.items()

    desk.client.add_instrument("OTHER", "0.01", "1")
    desk.order(1, "OTHER", BUY, "1", "1")
    assert "ORDERS_ARE_OPEN" in desk.do("instrument", **other, **FEES)["msg"]
    (fees,) = desk.signed("GET", "/sapi/v1/asset/tradeFee", desk.key(1), symbol="OTHER")
    assert (fees["makerCommission"], fees["takerCommission"]) == ("0.00000000", "0.00000000")


@pytest.mark.ci
def test_the_trades_of_an_account_are_found_page_by_page_with_names(desk):
    desk.client.add_instrument("X", "1", "1")
    desk.client.grant("bob", [(2, 2)])
    desk.do("name", account=1, name="Zoë  Müller")
    # All trades of one order have the same time.
    for seller in range(2, 9):
        desk.order(seller, "X", SELL, "1", "10")
    desk.order(1, "X", BUY, "7", "10")
    desk.trade("X", "1", "11", seller=8, buyer=9)

    def pages(**values):
        found = [desk.read("trades", symbol="X", limit=2, **values)]
        while found[-1]:
            found.append(desk.read("trades", symbol="X", limit=2, before=found[-1][0]["id"], **values))
        return [[each["id"] for each in page] for page in found[:-1]]

    assert pages() == [[7, 8], [5, 6], [3, 4], [1, 2]]
    assert pages(account=1) == [[6, 7], [4, 5], [2, 3], [1]]
    (trade,) = desk.read("trades", symbol="X", account=2)
    assert trade.items() >= {"buyer": 1, "buyerName": "Zoë Müller", "seller": 2, "sellerName": "bob"}.items()


@pytest.mark.ci
def test_a_real_name_is_shown_and_stays_text_in_the_ranking(desk):
    made = desk.do("key", account=1, name="李明", requestId="r" * 16)
    assert desk.signed("GET", "/whoami", ApiKey(made["apiKey"], made["secret"]))["name"] == made["name"] == "李明"
    assert "account 1 has the name 李明 already" in desk.do("name", account=2, name="李明")["msg"]
    desk.do("name", account=2, name='=1+1, "x"')
    with urllib.request.urlopen(f"{desk.base}/ranking.csv") as response:
        table = response.read().decode()
    assert table.startswith('''\ufeffrank,account,name,profit,asset\n1,1,李明,0,USD\n1,2,"'=1+1, ""x""",0,USD\n''')
    assert desk.command("ranking", "1-5", "--csv", "--keys", desk.directory / KEYS).out == table


async def test_a_revoked_key_loses_its_connections_and_another_keeps_them(desk):
    revoked, other = (Trader(desk.directory, desk.address, desk.node) for _ in range(2))
    async with asyncio.timeout(60), revoked.events() as ended, other.events() as kept:
        assert desk.do("revoke", apiKey=revoked.own_key.key)["text"].endswith("of account 7")
        assert "eventStreamTerminated" in await ended.recv()
        await ended.wait_closed()
        await kept.send('{"method": "session.status"}')
        assert (ended.close_code, json.loads(await kept.recv())["result"]["userDataStream"]) == (1008, True)
    assert desk.signed("GET", "/whoami", revoked.own_key)["code"] == -2015
    assert desk.do("revoke", apiKey=revoked.own_key.key)["text"].startswith("done before")


@pytest.mark.ci
def test_actions_are_found_by_time_and_in_bounded_searches(desk, monkeypatch):
    monkeypatch.setattr(actions, "_STEP_ENTRIES", 2)
    monkeypatch.setattr(actions, "_ENOUGH_BYTES", 1)
    desk.client.add_asset("USD", 2)
    for account in range(1, 6):
        desk.client.deposit(account, "USD", "1")
    pages = [desk.read("actions")]
    while pages[0]["more"]:
        pages.insert(0, desk.read("actions", before=pages[0]["after"] + 1))
    assert max(len(page["actions"]) for page in pages) == 2
    deposits = [f"deposit 1.00 USD in account {account}" for account in range(1, 6)]
    assert [each["what"] for page in pages for each in page["actions"]][1:] == deposits

    desk.client.add_instrument("X", "0.5", "1")
    desk.client.set_rules("X", low_price="2.5", refresh_seed=424242)
    assert [each["what"] for each in desk.read("actions", after=pages[-1]["until"])["actions"]] == [
        "list instrument X with tick 0.5 and lot 1",
        "set rules of X: low price 2.5, refresh seed",
    ]
    printed = [*map(json.loads, desk.command("actions", "--json").out.splitlines())]
    since, until = (datetime.fromtimestamp(0, UTC) + timedelta(microseconds=printed[n]["time"] // 1000) for n in (3, 5))
    lines = desk.command("actions", "--from", since.isoformat(), "--to", until.isoformat()).out.splitlines()
    assert [line.partition("script  ")[2] for line in lines[1:]] == deposits[2:4]


@pytest.mark.ci
def test_a_list_of_actions_ends_where_the_journal_does_and_says_so(request, monkeypatch):
    shorten_journal(monkeypatch, 4096)
    desk = request.getfixturevalue("desk")
    desk.client.add_asset("USD", 2)
    for account in range(1, 41):
        desk.client.deposit(account, "USD", "1")
    found, printed = desk.read("actions"), desk.command("actions", "--from", "1h ago")
    last = "deposit 1.00 USD in account 40"
    assert (found["more"], found["actions"][-1]["what"], len(found["actions"]) < 40) == (False, last, True)
    assert (printed.code, last in printed.out, "older actions: no longer kept" in printed.err) == (1, True, True)


@pytest.mark.ci
def test_profit_is_that_of_trades_after_fees_whatever_else_has_moved(desk):
    desk.list_acme()
    for account, asset, amount in (1, "USD", "10000"), (2, "USD", "10000"), (3, "ACME", "100"):
        desk.client.deposit(account, asset, amount)
    for name, first, last in ("alice", 1, 1), ("MAR26", 2, 2), ("007", 3, 3), ("class", 1, 4):
        desk.client.grant(name, [(first, last)])
    desk.trade("ACME", "10", "100", seller=3, buyer=1)
    desk.trade("ACME", "5", "102", seller=3, buyer=2)
    desk.trade("ACME", "4", "105", seller=1, buyer=2)
    desk.client.bust(2)
    desk.client.transfer(1, 2, "USD", "500")
    desk.client.transfer(3, 4, "ACME", "7")
    desk.client.deposit(5, "USD", "1000000")

    # Most has traded at 100.   1: -1000 - 2.00 + 420 - 0.42 + 6 * 100.   2: -420 - 0.84 + 4 * 100.   3: -1.00.
    table = """\
rank,account,name,profit,asset
1,1,alice,17.58,USD
2,3,'007,-1.00,USD
3,2,'MAR26,-20.84,USD
4,4,class,0.00,USD
4,5,,0.00,USD
"""
    with urllib.request.urlopen(f"{desk.base}/ranking.csv") as response:
        assert (response.headers.get_content_type(), response.read().decode()) == ("text/csv", table)
    assert desk.command("ranking", "1-3,4,5", "--csv").out == table
    assert desk.command("ranking", "1-5", "--json").last["rows"] == desk.get("/ranking")["rows"]
    head, best = desk.command("ranking", "1").out.splitlines()
    assert (head, best) == ("rank  account  name   profit in USD", "   1        1  alice          17.58")
    position = {"quantity": "6", "avgBuyPrice": "100.0000", "avgSellPrice": "105.0000", "fees": "2.42"}
    position |= {"base": "ACME", "bought": "10", "sold": "4", "baseFees": "0", "held": "6"}
    assert desk.signed("GET", "/positions", desk.key(1)) == [
        {"symbol": "ACME", **position, "lastPrice": "105.00", "profit": "47.58", "asset": "USD"}
    ]
    desk.client.redeem("ACME", "0", "USD", 5)
    redeemed = dict.fromkeys(["symbol", *position, "lastPrice"]) | {"profit": "-582.42", "asset": "USD"}
    assert desk.signed("GET", "/positions", desk.key(1)) == [redeemed]
    assert desk.command("ranking", "1", "--csv").out.endswith("1,1,alice,-582.42,USD\n")
    assert "cash -582.42 USD, positions worth 0.00 USD" in desk.command("account", "show", "1").out


@pytest.mark.ci
def test_other_quote_assets_count_at_their_marks_and_fees_in_the_base_asset_too(desk):
    client = desk.client
    for asset, decimals in ("USD", 2), ("BTC", 8), ("ETH", 8):
        client.add_asset(asset, decimals)
        for account in 1, 2, 3, 4, 5:
            client.deposit(account, asset, "100000")
    for base, quote, tick, lot, fee in ("BTC", "USD", "1", "0.01", 0), ("ETH", "BTC", "0.001", "0.1", 10_000):
        client.add_instrument(base + quote, tick, lot)
        client.set_assets(base + quote, base, quote, fee_account=3, fee_mode="received")
        client.set_rules(base + quote, positions=True, taker_fee=fee)
    client.add_instrument("PLAIN", "1", "1")
    desk.trade("ETHBTC", "10", "0.05", seller=2, buyer=1)
    desk.trade("ETHBTC", "1", "0.06", seller=2, buyer=3)
    unpriced = desk.command("ranking", "1-5", "--json")
    assert set(profits(unpriced.last).values()) == {"0.00"}
    assert "ETHBTC: no market has a last price of BTC against USD" in unpriced.err
    assert "PLAIN: it books no positions" in unpriced.err

    desk.trade("BTCUSD", "1", "25000", seller=5, buyer=4)
    desk.trade("BTCUSD", "1", "20000", seller=5, buyer=4)
    # In BTC, 1: -0.5 + 9.9 * 0.05.   2: 0.56 - 11 * 0.05.   3: -0.06 + 0.99 * 0.05, without the fees that it collects.
    in_dollars = {5: "5000.00", 2: "200.00", 1: "-100.00", 3: "-210.00", 4: "-5000.00"}
    assert [*profits(desk.get("/ranking")).items()] == [*in_dollars.items()]
    in_coins = profits(desk.command("ranking", "1,4", "--asset", "BTC", "--json").last)
    assert in_coins == {1: "-0.00500000", 4: "-0.25000000"}
    assert "no market is priced in 'EUR'; choose one of BTC, USD" in desk.command("ranking", "1", "--asset", "EUR").err

    # The gateway adds the movements that have come since it has last read them.
    key = desk.key(1)
    assert [float(each["profit"]) for each in desk.signed("GET", "/positions", key)] == [0.094]
    desk.trade("ETHBTC", "1", "0.06", seller=2, buyer=1)
    client.bust(1)
    assert [float(each["profit"]) for each in desk.signed("GET", "/positions", key)] == [-0.0006]


@pytest.mark.parametrize("accounts", ["", "x", "3-1", "1,", "1-1001", "1-600,701-1300"])
def test_the_accounts_of_a_ranking_are_few_numbers(accounts):
    refused = run_here("ranking", accounts)
    assert (refused.code, "is not 1 to 1000 accounts" in refused.err) == (2, True)


def test_a_refused_rule_is_marked_and_its_neighbour_is_not():
    engine = MatchingEngine(is_recorded=True)
    engine.execute(pack_definition(Definition(b"X", 0, 0, 1, 1)), 1)
    halts = (pack_setting(CommandType.SET_RULE, Rule.PHASE, Phase.HALTED, instrument) for instrument in (1, 2))
    engine.execute(batch := pack_batch(b"".join(halts), KIND_RULES), 2)
    words = actions.CommandWords({1: engine.instrument(1)}, {}, b"".join(engine.take_full_reports()))
    assert words.of(batch) == ["halt X", "halt instrument 2 (no effect)"]


@pytest.mark.ci
def test_a_repetition_completes_a_listing_that_has_only_its_assets(desk):
    desk.client.add_asset("USD", 2)
    desk.client.add_asset("ACME", 0)
    desk.client.add_instrument("ACME", ACME["tick"], ACME["lot"], base="ACME", quote="USD", fee_account=9, max_fee=50)
    asked = ACME | {"feeAccount": 9, "takerFee": 50}
    assert desk.do("instrument", **asked)["text"].startswith("listed")
    assert desk.do("instrument", **asked)["text"].startswith("done before")


@pytest.mark.ci
def test_an_invalid_funding_that_consumed_its_number_is_not_listed_as_a_deposit(desk):
    with pytest.raises(FundingError):
        desk.client.deposit(1, "NONE", "1", source="bank", number=1, consume_invalid=True)
    assert desk.read("actions")["actions"][-1]["what"] == "invalid instruction bank 1 (no effect)"
