"""The books whose pickles are in stored/.  As a program, it adds the pickles of this version."""

import pickle
from pathlib import Path

import matchengine
from matchengine import BUY, SELL, OrderBook

STORED = Path(__file__).with_name("stored")
#: Pickles of ``reporting_book``, from 0.10.0 on.
REPORTING = STORED / "reporting"


def varied_book(**options):
    book = OrderBook("0.05", "0.1", pro_rata=True, **options)
    book.advance_to(7)
    book.limit(SELL, 9, 101, display_quantity=2, cl_ord_id="iceberg", account=1)
    book.limit(SELL, 3, 101, cl_ord_id=5)
    book.limit(BUY, 1.5, 101)
    book.limit(BUY, 4, 99, expire_time=20)
    book.limit(BUY, 1, peg="midpoint", floating=True)
    book.market(SELL, 2, trail="1%")
    book.market(SELL, 1, stop_price=98, partner=book.limit(SELL, 1, 105))
    return book


def reporting_book():
    """It returns floats, and has reports that nobody has taken."""
    return varied_book(floats=True, reports=True)


def sequel(book):
    """What further calls return."""
    return [
        book.time,
        book.open_orders(account=0),
        book.market(SELL, 2),
        book.advance_to(20),
        book.limit(BUY, 20, 105),
        book.depth(),
        len(book),
    ]


if __name__ == "__main__":
    for directory, book in (STORED, varied_book()), (REPORTING, reporting_book()):
        directory.mkdir(exist_ok=True)
        (directory / f"{matchengine.__version__}.pickle").write_bytes(pickle.dumps(book))
