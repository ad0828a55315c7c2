"""The text of client order ids, for the latest orders and for all open orders.

The engine identifies an order by a number, but reports must echo the ClOrdID that the client sent.  This table maps the
numbers back to their texts, and evicts old entries to bound its size.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator

from matchengine.exchange.client_ids import FIRST_TEXT, REMEMBERED, unpack_texts


class Texts:
    """The texts by account and number, in eviction order: oldest first, but a text that was spared moves to the end."""

    def __init__(self) -> None:
        self._texts: OrderedDict[tuple[int, int], str] = OrderedDict()

    def __iter__(self) -> Iterator[tuple[int, str]]:
        """All texts as (account, text) pairs, in eviction order."""
        return ((account, text) for (account, _), text in self._texts.items())

    def get(self, account: int, number: int) -> str:
        """The text of a client id, or "" if the id is a plain number or its text is not known."""
        return self._texts.get((account, number), "") if number >= FIRST_TEXT else ""

    def add(self, records: bytes, find: Callable[[int, int], object]) -> bool:
        """Add texts, and evict old ones for which ``find`` returns no open order.

        Returns False, and changes nothing, if the records are malformed.
        """
        found = unpack_texts(records)
        if found is None:
            return False
        texts = self._texts
        for name, text in found:
            texts[name] = text
            texts.move_to_end(name)
        # Visit at most two old texts for each new one.  That bounds the work, and lets eviction keep up even if some of
        # the old texts belong to open orders.
        for _ in range(min(len(texts) - REMEMBERED, 2 * len(found))):
            name, text = texts.popitem(last=False)
            if find(*name):
                texts[name] = text
        return True

    def load(self, records: bytes) -> Iterator[None]:
        """Load one block of a snapshot, yielding after each text; ValueError for an invalid or repeated text."""
        found = unpack_texts(records)
        before = len(self._texts)
        for name, text in found or ():
            self._texts[name] = text
            yield
        if found is None or len(self._texts) != before + len(found):
            raise ValueError("snapshot: a block has an invalid or repeated client id")
