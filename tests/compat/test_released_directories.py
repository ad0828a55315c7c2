"""A release runs, and is stopped; today's program continues in its directory, and raises it to the newest level."""

import re
import subprocess
import sys
from decimal import Decimal

import pytest
from exchange_under_test import COMMAND, TIMEOUT_S, Exchange, lines_of, must
from newest_level import wait_for_newest_level
from tests.docs.page_blocks import ROOT

from git_history import RELEASES, program_at, releases_since
from missing import require_packages
from tiers import nightly_but_last

pytestmark = pytest.mark.ci

WITH_BALANCES = releases_since("0.3.0")
WITHOUT_BALANCES = [version for version in RELEASES if version not in WITH_BALANCES]
BOT = ROOT / "examples/first_order.py"


def command_of(version, tmp_path_factory):
    sources = program_at(RELEASES[version], tmp_path_factory)
    return ["env", f"PYTHONPATH={sources}", *COMMAND]


def stop(process):
    process.terminate()
    assert process.wait(TIMEOUT_S) == 0


def write_crypto_example(release, directory):
    """The release's own example, on free ports and with a short past."""
    subprocess.run([*release, "init", "crypto", "crypto.toml"], cwd=directory, check=True)
    text = (directory / "crypto.toml").read_text().replace("[venue]\n", "[venue]\nport = 0\n")
    text = re.sub(r'past = "\w+"', 'past = "10m"', text)
    (directory / "crypto.toml").write_text(re.sub(r'"127\.0\.0\.1(:\d+)?"', '"127.0.0.1:0"', text))


def run_bot(exchange):
    bot = [sys.executable, BOT, f"http://{exchange.web}"]
    printed = subprocess.check_output(bot, cwd=exchange.directory, timeout=TIMEOUT_S)
    assert printed.startswith(b"bought 0.01 BTC at ")


def bitcoins_of_alice(exchange):
    balances = lines_of(must(exchange.call("balances --account 1 --json")))
    return next(Decimal(each["free"]) for each in balances if each["asset"] == "BTC")


@pytest.mark.parametrize("version", nightly_but_last(WITH_BALANCES))
def test_the_venue_of_a_release_serves_a_bot(version, tmp_path, tmp_path_factory):
    require_packages("ccxt")
    release = command_of(version, tmp_path_factory)
    write_crypto_example(release, tmp_path)
    with Exchange(tmp_path) as exchange:
        keys = exchange.up("crypto.toml", release)["keys"]
        run_bot(exchange)
        stop(exchange.node)

        assert exchange.up("crypto.toml")["keys"] == keys
        assert bitcoins_of_alice(exchange) == 1 + Decimal("0.00999")
        run_bot(exchange)
        wait_for_newest_level(exchange)
        run_bot(exchange)
        stop(exchange.node)

        exchange.up("crypto.toml")
        # She began with 1 BTC, and each purchase cost a fee of 0.1 %.
        assert bitcoins_of_alice(exchange) == 1 + 3 * Decimal("0.00999")


def offer(exchange):
    (ask,) = must(exchange.call("book ACME --json")).last["asks"]
    return ask["price"], ask["quantity"]


@pytest.mark.nightly
@pytest.mark.parametrize("version", WITHOUT_BALANCES)
def test_the_node_of_a_release_without_balances_keeps_its_orders(version, tmp_path, tmp_path_factory):
    release = command_of(version, tmp_path_factory)
    options = "--id a --data-dir a --profile fast"
    with Exchange(tmp_path) as exchange:
        exchange.start_node(f"{options} --bootstrap", release)
        for line in ("instrument add ACME --tick 0.01 --lot 1", "submit ACME sell 10 --price 99.95 --id 1"):
            subprocess.run([*release, *line.split(), "--addresses", exchange.address], check=True, timeout=TIMEOUT_S)
        stop(exchange.node)

        exchange.start_node(options)
        assert offer(exchange) == ("99.95", "10")
        must(exchange.call("submit ACME buy 1 99.95 --id 2"))
        wait_for_newest_level(exchange)
        must(exchange.call("submit ACME buy 2 99.95 --id 3"))
        stop(exchange.node)

        exchange.start_node(options)
        assert offer(exchange) == ("99.95", "7")
