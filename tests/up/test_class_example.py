"""The example for a class: friends cannot pass money to each other, and a student logs in from another machine."""

import asyncio
import csv
import re
from decimal import Decimal

import pytest
from page_browser import chromium, has, log_in, open_browser
from running_gateway import ENVIRONMENT
from tests.docs.page_blocks import run_by

from matchengine import BUY, IOC, SELL
from matchengine.bot_testing.embedded.venue import open_test_venue
from matchengine.cluster.processes import PROGRAM
from matchengine.testing import Venue
from matchengine.up.venue_file.contest import contest_warnings
from matchengine.up.venue_file.reading import EXAMPLES, read_venue
from missing import require_packages

ROOM, LIMITS, CONTRACT = run_by(__file__, "docs/guides/class.md")
AT_100 = re.sub("(?m)^past = .*", "", EXAMPLES["class"].read_text()).replace("volatility = 0.2", "volatility = 0")

WITH_CONTRACT = re.sub("(?m)^limits = .*", LIMITS.text, AT_100) + CONTRACT.changed({"= 0.2": "= 0"}).text


@pytest.mark.parametrize(("side", "other", "price"), [(BUY, SELL, "99.00"), (SELL, BUY, "101.00")])
@pytest.mark.ci
def test_the_whole_class_cannot_reach_a_friends_order_that_is_one_percent_away(side, other, price):
    with Venue(AT_100) as venue:
        winner = venue.client("student01")
        assert winner.new_order("ACME", side, "900", "1.00", cl_ord_id=1)[-1].reason == "PRICE_OUT_OF_LIMITS"
        winner.new_order("ACME", side, "900", price, cl_ord_id=2)
        for friend in range(2, 31):
            fill = venue.client(friend).new_order("ACME", other, "900", price, cl_ord_id=1)[-1]
            assert abs(Decimal(fill.last_px) - 100) < Decimal("0.5")
        assert Decimal(venue.reader("student01").order(cl_ord_id=2).cum_qty) == 0


@pytest.mark.ci
def test_a_gift_inside_the_spread_costs_its_receiver_more_than_it_brings():
    with Venue(AT_100) as venue:
        winner = venue.client("student01")
        for side, other, price, friends in (BUY, SELL, "99.96", (2, 3, 4)), (SELL, BUY, "100.04", (5, 6, 7)):
            winner.new_order("ACME", side, "500", price, cl_ord_id=price)
            for friend in friends:
                venue.client(friend).new_order("ACME", other, "900", price, cl_ord_id=1, time_in_force=IOC)
        funds = {each.asset: Decimal(each.free) for each in venue.reader("student01").balances().balances}
        assert (funds["ACME"], 99_900 < funds["USD"] < 100_000) == (1000, True)


def warnings_of(text):
    return [*contest_warnings(read_venue("class.toml", text))]


def gain_in_the_contract(text, distance):
    """The winner rests an order below the mark and then one above it, and all others trade as much as they may."""
    with Venue(text.replace("key = true ", 'futures = "100000"\nkey = true ')) as venue:
        winner = venue.client("student01")
        for side, other, price, lots in (BUY, SELL, 100 - distance, "1000"), (SELL, BUY, 100 + distance, "2000"):
            held = sum(position.quantity for position in venue.positions("student01"))
            if side == BUY or held:
                winner.new_order("ACMEUSD-PERP", side, str(held or 1000), str(price), cl_ord_id=lots)
            for friend in range(2, 31):
                venue.client(friend).new_order("ACMEUSD-PERP", other, lots, str(price), cl_ord_id=1, time_in_force=IOC)
        wallet = venue.reader("student01").wallet()
        return Decimal(wallet.wallet) + Decimal(wallet.unrealized_profit) - 100_000


@pytest.mark.parametrize("distance", ["0.02", "0.06", "0.28"])
@pytest.mark.ci
def test_the_whole_class_passes_a_friend_nothing_in_the_guides_contract(distance):
    assert gain_in_the_contract(WITH_CONTRACT, Decimal(distance)) <= 0
    assert warnings_of(WITH_CONTRACT) == []


@pytest.mark.parametrize(
    ("setting", "without", "distance", "remedy"),
    [
        ("size = 10000", "size = 100", "0.28", "set flow.size to 10000 or more"),
        ("maker_fee = 1000\n", "maker_fee = 0\n", "0.02", "set maker_fee and taker_fee to 1000 or more"),
    ],
)
@pytest.mark.ci
def test_without_one_of_its_settings_the_friend_gains_and_the_venue_warns(setting, without, distance, remedy):
    text = WITH_CONTRACT.replace(setting, without)
    assert gain_in_the_contract(text, Decimal(distance)) > 0
    (warning,) = warnings_of(text)
    assert warning.endswith(f"and so win the ranking; to prevent it, {remedy}")
    assert warnings_of(re.sub("(?m)^ranking = .*", "", text)) == []


@pytest.mark.parametrize(
    ("pattern", "remedy"), [(', ACMEUSD-PERP.max_position = "1000"', "max_position"), ("flow = {.*", "give it a flow")]
)
async def test_a_start_warns_of_a_contract_without_a_limit_or_a_flow(tmp_path, pattern, remedy):
    text = re.sub(pattern, "", WITH_CONTRACT).replace('web = "127.0.0.1"', 'web = "127.0.0.1:0"\ntest = true\nport = 0')
    events = []
    async with open_test_venue(read_venue(tmp_path / "class.toml", text), events.append):
        (warning,) = (event.text for event in events if event.event == "warning")
    assert warning.startswith("ACMEUSD-PERP: friends can pass money")
    assert remedy in warning


def test_an_own_rate_below_the_needed_fee_is_warned_of():
    text = WITH_CONTRACT.replace("key = true ", "fees.ACMEUSD-PERP.maker_fee = 999\nkey = true ")
    (warning,) = warnings_of(text)
    assert warning.endswith("give no account a rate below 1000 in fees.ACMEUSD-PERP")


def test_nobody_can_compute_the_prices_of_a_new_class():
    assert [each.flow.unpredictable for each in read_venue("class.toml", WITH_CONTRACT).instruments] == [True, True]


@pytest.mark.ci
async def test_a_student_opens_the_address_of_the_welcome_and_logs_in(tmp_path):
    require_packages("playwright")
    room = ROOM.changed({"0.0.0.0:8443": "127.0.0.1:0"}).text + "nodes = 1\nport = 0"
    (tmp_path / "class.toml").write_text(re.sub("(?m)^web = .*", room, AT_100).replace("# roster", "roster"))
    (tmp_path / "roster.csv").write_text("name\nZoë Müller\n")
    # Browsers trust loopback also without HTTPS, so this one reaches it by another name.
    flags = "--host-resolver-rules=MAP teacher.test 127.0.0.1", "--ignore-certificate-errors", "--no-proxy-server"
    async with open_browser(chromium(), *flags) as (open_tab, errors):
        command = (*PROGRAM, "up", "class.toml")
        up = await asyncio.create_subprocess_exec(
            *command, cwd=tmp_path, env=ENVIRONMENT, stdout=asyncio.subprocess.PIPE
        )
        try:
            url = re.search(r"https://\S+/", (await up.stdout.readuntil(b"secret")).decode())[0]
            row = next(csv.DictReader((tmp_path / "class-data" / "keys.csv").read_text("utf-8-sig").splitlines()))
            page = await open_tab(url.replace("127.0.0.1", "teacher.test"))
            await log_in(page, row["key"], row["secret"])
            await has(page, "#who", "Zoë Müller")
            await has(page, "#available", "100,000.00 USD")
            assert errors == []
        finally:
            up.terminate()
            await up.communicate()
