"""``matchengine asset redeem`` at a real node, and the commands that show a redemption."""

import json

import pytest

from command_line import run_here
from matchengine.testing import Venue

FILE = """
assets = { USD.decimals = 2, YES.decimals = 0 }
instruments.YES = { base = "YES", quote = "USD", tick = "0.01", lot = "1" }
accounts.holder = { number = 1, funds.YES = 3 }
accounts.payer = { number = 2, funds.USD = 10 }
"""


@pytest.mark.ci
def test_an_asset_is_redeemed_once_and_the_journal_shows_it():
    with Venue(FILE) as venue:

        def run(words, code=0):
            done = run_here(*words.split(), "--addresses", venue.address)
            assert done.code == code, done.out + done.err
            return done.out + done.err

        assert "account 2 needs 12.00 USD" in run("asset redeem YES 4 USD --payer 2", 1)
        said = "redeemed 3 YES at 0.50 USD: account 2 paid 1.50 USD to 1 holder\n"
        assert run("asset redeem YES 0.5 USD --payer 2") == said
        assert run("asset redeem YES 0.5 USD --payer 2") == f"done before: {said}"
        assert json.loads(run("asset redeem YES 0.5 USD --payer 2 --json"))["paid"] == "1.50"
        assert run("movements --account 1 --csv").count("redemption") == 2
        assert "redemptions" in run("statement --account 1")
        assert "redeem YES at 0.50 USD, paid by account 2" in run("actions")
        assert "no difference" in run("audit")
