"""Order book checksums, with which a client verifies its local copy of a book."""

import zlib
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Final

#: The number of price levels per side that a checksum covers.
LEVELS: Final = 10
#: The most orders per side that a checksum covers: a price level may have a million, and every update needs a checksum.
ORDERS: Final = 100


def book_checksum(asks: Iterable[tuple[str, str]], bids: Iterable[tuple[str, str]]) -> int:
    """CRC-32 of all the given price levels, each (price, quantity) as decimal strings, best price first.

    The checksummed text has the asks, then the bids: each level's price and quantity, without the decimal point and
    leading zeros.  This is Kraken's method (guide "Spot WebSockets v2: Book Checksum").
    """
    text = "".join(number.replace(".", "").lstrip("0") for side in (asks, bids) for level in side for number in level)
    return zlib.crc32(text.encode())


def queue_checksum(asks: Iterable[tuple[str, str]], bids: Iterable[tuple[str, str]]) -> int:
    """CRC-32 of the individual orders at the best price levels, in priority order, which verifies queue positions.

    Orders beyond the first LEVELS price levels, or the first ORDERS orders, are ignored.  This is Kraken's method for
    its order-by-order books (guide "Spot WebSockets v2: Level3 Checksum").
    """
    return book_checksum(_that_count(asks), _that_count(bids))


def _that_count(orders: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    levels = groupby(islice(orders, ORDERS), itemgetter(0))
    return chain.from_iterable(level for _, level in islice(levels, LEVELS))
