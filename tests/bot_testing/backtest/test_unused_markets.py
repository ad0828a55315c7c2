"""A market that has rested shows a bot the same as one that has not."""

import itertools
import json

import pytest
from tests.bot_testing.backtest.played_by_hand import backtest, walk, write_candles
from websockets.sync.client import connect

from matchengine.venue.server.node_exchange import engine_of
from tiers import nightly

pytestmark = pytest.mark.ci


def first_levels(run):
    path = "public/ws" if run.market.file.contract_asset else "ws"
    with connect(f"{run.venue.ws_url}/{path}/ethusdt@depth5") as socket:
        run.wait(seconds=1)
        event = json.loads(socket.recv(10))
    return event.get("bids") or event["b"]


PRODUCTS = ("spot", "futures")
FIRST_USES = {
    "book": lambda run: run.read("depth", symbol="ETHUSDT", limit=5)["bids"],
    "all prices": lambda run: [(each["bidPrice"], each["askPrice"]) for each in run.read("ticker/bookTicker")],
    "candles": lambda run: [row[:5] for row in run.read("klines", symbol="ETHUSDT", interval="1m")],
    "order": lambda run: run.order("BUY", "1", symbol="ETHUSDT") and run.venue.fills("alice")[0].price,
    "stream": first_levels,
    "report": lambda run: run.venue.run(run.unused.wake_all()) or run.report().results.buy_and_hold[-1],
}


def play(directory, is_futures, first_use, *, rests):
    """What the first use shows, and how many orders the venue has had before it."""
    files = [write_candles(directory / f"{name}.csv", walk(12, 3000, 3)) for name in ("BTCUSDT", "ETHUSDT")]
    with backtest(*files, is_futures=is_futures) as run:
        run.unused = run.venue.rest_unused_markets()
        if not rests:
            run.venue.run(run.unused.wake_all())
        for _ in range(20):
            run.wait(seconds=13)
            run.read("ticker/price", symbol="BTCUSDT")
        _, orders, _ = engine_of(run.venue._venue.node).totals()
        return first_use(run), orders


#: Each case starts two venues, so the products take turns, and the night has the other combinations.
IN_CI = [*zip(itertools.cycle(PRODUCTS), FIRST_USES, strict=False)]
AT_NIGHT = [case for case in itertools.product(PRODUCTS, FIRST_USES) if case not in IN_CI]


@pytest.mark.parametrize(("product", "use"), [*IN_CI, *nightly(AT_NIGHT)])
def test_its_first_use(tmp_path, product, use):
    is_futures = product == "futures"
    seen, orders = play(tmp_path, is_futures, FIRST_USES[use], rests=True)
    seen_without_rest, orders_without_rest = play(tmp_path, is_futures, FIRST_USES[use], rests=False)
    assert seen == seen_without_rest != []
    assert orders < 0.65 * orders_without_rest
