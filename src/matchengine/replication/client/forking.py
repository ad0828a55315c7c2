"""Refuses clients in a process that was forked while its parent had connections; gRPC would crash or hang there."""

from __future__ import annotations

import os
from collections import Counter

from matchengine.errors import RefusedError

#: How many clients have connections, by process id.  A child inherits its parent's count.
connected = Counter[int]()


def require_no_inherited_connections() -> None:
    """Raise RefusedError if this process was forked from one in which a client was open."""
    for process, clients in tuple(connected.items()):
        if clients and process != os.getpid():
            raise RefusedError(
                f"this process was forked from process {process} while a client was open there, and gRPC does not "
                'survive that; open clients only after the fork, or start processes with the method "spawn"'
            )
