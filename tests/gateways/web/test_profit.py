"""A ranking for many viewers, and positions that cannot be marked."""

import asyncio

import pytest

from matchengine.errors import GapError, NoLeaderError
from matchengine.gateways.web.desk import profit
from matchengine.gateways.web.desk.profit import Contest
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import journal_pb2
from matchengine.venue.client.reader import ExchangeReader

BOUGHT = {"quantity": "2", "bought": "2", "sold": "0", "cash": "-20"}


class Nodes:
    """Each account has bought 2 at 10 in each of these markets."""

    account, cluster, pages = 1, ClusterIdentity(), staticmethod(ExchangeReader.pages)

    def __init__(self, **markets):
        self.markets, self.readings, self.failure = markets, 0, None
        self.full_readings = 0

    def for_account(self, _account):
        return self

    def listing(self, symbol):
        terms = self.markets[symbol]
        return pb.Instrument(
            instrument=[*self.markets].index(symbol) + 1,
            symbol=symbol,
            tick_size="1",
            lot_size="1",
            assets={"base": symbol, "quote": "USD", "fee_mode": terms.get("fee_mode")},
            delisted=terms.get("is_delisted"),
        )

    async def instruments(self, listed_only=False, with_redeemed=False, after=0):
        self.readings += listed_only
        self.full_readings += not listed_only
        await asyncio.sleep(0)
        if self.failure:
            raise self.failure
        found = [each for each in map(self.listing, self.markets) if not (listed_only and each.delisted)]
        return pb.InstrumentsResponse(instruments=found[after:])

    async def instrument_status(self, symbol, **_):
        listing = self.listing(symbol)
        assert not listing.delisted, "nodes refuse this"
        last = self.markets[symbol].get("last")
        return pb.InstrumentStatusResponse(instrument=listing, rules={"positions": True}, last_price=last)

    async def account_status(self):
        positions = [
            {"symbol": each.symbol, "instrument": each.instrument, "delisted": each.delisted, **BOUGHT}
            for each in map(self.listing, self.markets)
        ]
        return pb.AccountResponse(positions=positions)

    async def past_movements(self, **_query):
        raise GapError("no longer kept")

    async def past_trades(self, symbol, **_query):
        if "trades" not in self.markets[symbol]:
            raise GapError("no longer kept")
        return journal_pb2.TradePage(trades=self.markets[symbol]["trades"])

    async def grants(self):
        return pb.GrantsResponse()


async def test_a_market_that_cannot_be_marked_is_named_and_counts_for_nobody(tmp_path):
    nodes = Nodes(
        A={"last": "11"},
        B={"last": "15", "is_delisted": True},
        C={},
        E={"last": "99", "fee_mode": pb.FEE_MODE_RECEIVED},
    )
    ranking = await Contest(nodes, [1], "", "USD", tmp_path / "keys").ranking()
    assert [row.profit for row in ranking.rows] == ["2"]
    assert ranking.left_out == [
        "B: it has no last price",
        "C: it has no last price",
        "E: its fees in E are no longer in the journal",
        "earlier prices of A: they are no longer in the journal, so its mark is its last price",
    ]


@pytest.mark.parametrize(
    ("trades", "mark"),
    [
        ([("11", "5", False), ("5000", "1", False)], "11"),
        ([("9", "3", False), ("11", "5", False), ("1", "1", False)], "11"),
        ([("11", "5", False), ("12", "6", False)], "12"),
        ([("11", "5", False), ("5000", "900", True)], "11"),
    ],
)
async def test_positions_count_at_the_median_of_the_volume_that_is_not_busted(tmp_path, trades, mark):
    rows = [{"price": price, "quantity": quantity, "busted": busted} for price, quantity, busted in trades]
    ranking = await Contest(Nodes(A={"last": trades[-1][0], "trades": rows}), [1], "", "USD", tmp_path / "k").ranking()
    assert (ranking.marks, ranking.rows[0].profit) == ({"A": mark}, str(2 * int(mark) - 20))


@pytest.mark.parametrize("failure", [None, NoLeaderError("none")])
@pytest.mark.parametrize(("shared_s", "readings"), [(3600, 1), (0, 20)])
async def test_viewers_share_a_ranking_for_a_time_and_also_a_failure(
    tmp_path, monkeypatch, failure, shared_s, readings
):
    monkeypatch.setattr(profit, "_SHARED_S", shared_s)
    monkeypatch.setattr(profit, "_SHARED_TIMES", 0)
    nodes = Nodes(A={"last": "11"})
    nodes.failure = failure

    contest = Contest(nodes, [1], "", "USD", tmp_path / "keys")
    assert [
        each if failure else each.rows[0].profit
        for each in (await asyncio.gather(*(contest.shared_ranking() for _ in range(20)), return_exceptions=True))
    ] == 20 * [failure or "2"]
    assert nodes.readings == readings
    assert nodes.full_readings == (0 if failure else 1)
