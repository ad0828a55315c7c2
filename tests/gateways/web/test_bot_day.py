"""Older feature levels answer each usual request of a bot as the newest level does."""

import pytest
from bot_day import DAY, bot_day
from running_gateway import acme_trader, found_at

from matchengine import Levels
from tiers import nightly

STOP_AMENDMENT = ("PUT /order", {"symbol": "ACME", "origClientOrderId": "a", "stopPrice": 85})


@pytest.mark.parametrize("levels", [Levels(4, 7), *nightly([(Levels(3, 6),), (Levels(5, 8),)])], ids=str)
@pytest.mark.ci
async def test_older_levels_have_the_same_answers(levels, monkeypatch):
    # Below machine level 7, a stop price cannot be changed.
    day = [step for step in DAY if levels.machine >= 7 or step[:2] != STOP_AMENDMENT]
    async with acme_trader() as trader:
        expected = await bot_day(trader, day)
    found_at(monkeypatch, levels)
    async with acme_trader() as trader:
        assert await bot_day(trader, day) == expected
