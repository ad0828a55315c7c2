"""What a program loads for its first order book."""

import subprocess
import sys

from matchengine.exchange.matching_engine import IS_COMPILED

PROGRAM = """
import sys
from matchengine import BUY, SELL, OrderBook
book = OrderBook()
book.limit(BUY, 1, 1)
book.limit(SELL, 1, 1)
print(*sys.modules)
"""
#: Each would add much to the time of the import.
NOT_NEEDED = {"asyncio", "google.protobuf", "grpc", "hashlib", "matchengine.replication", "numpy", "pandas"}


def test_a_first_book_loads_nothing_large_that_it_does_not_need():
    loaded = set(subprocess.check_output([sys.executable, "-c", PROGRAM], text=True).split())
    assert loaded & NOT_NEEDED == set()
    needs_reference_book = not IS_COMPILED
    assert ("matchengine.exchange.reference" in loaded) == needs_reference_book
