"""Packages that many bots use trade through the death of the leader, and find what they expect of Binance."""

import asyncio
import sys
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT, kill_leader, list_funded_market, running_market
from tests.docs.page_blocks import run_by

from aged_venues import also_aged
from loopback_programs import run_on_loopback
from matchengine.testing import Venue
from matchengine.venue.client.exchange import ExchangeClient
from missing import require_packages

DAYS = {"ccxt_day.py": 7, "binance_day.py": 8}
TIMEOUT_S = 240


async def begin(script, gateway, account):
    key = gateway.key(account)
    return await asyncio.create_subprocess_exec(
        sys.executable,
        Path(__file__).with_name(script),
        gateway.base,
        key.key,
        key.secret,
        env=ENVIRONMENT,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )


@pytest.mark.ci
@pytest.mark.parametrize(
    "block", run_by(__file__, "docs/guides/connect-a-bot.md"), ids=["ccxt", "python-binance", "sdk"]
)
def test_the_first_order_of_the_guide_prints_its_fill(block):
    require_packages("ccxt", "binance", "binance_sdk_spot")
    with Venue() as venue:
        venue.set_book("BTCUSDT", asks=[("60000", "1")])
        key = venue.keys["alice"]
        program = block.changed({"http://127.0.0.1:8080": venue.url, "API_KEY": key.key, "SECRET": key.secret}).text
        done = run_on_loopback(program)
    assert done.stdout.count("'price': '60000.00000000', 'qty': '0.01000000'") == 1, done


@pytest.mark.ci
@also_aged
async def test_ccxt_and_python_binance_trade_for_a_day(tmp_path, is_aged):
    require_packages("ccxt", "binance")
    async with running_market(tmp_path, is_aged=is_aged) as (cluster, gateway), asyncio.timeout(TIMEOUT_S):
        async with ExchangeClient(cluster.addresses, account=10) as seller:
            await list_funded_market(seller)
        days = [await begin(script, gateway, account) for script, account in DAYS.items()]
        calls = [await day.stdout.readline() for day in days]
        if calls == [b"kill the leader\n"] * len(days):
            victim = await kill_leader(cluster)
        ends = await asyncio.gather(*(day.communicate(b"\n") for day in days))
        assert [day.returncode for day in days] == [0] * len(days), "\n".join(errors.decode() for _, errors in ends)

        victim.start()
        await cluster.caught_up(victim)
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
        assert gateway.stop() == 0
        log = (tmp_path / "web.log").read_text()
        assert "Traceback" not in log
        assert "signature" not in log
