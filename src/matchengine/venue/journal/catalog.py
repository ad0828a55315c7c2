"""Finds the segments in which a term occurs, without opening each of them.

A catalog is a file with the summaries and the fingerprints of some segments, partition by partition.  It is a copy: a
segment that is in no catalog is asked itself.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from struct import pack
from typing import Final

import msgspec

from matchengine.util.decoded_types import prepared
from matchengine.venue.journal.block_files import JournalDirectory
from matchengine.venue.journal.records import FINGERPRINT_BYTES, PARTITIONS, Summary
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.table import Table

SUFFIX: Final = ".catalog"
#: Segments in a catalog.
MEMBERS: Final = 32


class Catalog:
    """A file of ``disk_bytes`` about ``members``, some of which may be gone.  All methods raise DamageError."""

    def __init__(
        self, directory: JournalDirectory, name: str, members: Sequence[JournalSegment], disk_bytes: int
    ) -> None:
        self._directory, self.name, self.members, self.disk_bytes = directory, name, members, disk_bytes

    @classmethod
    def open(cls, directory: JournalDirectory, name: str) -> Catalog:
        """The catalog in a file, of which only the summaries are read."""
        with directory.open(name) as file:
            members = msgspec.msgpack.decode(file.block(0), type=prepared(list[tuple[Summary, int]]))
            if not members:
                raise ValueError("it has no member")
            return cls(directory, name, [JournalSegment(directory, *member) for member in members], file.size)

    @classmethod
    def write(cls, directory: JournalDirectory, members: Sequence[JournalSegment]) -> Catalog:
        """Write the catalog of segments; raises OSError."""
        summaries = msgspec.msgpack.encode([(member.summary, member.disk_bytes) for member in members])
        partitions = zip(*[member.fingerprints(0, PARTITIONS) for member in members], strict=True)
        blocks = [b"".join((pack(f"<{len(each)}I", *accumulate(map(len, each))), *each)) for each in partitions]
        # No catalog has any of these members yet, so none has this name.
        name = members[0].name.partition(".")[0] + SUFFIX
        return cls(directory, name, members, directory.write(name, [summaries, *blocks]))

    @property
    def last(self) -> Summary:
        """That of its last member."""
        return self.members[-1].summary

    def find(self, wanted: dict[int, list[bytes]]) -> Iterator[JournalSegment]:
        """The members that have any of the fingerprints, which are given by partition."""
        start = 4 * len(self.members)
        with self._directory.open(self.name) as file:
            for number, fingerprints in wanted.items():
                block = file.block(1 + number)
                ends = memoryview(block[:start]).cast("I").tolist() if len(block) >= start else []
                if not ends or ends[-1] != len(block) - start or ends != sorted(ends):
                    raise ValueError(f"partition {number} is not as long as its parts")
                for fingerprint in fingerprints:
                    at = start
                    while (at := block.find(fingerprint, at)) >= 0:
                        member = bisect_right(ends, at - start)
                        yield self.members[member]
                        at = start + ends[member]


def find(
    terms: Iterable[int], catalogs: Iterable[Catalog], parts: Iterable[JournalSegment | Table]
) -> Iterator[JournalSegment | Table]:
    """The tables, and the segments in which any of the hashed terms occurs, and rarely another one.

    A file is read only when the caller gets to it, because most searches end after a few parts.
    """
    wanted = defaultdict[int, list[bytes]](list)
    for term in terms:
        wanted[term % PARTITIONS].append((term >> 32).to_bytes(FINGERPRINT_BYTES, "little"))
    catalog_of = {member.name: catalog for catalog in catalogs for member in catalog.members}
    found = dict[Catalog, set[str]]()

    def has_any(segment: JournalSegment) -> bool:
        if (catalog := catalog_of.get(segment.name)) is None:
            first = min(wanted)
            partitions = segment.fingerprints(first, max(wanted) - first + 1)
            return any(each in partitions[number - first] for number, some in wanted.items() for each in some)
        if catalog not in found:
            found[catalog] = {member.name for member in catalog.find(wanted)}
        return segment.name in found[catalog]

    return (part for part in parts if isinstance(part, Table) or (wanted and has_any(part)))
