"""go-binance trades a contract under the fixture's rules."""

import subprocess

import pytest

from aged_venues import aged_venue, also_aged
from matchengine.testing import Venue

pytestmark = pytest.mark.ci

TIMEOUT_S = 60


@also_aged
def test_go_binance_places_orders_and_follows_its_stream(go_programs, tmp_path, is_aged):
    program = go_programs["gobinance"] / "gobinance"
    file = 'extends = "binance_futures"'
    with aged_venue(tmp_path, file) if is_aged else Venue(file) as venue:
        venue.move_price("BTCUSDT", "60000")
        key = venue.keys["alice"]
        with subprocess.Popen([program, venue.url, key.key, key.secret], stdout=subprocess.PIPE, text=True) as bot:
            try:
                venue.wait_until(lambda: venue.positions("alice") or bot.poll(), timeout_s=TIMEOUT_S)
                venue.move_price("BTCUSDT", "56000")
                printed, _ = bot.communicate(timeout=TIMEOUT_S)
            finally:
                bot.kill()
    assert printed.splitlines() == [
        *("LIMIT NEW", "LIMIT CANCELED"),
        *("MARKET NEW", "TRADE_LITE BUY", "MARKET FILLED"),
        *("LIQUIDATION NEW", "TRADE_LITE SELL", "LIQUIDATION FILLED"),
    ]
