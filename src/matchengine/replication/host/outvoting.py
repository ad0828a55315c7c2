"""Decides from checksums whether a majority has outvoted a replica.

Rule of this file: a majority counts only if its members agree with each other at every point that they have in common.
If agreement at one point were enough, a machine that draws random numbers could have each replica outvoted at a
different point, and the whole cluster would stop.
"""

from collections.abc import Mapping
from itertools import combinations
from typing import NamedTuple

from matchengine.replication.raft.types import ServerId


class Point(NamedTuple):
    """The position and kind of a checksum; points sort by their position in the log."""

    at: int
    kind: str


type Checksums = Mapping[Point, bytes]


class Verdict(NamedTuple):
    """The voters of ``majority`` have one checksum at ``point``, and the judged replica has another."""

    point: Point
    majority: tuple[ServerId, ...]


def differences(one: Checksums, other: Checksums) -> list[Point]:
    """The points at which both have a checksum, but not the same; the earliest first."""
    return sorted(point for point in one.keys() & other.keys() if one[point] != other[point])


def outvoted(own: Checksums, witnesses: Mapping[ServerId, Checksums], voter_count: int) -> Verdict | None:
    """The earliest point at which a majority outvotes ``own``, or None.  ``witnesses`` are the comparable voters."""
    quorum = voter_count // 2 + 1
    for point in sorted(own):
        dissenters = [member for member, theirs in witnesses.items() if theirs.get(point, own[point]) != own[point]]
        for majority in combinations(sorted(dissenters), quorum):
            is_divided = any(differences(witnesses[one], witnesses[other]) for one, other in combinations(majority, 2))
            if not is_divided:
                return Verdict(point, majority)
    return None
