"""A digest that tells whether another node runs a different version, whose checksums may legitimately differ.

It covers only what determines how states and results are encoded.  The more it covered, the more often a diverged
replica would be mistaken for a different version.
"""

from hashlib import sha256
from typing import Final

import msgspec

from matchengine.replication.machines.shapes import Description
from matchengine.replication.sessions import SessionMachine

_DIGEST_BYTES: Final = 8


def program_digest(machine: SessionMachine) -> bytes:
    """A digest of the newest feature levels and, for a :class:`matchengine.Machine`, its types and msgspec version."""
    parts: list[object] = [str(machine.newest_levels)]
    if machine.codec is not None:
        parts.append(msgspec.__version__)
        parts += map(_layout, machine.codec.comparable.descriptions)
        if machine.codec.omits_start_values:
            # The previous release adds these words, and replicas are compared only if their digests are equal.
            parts.append("writes changed start values")
    return sha256(repr(parts).encode()).digest()[:_DIGEST_BYTES]


def _layout(description: Description) -> object:
    """The JSON form of a type, without the names of its classes and without defaults."""
    classes = [
        (each.tag, each.is_array, [(field.name, field.type, field.may_be_omitted) for field in each.fields])
        for each in description.classes
    ]
    return description.type, classes
