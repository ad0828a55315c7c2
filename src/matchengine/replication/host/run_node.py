"""Runs a node as the main task of a process."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import logging
import os
import signal
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from matchengine.replication.admission.connection_limit import allow_files

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode


logger = logging.getLogger(__name__)

_GC_THRESHOLDS: Final = (20_000, 5, 2000)
#: glibc's numbers of the parameters, and the largest value that it accepts for the second.
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_KEPT_BYTES: Final = 64 * 1024 * 1024
_LARGEST_KEPT_BYTES: Final = 32 * 1024 * 1024


async def run_node(node: RaftNode, reload: Callable[[], None] | None = None) -> None:
    """Start ``node`` and serve until SIGTERM or Ctrl-C; raises the error that kept or stopped it from serving.

    SIGHUP calls ``reload``, if there is one.
    """
    keep_freed_memory()
    allow_files()
    await node.start()
    logger.info("node %(node)s runs at %(address)s", {"node": node.config.id, "address": node.config.address})
    loop = asyncio.get_running_loop()
    stops: list[asyncio.Task[None]] = []

    def stop() -> None:
        tell_manager(STOPPING)
        stops.append(loop.create_task(node.stop()))

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop)
    if reload is not None:
        loop.add_signal_handler(signal.SIGHUP, reload)
    tell_manager(READY)
    calm_the_collector()
    await node.wait_stopped()


def calm_the_collector() -> None:
    """Make garbage collections of the oldest generation rare, because they visit every order in every book.

    All current objects are excluded from collection.  The hot path creates no reference cycles.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


def keep_freed_memory() -> None:
    """Let the C library keep up to 64 MiB of freed memory, in each of its arenas, for the next answers and snapshots.

    Otherwise it returns large pieces to the system at once.  The page faults of new ones take several times as long as
    the copying for which they are needed.
    """
    library = ctypes.CDLL(None)
    if hasattr(library, "mallopt"):  # only glibc has it
        library.mallopt(_M_TRIM_THRESHOLD, _KEPT_BYTES)
        library.mallopt(_M_MMAP_THRESHOLD, _LARGEST_KEPT_BYTES)


# --- service manager -----------------------------------------------------------------------
# Tells systemd how the start of this process goes (``sd_notify``).

READY: Final = "READY=1"
STOPPING: Final = "STOPPING=1"


def tell_manager(state: str) -> None:
    """Send ``state`` to the service manager; does nothing if none has started this process."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    place = f"\0{address[1:]}" if address.startswith("@") else address
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.sendto(state.encode(), place)
    except OSError as error:  # the node must run and stop all the same
        fields = {"state": state, "address": address, "error": error.strerror or error}
        logger.warning("the service manager cannot be told %(state)s at %(address)s: %(error)s", fields)
