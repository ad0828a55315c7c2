"""Refuses clients in a process that was forked after its parent had connected; gRPC would crash or hang there."""

from __future__ import annotations

import os

from matchengine.errors import RefusedError

#: The processes in which a client has connected.  Closing it does not help: gRPC's threads may outlive it.
connected = set[int]()


def require_no_inherited_connections() -> None:
    """Raise RefusedError if this process was forked from one that had used a client."""
    if parents := connected - {os.getpid()}:
        raise RefusedError(
            f"this process was forked from process {min(parents)} after that had used a client, and gRPC does not "
            'survive this; use clients only after the fork, or start processes with the method "spawn"'
        )
