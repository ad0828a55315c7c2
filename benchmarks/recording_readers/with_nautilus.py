"""NautilusTrader's loader of DBN and its book, both with the objects of its Rust core."""

from nautilus_trader.adapters.databento.loaders import DatabentoDataLoader
from nautilus_trader.core.nautilus_pyo3 import BookType, OrderBook
from nautilus_trader.model.identifiers import InstrumentId
from reader_costs import print_costs


def read(path):
    instrument = InstrumentId.from_str("ESH4.GLBX")
    deltas = DatabentoDataLoader().from_dbn_file(path, instrument, price_precision=2, as_legacy_cython=False)
    yield
    book = OrderBook(deltas[0].instrument_id, BookType.L3_MBO)
    apply = book.apply_delta
    for delta in deltas:
        apply(delta)
    yield book.best_bid_price(), book.best_ask_price()


if __name__ == "__main__":
    print_costs(read)
