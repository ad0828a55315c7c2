"""The identity of a cluster: a random number that tells it from all others, and from its own restored backups."""

from __future__ import annotations

import secrets


def new_identity() -> int:
    """64 random bits, but not 0, which stands for none."""
    return 1 + secrets.randbelow(2**64 - 1)
