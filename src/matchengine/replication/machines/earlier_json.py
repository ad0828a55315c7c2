"""A command's JSON as earlier releases of a program may have written it, before fields with defaults were added."""

import re
from collections.abc import Iterator
from functools import reduce
from itertools import chain, combinations, islice
from typing import Final

import msgspec

from matchengine.replication.machines.shapes import Description

#: Each variant takes time, and is one more chance that the checksum of another command matches.
_MAX_VARIANTS: Final = 64


def earlier_json(data: bytes, description: Description) -> Iterator[bytes]:
    """Variants of ``data`` without some of the fields that have their defaults, the likeliest first."""
    defaults = dict.fromkeys(
        msgspec.json.encode(field.name) + b":" + field.default.encode()
        for each in description.classes
        for field in each.fields
        if field.default
    )
    # New fields are usually the last of their class.
    members = [member for member in reversed(defaults) if member in data]
    counts = range(1, len(members) + 1)
    last_ones = (members[:count] for count in counts)
    any_others = (chosen for count in counts for chosen in islice(combinations(members, count), 1, None))
    for omitted in islice(chain(last_ones, any_others), _MAX_VARIANTS):
        yield reduce(_without, omitted, data)


def _without(data: bytes, member: bytes) -> bytes:
    pattern = re.escape(member)
    data = re.sub(rb",%b(?=[,}])" % pattern, b"", data)
    return re.sub(rb"\{%b(?:,|(?=}))" % pattern, b"{", data)
