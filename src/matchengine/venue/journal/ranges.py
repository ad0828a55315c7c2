"""Sets of log entries, as ranges.  Every result is sorted, and none of its ranges is empty or touches another."""

from collections.abc import Iterable
from typing import NamedTuple, Protocol


class Bounds(Protocol):
    """A range of entries, also as a gap or as a message."""

    @property
    def after(self) -> int:
        """The index before its first entry."""

    @property
    def until(self) -> int:
        """The index of its last entry."""


class Range(NamedTuple):
    """See :class:`Bounds`."""

    after: int
    until: int


type Ranges = tuple[Range, ...]


def union(*sets: Iterable[Bounds]) -> Ranges:
    """The entries that are in any of the sets."""
    found = list[Range]()
    for after, until in sorted((each.after, each.until) for some in sets for each in some):
        if found and after <= found[-1].until:
            found[-1] = Range(found[-1].after, max(found[-1].until, until))
        elif after < until:
            found.append(Range(after, until))
    return tuple(found)


def difference(some: Iterable[Bounds], others: Iterable[Bounds]) -> Ranges:
    """The entries of ``some`` that are not in ``others``."""
    left = union(some)
    for cut in union(others):
        left = union(
            (Range(each.after, min(each.until, cut.after)) for each in left),
            (Range(max(each.after, cut.until), each.until) for each in left),
        )
    return left


def intersection(some: Iterable[Bounds], others: Iterable[Bounds]) -> Ranges:
    """The entries that are in both sets."""
    whole = union(some)
    return difference(whole, difference(whole, others))
