"""``data.order_flow`` and ``OrderBook.replay``."""

from reader_costs import print_costs

from matchengine import OrderBook, data


def read(path):
    table = data.order_flow(path)
    yield
    book = OrderBook()
    book.replay(table)
    yield book.best_bid, book.best_ask


if __name__ == "__main__":
    print_costs(read)
