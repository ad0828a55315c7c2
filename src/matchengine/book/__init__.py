"""An order book in your own process, and what its methods take and return.

In the types, ``Value`` is ``Decimal``, or ``float`` in a book with ``floats=True``.
"""

from matchengine.book.arguments import BookRules, BookTerms
from matchengine.book.order_book import OrderBook
from matchengine.book.records import Depth, Order, PriceLevel, Replay, Report, Trade, Uncrossing

__all__ = [
    "BookRules",
    "BookTerms",
    "Depth",
    "Order",
    "OrderBook",
    "PriceLevel",
    "Replay",
    "Report",
    "Trade",
    "Uncrossing",
]
