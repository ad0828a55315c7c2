"""hftbacktest's converter of DBN, and a backtest without orders."""

from hftbacktest import BacktestAsset, HashMapMarketDepthBacktest
from hftbacktest.data.utils.databento import convert
from reader_costs import print_costs

_TICK = 0.25
_DAY_NS = 86_400 * 10**9
#: What ``elapse`` returns after the last event.
_END_OF_DATA = 1


def read(path):
    events = convert(path, symbol=None)
    yield
    asset = BacktestAsset().data(events).tick_size(_TICK).lot_size(1).l3_fifo_queue_model()
    backtest = HashMapMarketDepthBacktest([asset])
    if (result := backtest.elapse(_DAY_NS)) != _END_OF_DATA:
        raise RuntimeError(f"hftbacktest has stopped with the result {result}")
    depth = backtest.depth(0)
    yield depth.best_bid, depth.best_ask


if __name__ == "__main__":
    print_costs(read)
