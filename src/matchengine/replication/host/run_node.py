"""Runs a node as the main task of a process, and tunes that process for it.

Rules of this file.  All changes that a node makes to its interpreter or process are made here.  A node that is embedded
in a user's program, and started without :func:`run_node`, changes nothing.
"""

import asyncio
import gc
import logging
import os
import signal
import socket
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from matchengine.util import system

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

#: How long a thread waits before it forces another to release the interpreter lock.  On a busy node, the default of 5
#: ms would delay the completion of every disk write.
_SWITCH_INTERVAL_S: Final = 0.0005
_GC_THRESHOLDS: Final = (20_000, 5, 2000)


async def run_node(node: RaftNode, reload: Callable[[], None] | None = None) -> None:
    """Start ``node`` and serve until SIGTERM or Ctrl-C; raises any error that prevents the start or stops the node.

    SIGHUP calls ``reload``, if there is one.
    """
    tune_interpreter()
    system.keep_freed_memory()
    system.allow_files()
    await node.start()
    logger.info("node %(node)s runs at %(address)s", {"node": node.config.id, "address": node.config.address})
    loop = asyncio.get_running_loop()
    stops: list[asyncio.Task[None]] = []

    def stop() -> None:
        tell_manager(STOPPING)
        stops.append(loop.create_task(node.stop()))

    system.on_signals((signal.SIGINT, *system.TERMINATE_SIGNALS), stop)
    if reload is not None:
        system.on_signals(system.RELOAD_SIGNALS, reload)
    tell_manager(READY)
    calm_the_collector()
    await node.wait_stopped()


# --- tuning --------------------------------------------------------------------------------


def tune_interpreter() -> None:
    """Switch threads more often, and log at DEBUG instead of ERROR when a response's caller has disconnected."""
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    logging.getLogger("grpc._cython.cygrpc").addFilter(_without_lost_answers)


def _without_lost_answers(record: logging.LogRecord) -> bool:
    error = record.exc_info[1] if record.exc_info else None
    if type(error).__name__ != "ExecuteBatchError":  # the class is in a compiled gRPC module that has no type stubs
        return True
    # The client cancelled the call, or its deadline passed, while the response was being sent.  gRPC logs an error
    # unless it has noticed the end of the call before.
    logger.debug("a response could not be sent, the caller has disconnected: %(error)s", {"error": record.getMessage()})
    return False


def calm_the_collector() -> None:
    """Make garbage collections of the oldest generation rare, because they visit every order in every book.

    All current objects are excluded from collection.  The hot path creates no reference cycles.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


# --- service manager -----------------------------------------------------------------------
# Tells systemd when this process is ready, and when it is stopping (``sd_notify``).

READY: Final = "READY=1"
STOPPING: Final = "STOPPING=1"


def tell_manager(state: str) -> None:
    """Send ``state`` to the service manager; does nothing if none has started this process."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    place = f"\0{address[1:]}" if address.startswith("@") else address
    try:
        with system.unix_socket(socket.SOCK_DGRAM) as manager:
            manager.sendto(state.encode(), place)
    except OSError as error:  # the node must run and stop all the same
        fields = {"state": state, "address": address, "error": error.strerror or error}
        logger.warning("the service manager cannot be told %(state)s at %(address)s: %(error)s", fields)
