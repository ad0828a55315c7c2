"""A wallet knows all that it has not earned by trading, or says that it does not."""

from functools import partial

from futures_tools import BUY, FEES, USDT, Desk

from matchengine.exchange.levels import PROFIT_TOTALS
from matchengine.exchange.matching_engine import MatchingEngine


def test_only_wallets_of_the_level_sum_transfers_and_collected_fees_and_snapshots_keep_that():
    desk = Desk(build=partial(MatchingEngine, level=PROFIT_TOTALS - 1))
    desk.fund(1, "100")
    desk.engine.raise_level(PROFIT_TOTALS)
    desk.fund(1, "100")
    desk.fund(2, "1000")
    desk.fill(2, BUY, "1", "10000")
    desk.engine.restore([*desk.engine.snapshot()])
    assert [desk.engine.futures.wallet(each).unearned for each in (1, 2, FEES)] == [None, 1000 * USDT, 7 * USDT]
