"""Tells systemd how the start of this process goes (``sd_notify``)."""

from __future__ import annotations

import logging
import os
import socket
from typing import Final

logger = logging.getLogger(__name__)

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
