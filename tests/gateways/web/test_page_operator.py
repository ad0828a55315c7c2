"""An operator's slips and lost answers, in a real browser.  The tests share a class's venue; each has its own seats."""

import asyncio
import re
from contextlib import asynccontextmanager

import pytest
from page_browser import chromium, click, flaws_at_both_widths, has, log_in, open_browser, send
from running_gateway import ENVIRONMENT, KEYS, running_market

from matchengine import BUY, SELL
from matchengine.cluster.processes import PROGRAM
from matchengine.gateways.web.desk.names import read_names
from matchengine.gateways.web.server.keys import read_keys
from matchengine.testing import Venue
from missing import require_packages

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]
FILE = """
assets = { EUR.decimals = 2, ACME.decimals = 0 }
instruments.ACME = { base = "ACME", quote = "EUR", tick = "0.01", lot = "1", taker_fee = 1000 }
instruments.CALL = { base = "ACME", quote = "EUR", tick = "0.01", lot = "1" }
operators.teacher = {}
[accounts.student]
number = 1
count = 12
roster = "roster.csv"
funds = { EUR = "1000", ACME = "10" }
key = true
"""
ROSTER = "name\nZoë Müller\nAnn Lee\n"


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    directory = tmp_path_factory.mktemp("class")
    (directory / "roster.csv").write_text(ROSTER)
    (directory / "venue.toml").write_text(FILE)
    with Venue(directory / "venue.toml", directory=directory / "data") as venue:
        yield venue


@pytest.fixture(scope="module")
async def open_tab():
    require_packages("playwright")
    async with open_browser(chromium()) as (open_tab, errors):
        yield open_tab
        assert errors == []


@pytest.fixture
async def page(venue, open_tab):
    page = await open_tab(venue.url)
    await log_in(page, venue.keys["teacher"].key, venue.keys["teacher"].secret)
    await has(page, "#accounts", "Zoë Müller")
    yield page
    await page.close()


def euros(venue, account):
    held = venue.balances(account)["EUR"]
    return held.free + held.locked


def keys_of(venue, account):
    return [key for key in read_keys(venue.directory / KEYS) if key.account == account]


async def command(venue, *words):
    """The output of a command, which succeeds."""
    words = *PROGRAM, *words, "--addresses", venue.address
    process = await asyncio.create_subprocess_exec(*words, env=ENVIRONMENT, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    assert process.returncode == 0
    return output.decode()


@asynccontextmanager
async def lost_answers(page, path, *, is_delivered=True):
    """No request to the path has an answer.  The page is reloaded when it has begun to ask again."""

    async def lose(route):
        if is_delivered:
            await route.fetch()
        await route.abort()

    await page.route(f"**/operator/{path}?*", lose)
    yield
    await has(page, "dialog[open]", "No answer yet")
    await page.reload()
    await page.unroute_all(behavior="ignoreErrors")
    await has(page, "#accounts", "Zoë Müller")


async def test_who_did_what_marks_a_refused_asset_listing_and_redemption(page, venue):
    listing = {"symbol": "ODD", "base": "ACME", "quote": "EUR", "lot": "0.5"}
    redemption = {"asset": "ACME", "price": "1", "currency": "EUR", "payer": "99"}
    for opener, button, values, words in (
        ("Add an asset", "Add", {"asset": "EUR", "decimals": "4"}, "add asset EUR with 4 decimals"),
        ("List a market", "List", listing, "list instrument ODD"),
        ("Redeem an asset", "Redeem", redemption, "redeem ACME"),
    ):
        await send(page, opener, button, **values)
        await has(page, "dialog[open]", "Not done")
        await page.keyboard.press("Escape")
        await has(page, "#actions tr", re.compile(rf"{words}.*\(no effect\)$"))
    await has(page, "#actions tr", re.compile("add asset EUR with 2 decimals$"))
    assert "with 4 decimals (no effect)" in await command(venue, "actions")


async def test_a_bust_says_that_it_cancels_orders_and_the_trade_keeps_its_time(page, venue):
    venue.client(4).new_order("ACME", SELL, "5", "10", cl_ord_id=1)
    venue.client(5).new_order("ACME", BUY, "5", "10", cl_ord_id=1)
    venue.client(5).new_order("ACME", SELL, "15", "20", cl_ord_id=2)
    await page.reload()
    await page.locator("#all-trades button", has_text="Bust").first.click()
    await has(page, "dialog[open]", re.compile(r"open orders lock what a side has to return, they are\s+cancelled"))
    await click(page.locator("dialog[open]"), "Bust")
    await has(page, "#all-trades tr", re.compile(r"busted.*\d\d:\d\d:\d\d"))
    assert venue.open_orders(5) == []


@pytest.mark.parametrize(
    ("path", "opener", "button", "change"),
    [("deposit", "Fund account 6", "Deposit", 500), ("withdraw", "Take back account 6", "Take back", -500)],
)
async def test_funds_move_once_after_a_lost_answer_and_a_reload(page, venue, path, opener, button, change):
    before = euros(venue, 6)
    async with lost_answers(page, path):
        await send(page, opener, button, asset="EUR", amount="500")
    await send(page, "Fund account 7", "Deposit", asset="EUR", amount="1")
    await has(page, "#notice", "Deposited 1 EUR in account 7")
    await send(page, opener, button, asset="EUR", amount="500.00")
    await has(page, "#notice", "Done before, so nothing moves")
    assert euros(venue, 6) == before + change

    await send(page, opener, button, asset="EUR", amount="500")
    await has(page, "#notice", re.compile("^(Deposited|Took) 500 EUR"))
    assert euros(venue, 6) == before + 2 * change


async def test_a_deposit_that_never_arrived_is_executed_although_another_has_taken_its_number(page, venue):
    async with lost_answers(page, "deposit", is_delivered=False):
        await send(page, "Fund account 8", "Deposit", asset="EUR", amount="500")
    for amount in "1", "500":
        await send(page, "Fund account 8", "Deposit", asset="EUR", amount=amount)
        await has(page, "#notice", f"Deposited {amount} EUR")
    assert euros(venue, 8) == 1501


async def test_a_deposit_to_an_unknown_account_asks_first_and_can_be_taken_back(page, venue):
    await send(page, "Fund an account", "Deposit", account="77", asset="EUR", amount="500")
    await has(page, "#question", "Account 77 has no name, key or funds")
    assert await flaws_at_both_widths(page) == []
    await page.keyboard.press("Enter")
    await has(page, "dialog[open]", "nothing was sent")
    assert not venue.reader(77).balances().balances
    await click(page, "Deposit")
    await click(page, "Deposit anyway")
    await has(page, "#notice", "Deposited 500 EUR in account 77")

    await send(page, "Take funds back", "Take back", account="77", asset="EUR", amount="501")
    await has(page, "dialog[open]", "account 77 needs 501.00 EUR, and 500.00 EUR is available.")
    await page.locator("dialog[open] [name=amount]").fill("500")
    await page.keyboard.press("Enter")
    await has(page, "#notice", "Took 500 EUR back from account 77")
    assert euros(venue, 77) == 0


async def test_a_key_for_a_students_account_is_refused_under_another_name(page, venue):
    for name in "Bob Day", "bob":
        await send(page, "Make a key", "Make the key", account="1", name=name)
        await has(page, "dialog[open]", f"account 1 belongs to Zoë Müller, not to {name}")
        await page.keyboard.press("Escape")
    await send(page, "Make a key", "Make the key", account="1")
    await has(page, "#question", "Account 1 belongs to Zoë Müller, and has 1 key.")
    await page.keyboard.press("Escape")
    await has(page, "dialog[open]", "nothing was sent")
    assert len(keys_of(venue, 1)) == 1
    assert read_names(venue.directory / KEYS)[1] == "Zoë Müller"


async def test_a_key_is_made_once_after_a_reload_and_only_the_button_hides_its_secret(page, venue):
    async with lost_answers(page, "key"):
        await send(page, "New key account 2", "Make the key")
        await click(page, "Make the key anyway")
    await send(page, "New key account 2", "Make the key")
    await has(page, "#secret", "Account 2 Ann Lee")
    _, made = keys_of(venue, 2)
    for key in "Escape", "Escape", "Escape", "Enter", "Tab":
        await page.keyboard.press(key)
    assert await page.evaluate("getSelection().toString().trim()") == made.secret
    await click(page, "I have copied them")
    await page.locator("#secret").wait_for(state="hidden")


async def test_a_seat_with_a_name_of_one_word_is_taken(page, venue):
    await send(page, "New key account 3", "Make the key", name="tom")
    await has(page, "#question", "Account 3 belongs to student03, and has 1 key. tom would get")
    await click(page, "Make the key anyway")
    await click(page, "I have copied them")
    for name, holder in ("Tom", 3), ("student09", 9):
        await send(page, "Make a key", "Make the key", account="50", name=name)
        await has(page, "dialog[open]", f"account {holder} has the name {name} already")
        await page.keyboard.press("Escape")

    (venue.directory.parent / "roster.csv").write_text(f"{ROSTER}New Student\ntom\n")
    await command(venue, "apply", venue.directory.parent / "venue.toml", "--yes", "--keys", venue.directory / KEYS)
    names = read_names(venue.directory / KEYS)
    assert names[3] == "tom"
    assert "New Student" in names.values()


async def test_the_fee_account_is_named_and_offers_neither_a_key_nor_a_block(page, venue):
    venue.client(12).deposit(0, "EUR", "1")
    await page.reload()
    await has(page, "#accounts tr", re.compile("^0Fees"))
    offers = await page.locator("#accounts tr[data-key='0'] button").all_text_contents()
    assert offers == ["Trades", "Fund", "Take back"]


async def test_a_market_is_listed_with_a_rebate(page, venue):
    terms = {"symbol": "PAYS", "base": "ACME", "quote": "EUR", "makerFee": "-100", "takerFee": "300"}
    for answer in "Listed PAYS", "Done before: listed PAYS":
        await send(page, "List a market", "List", **terms)
        await has(page, "#notice", answer)
    assert venue.reader(1).instrument_status("PAYS").rules.maker_rebate == 100


async def test_an_operator_ends_an_auction_after_seeing_its_price(page, venue):
    venue.resume("CALL", "opening-auction")
    venue.client(10).new_order("CALL", SELL, "3", "9", cl_ord_id=1)
    venue.client(11).new_order("CALL", BUY, "2", "9", cl_ord_id=1)
    await has(page, "#markets tr", "Opening auction2 at 9.00")
    await click(page, "Start trading CALL")
    await has(page, "#question", "2 would trade at 9.00")
    await click(page, "Start trading")
    await has(page, "#markets tr", "CALLACME / EURTrading0.0119.00")


async def test_a_page_of_accounts_is_turned_with_the_keyboard_and_begins_in_sight(page):
    await page.set_viewport_size({"width": 360, "height": 740})
    await page.locator("#next-accounts").focus()
    for name, focused in ("student12", "previous"), ("Zoë Müller", "next"):
        await page.keyboard.press("Enter")
        await has(page, "#accounts", name)
        await page.locator(f"#{focused}-accounts:focus").wait_for()
    assert (await page.locator("#accounts").bounding_box())["y"] >= 0


async def test_the_cluster_tells_of_nodes_that_are_gone_and_of_no_leader(open_tab, tmp_path):
    async with running_market(tmp_path) as (cluster, gateway):
        page = await open_tab(f"http://{gateway.address}/")
        await page.locator("#nodes tr", has_text="✓").nth(2).wait_for()
        for node in cluster.nodes[:2]:
            node.kill()
        gone = page.locator("#nodes tr", has_text="does not answer")
        await gone.nth(1).wait_for()
        assert "✓" not in "".join(await gone.all_text_contents())
        await has(page, "#nodes tr", "seeks a majority")
        await has(page, "#connection", "Not live: the cluster has no leader")
        await page.close()
