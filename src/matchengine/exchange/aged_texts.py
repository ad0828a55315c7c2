"""Texts in the order of their age, in many small dictionaries: none of them ever takes long to grow or to search."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, TypeAlias

#: An account and the number of a text.
Key: TypeAlias = tuple[int, int]

#: So many texts that came after each other are in one dictionary.
_SPAN: Final = 1024
_SHARDS: Final = 256
#: A dictionary keeps its room when entries go, so one that has lost most of them is copied at these sizes.
_COPIED_AT: Final = (256, 64, 16, 4, 1)


class AgedTexts:
    """The oldest text can be taken out again and again.

    With a single dictionary that would take longer and longer, because the search for its first entry begins at those
    that are gone.
    """

    def __init__(self) -> None:
        #: By number, the oldest first.
        self._spans: dict[int, dict[Key, bytes]] = {0: {}}
        self._newest = 0
        #: No span before this one has any text.
        self._oldest = 0
        #: The span of each text, by the lowest bits of its number.
        self._places: list[dict[Key, int]] = [{} for _ in range(_SHARDS)]
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, key: Key) -> bool:
        return key in self._places[key[1] % _SHARDS]

    def get(self, key: Key) -> bytes:
        """The text, or an empty one."""
        place = self._places[key[1] % _SHARDS].get(key)
        return b"" if place is None else self._spans[place][key]

    def add(self, texts: Iterable[tuple[Key, bytes]]) -> None:
        """Add texts as the newest ones, also those that are here already."""
        shards, newest = self._places, self._newest
        span = self._spans[newest]
        for key, text in texts:
            places = shards[key[1] % _SHARDS]
            if key in places:
                self._remove(key, places[key])
            if len(span) == _SPAN:
                self._newest = newest = newest + 1
                self._spans[newest] = span = {}
            span[key] = text
            places[key] = newest
            self._count += 1

    def take_oldest(self, count: int) -> list[tuple[Key, bytes]]:
        """Remove so many texts, of which there are enough; returns them, the oldest first."""
        taken: list[tuple[Key, bytes]] = []
        shards = self._places
        while len(taken) < count:
            # Not the first entry of ``_spans``: the search for it would begin at those that are gone.
            while not (span := self._spans.get(self._oldest)):
                self._oldest += 1
            some = [*islice(span.items(), count - len(taken))]
            for key, _ in some:
                del span[key], shards[key[1] % _SHARDS][key]
            self._tidy(self._oldest, len(some))
            taken += some
        return taken

    def spans(self) -> Iterator[list[tuple[Key, bytes]]]:
        """All texts, the oldest first, some at a time."""
        return (list(span.items()) for span in self._spans.values())

    def _remove(self, key: Key, place: int) -> None:
        del self._spans[place][key]
        self._tidy(place, 1)

    def _tidy(self, place: int, removed: int) -> None:
        """Note that a span has lost so many texts."""
        span = self._spans[place]
        self._count -= removed
        # The newest dictionary stays, because the next text comes into it.
        if place == self._newest:
            return
        if not span:
            del self._spans[place]
        elif any(len(span) <= size < len(span) + removed for size in _COPIED_AT):
            self._spans[place] = dict(span)
