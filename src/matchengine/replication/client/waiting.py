"""Logs that a client waits for a cluster that has not answered yet; the command line shows it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from typing import Final, Protocol

logger = logging.getLogger(__name__)

#: A shorter wait is not worth a line.
SILENT_S: Final = 1.0


class Contact(Protocol):
    """What knows whether a cluster is there."""

    has_answered: bool


@contextmanager
def waiting(addresses: Sequence[str], cluster: Contact) -> Generator[None]:
    """Log one line if the block takes longer than a second, and ``cluster`` has not answered until then."""

    def log() -> None:
        if not cluster.has_answered:
            logger.info("waiting for the cluster at %(addresses)s", {"addresses": ", ".join(addresses)})

    timer = None if cluster.has_answered else asyncio.get_running_loop().call_later(SILENT_S, log)
    try:
        yield
    finally:
        if timer is not None:
            timer.cancel()
