"""The checksums of a book, with which a client compares its own book."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Final

#: How many levels of each side count.
LEVELS: Final = 10
#: How many orders of each side count at most, because a level may have a million, and each change needs a checksum.
ORDERS: Final = 100


def book_checksum(asks: Iterable[tuple[str, str]], bids: Iterable[tuple[str, str]]) -> int:
    """CRC-32 of the best levels, each (price, quantity) as decimal strings, best price first.

    The text consists of the asks, then the bids: of each level the price and the quantity, without the decimal point
    and without zeros in front.  This is how Kraken publishes its books (guide "Spot WebSockets v2: Book Checksum").
    """
    text = "".join(number.replace(".", "").lstrip("0") for side in (asks, bids) for level in side for number in level)
    return zlib.crc32(text.encode())


def queue_checksum(asks: Iterable[tuple[str, str]], bids: Iterable[tuple[str, str]]) -> int:
    """The same of the orders at the best levels, in the order in which they trade, so that it proves their places.

    Orders after those that count may follow.  Kraken publishes its books by order in this way (guide "Spot WebSockets
    v2: Level3 Checksum").
    """
    return book_checksum(_that_count(asks), _that_count(bids))


def _that_count(orders: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    levels = groupby(islice(orders, ORDERS), itemgetter(0))
    return chain.from_iterable(level for _, level in islice(levels, LEVELS))
