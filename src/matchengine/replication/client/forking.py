"""Guards a process that forks after it has used a client or a node; gRPC would crash or hang in the child."""

from __future__ import annotations

import logging
import os
from functools import cache

from matchengine.errors import RefusedError
from matchengine.util import grpc_forks
from matchengine.util.system import call_before_fork

logger = logging.getLogger(__name__)

#: The processes in which a client has connected or a node has started.  Closing either does not help, because
#: gRPC's threads may outlive it.
_connected = set[int]()


def before_connecting() -> None:
    """Note that this process uses gRPC's threads; raises like :func:`require_no_inherited_connections`."""
    require_no_inherited_connections()
    if not _connected and grpc_forks.VARIABLE not in os.environ:
        call_before_fork(_warn_of_fork_handlers)
    _connected.add(os.getpid())


@cache  # once is enough
def _warn_of_fork_handlers() -> None:
    logger.warning(
        "this process forks after it has used a client or a node, and the child may crash, because grpc was imported "
        "before matchengine; import matchengine first, set %(variable)s=0, "
        'or start processes with the method "spawn"',
        {"variable": grpc_forks.VARIABLE},
    )


def require_no_inherited_connections() -> None:
    """Raise RefusedError if this process was forked from one that had used a client or a node."""
    if parents := _connected - {os.getpid()}:
        raise RefusedError(
            f"this process was forked from process {min(parents)} after that had used a client or a node, and gRPC "
            'does not survive this; use them only after the fork, or start processes with the method "spawn"'
        )
