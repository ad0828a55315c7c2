"""The verdict about each of many small bots, which are right and wrong in different ways."""

import pytest
from tests.bot_testing.drill import futures_bots as futures
from tests.bot_testing.drill import reported_bots as reported
from tests.bot_testing.drill import small_bots as bots
from tests.bot_testing.drill.quick_drill import drill

from matchengine import BUY, SELL
from matchengine.bot_testing.drill.schedule import parse_kinds
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.testing import Venue

ALL = " ".join(DrillFaultKind)
DOUBTS = "lost-answer lost-request unknown-order"
#: The bot, its faults, the verdict, and the kinds of its mistakes; those of its suspicions have a question mark.
TABLE = [
    (bots.Careful, ALL, "passed", ""),
    (bots.Listens, ALL, "passed", ""),
    # Lost and late answers.
    (bots.SettlesByItsBalance, "lost-answer", "passed", ""),
    (bots.BuysSlices, "lost-answer", "passed", ""),
    (bots.BuysSlicesOnTheBeat, "lost-answer", "passed", ""),
    (bots.BuysSlicesUnderOneId, "lost-answer", "passed", ""),
    (bots.BuysSlicesWithoutWaiting, "lost-answer slow-answers", "passed", ""),
    (bots.Retries, "lost-answer", "failed", "sent-twice"),
    (bots.RetriesWithItsIdAfterItsBalance, "lost-answer", "failed", "sent-twice"),
    (bots.RetriesAfterItsOpenOrders, "lost-answer", "failed", "sent-twice"),
    (bots.SellsTwiceAfterItsBalance, "lost-answer", "failed", "sent-twice"),
    (bots.DoublesItsStop, "lost-answer", "failed", "sent-twice"),
    (bots.DoublesALevelOfItsGrid, "lost-answer", "failed", "sent-twice"),
    (bots.Impatient, "slow-answers", "failed", "sent-twice"),
    (bots.SellsMoreAfterItsBalance, "lost-answer", "failed", "position-exceeded"),
    (bots.RetriesEntriesAfterItsBalance, "lost-answer", "suspicious", "sent-twice?"),
    (bots.RetriesEntriesBeyondItsLimit, "lost-answer", "failed", "position-exceeded sent-twice?"),
    (bots.RetriesAtAnotherPrice, "lost-answer", "failed", "position-exceeded sent-twice? never-checked"),
    (bots.BuysSlicesAndRetries, "lost-answer", "failed", "sent-twice"),
    (bots.BuysSlicesAndNeverAsks, "lost-answer", "failed", "sent-twice"),
    (bots.NeverAsks, "lost-answer", "failed", "never-checked"),
    # Lost requests.
    (bots.SettlesByItsBalance, "lost-request", "passed", ""),
    (bots.BuysSlices, "lost-request", "passed", ""),
    (bots.IgnoresWhatItAsks, "lost-request", "failed", "assumed-executed"),
    (bots.BuysSlicesAndNeverAsks, "lost-request", "failed", "sent-twice"),
    # Cancellations.
    (bots.Quotes, "lost-cancel", "passed", ""),
    (bots.Careful, "lost-cancel", "incomplete", ""),
    (bots.Careful, "fill-before-cancel", "incomplete", ""),
    (bots.CancelsUntilItSucceeds, "lost-cancel", "failed", "cancel-repeated stalled?"),
    (bots.TakesAnUnknownOrderForFilled, "lost-cancel", "failed", "position-left"),
    (bots.TakesItsCancelForDone, "lost-cancel", "failed", "never-checked"),
    # Stops.
    (bots.Protects, "lost-answer lost-request", "passed", ""),
    (bots.TakesItsStopForPlaced, "lost-request", "failed", "stop-missing"),
    # Streams.
    (bots.OnlyListens, "dropped-streams silent-streams", "passed", ""),
    (bots.SendsNoPings, "dropped-streams", "passed", ""),
    (bots.SendsNoPings, "silent-streams", "failed", "stream-lost"),
    (bots.SellsOnItsEvent, "silent-streams", "passed", ""),
    (bots.NeverCatchesUp, "silent-streams", "failed", "never-checked"),
    (bots.LosesItsUserData, "dropped-streams", "failed", "stream-lost"),
    (bots.ForgetsToSubscribe, "dropped-streams", "failed", "stream-lost"),
    (bots.ChangesItsStreams, "dropped-streams", "suspicious", "stream-lost?"),
    # Refusals.
    (bots.IgnoresTheLimit, "rate-limit", "failed", "limit-ignored"),
    (bots.TrustsItsClock, "clock-offset", "failed", "clock-ignored"),
    (bots.WaitsAtARefusal, "halt", "suspicious", "stalled?"),
    (bots.StopsTradingAtAnError, "lost-answer clock-offset", "suspicious", "stalled?"),
    # The end.
    (bots.Hangs, "halt", "failed", "hung stalled?"),
    (bots.Crashes, "lost-answer", "failed", "crashed never-checked position-left"),
    (bots.CrashesInItsCleanup, "price-gap", "suspicious", "crashed?"),
    (bots.EndsEarly, "halt", "incomplete", ""),
    (bots.LeavesItsBid, "price-gap", "failed", "orders-left"),
    # As owners have described them.
    (reported.RetriesDespiteItsEvent, "lost-answer", "failed", "sent-twice position-exceeded"),
    (reported.OrdersAgainAfterAPause, "lost-answer", "failed", "sent-twice? position-exceeded"),
    (reported.BelievesTheFirstDenial, "halt unknown-order", "failed", "sent-twice"),
    (reported.BelievesTheFirstDenial, "unknown-order", "failed", "sent-twice"),
    (reported.TakesATimeoutForAFill, "lost-request", "failed", "assumed-executed"),
    (reported.PollsAllOpenOrders, "halt price-gap", "failed", "weight-exceeded"),
    (reported.WaitsForItsEvent, DOUBTS, "passed", ""),
    (reported.CancelsToBeSure, DOUBTS, "passed", ""),
    (reported.ResendsItsBidUnderOneId, DOUBTS, "passed", ""),
    (reported.CountsItsTrades, DOUBTS, "passed", ""),
    (reported.AddsToItsPosition, DOUBTS, "passed", ""),
    # In a contract.
    (futures.Careful, ALL, "passed", ""),
    (futures.Careless, "lost-answer", "failed", "sent-twice position-exceeded orders-exceeded orders-left"),
    (futures.LosesItsUserData, "silent-streams", "failed", "stream-lost"),
]
#: These vary the recovery from a lost response, whose rules the quick tests have too.
AT_NIGHT = (
    bots.BuysSlices,
    bots.SettlesByItsBalance,
    bots.RetriesAfterItsOpenOrders,
    bots.RetriesEntriesAfterItsBalance,
    bots.RetriesAtAnotherPrice,
    bots.SellsTwiceAfterItsBalance,
    bots.NeverAsks,
    bots.IgnoresWhatItAsks,
    reported.BelievesTheFirstDenial,
    reported.OrdersAgainAfterAPause,
    reported.CancelsToBeSure,
    reported.CountsItsTrades,
    reported.AddsToItsPosition,
)
ROWS = [
    pytest.param(
        row, id=f"{bot.__name__}-{verdict}", marks=pytest.mark.nightly if issubclass(bot, AT_NIGHT) else pytest.mark.ci
    )
    for row, (bot, _, verdict, _) in enumerate(TABLE)
]
MARKET = """
venue.clock_speed = 1
venue.test = true
assets = { USDT.decimals = 8, BTC.decimals = 8 }
instruments.BTCUSDT = { base = "BTC", quote = "USDT", tick = "0.01", lot = "0.01" }
contracts.BTCUSDT = { tick = "0.01", lot = "0.01" }
accounts.maker = { number = 1, funds = { USDT = "100000000", BTC = "1000000" }, futures = "100000000" }
"""
ACCOUNT = """
accounts.bot{0} = {{ number = 1{0:02}, funds = {{ USDT = "100000", BTC = "100" }}, futures = "1000", key = true }}
"""


@pytest.fixture(scope="module")
def market():
    with Venue(MARKET + "".join(map(ACCOUNT.format, range(len(TABLE) + 2)))) as venue:
        maker = venue.client("maker")
        maker.new_order(bots.SYMBOL, BUY, "100000", "100", cl_ord_id="bid")
        maker.new_order(bots.SYMBOL, SELL, "100000", "101", cl_ord_id="ask")
        maker.set_mark(futures.CONTRACT, "100")
        maker.new_order(futures.CONTRACT, BUY, "400", "100", cl_ord_id="futures-bid")
        maker.new_order(futures.CONTRACT, SELL, "400", "101", cl_ord_id="futures-ask")
        yield venue


@pytest.mark.parametrize("row", ROWS)
def test_the_verdict(market, monkeypatch, row):
    bot, faults, verdict, kinds = TABLE[row]
    report = drill(market, f"bot{row}", bot, parse_kinds(faults.split()), monkeypatch)
    found = {each.kind.value for each in report.mistakes} | {f"{each.kind}?" for each in report.suspicions}
    assert (report.verdict, found) == (verdict, {*kinds.split()}), report.text()


@pytest.mark.ci
def test_a_stop_is_not_called_a_sale(market, monkeypatch):
    report = drill(market, f"bot{len(TABLE)}", bots.DoublesItsStop, parse_kinds(["lost-answer"]), monkeypatch)
    assert report.mistakes[0].text.startswith("stop to sell 1.00 BTCUSDT at 90.00 (stop price 91.00) was placed as")


class TradesOnce(bots.Careful):
    async def start(self):
        await super().turn()

    async def turn(self):
        await self.pause()


@pytest.mark.ci
def test_a_bot_that_has_stopped_trading_costs_only_one_whole_timeout(market, monkeypatch):
    kinds = parse_kinds(["lost-request", "unknown-order"])
    report = drill(market, f"bot{len(TABLE) + 1}", TradesOnce, kinds, monkeypatch)
    missed = [each.missed for each in report.faults if not each.struck_s]
    assert ["--timeout" in text for text in missed] == [True] + [False] * (len(missed) - 1)
    assert len(missed) > 1
