"""Logs that a client waits for a cluster that has not answered yet; the command line shows it."""

import asyncio
import logging
from collections.abc import Generator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Final, Protocol

logger = logging.getLogger(__name__)

#: A shorter wait is not worth a line.
SILENT_S: Final = 1.0


class Contact(Protocol):
    """Anything that knows whether the cluster has answered."""

    has_answered: bool


def waiting(addresses: Sequence[str], cluster: Contact) -> AbstractContextManager[None]:
    """Log one line if the block takes longer than a second, and ``cluster`` has not answered by then."""
    return nullcontext() if cluster.has_answered else _logging_silence(addresses, cluster)


@contextmanager
def _logging_silence(addresses: Sequence[str], cluster: Contact) -> Generator[None]:
    def log() -> None:
        if not cluster.has_answered:
            logger.info("waiting for the cluster at %(addresses)s", {"addresses": ", ".join(addresses)})

    timer = asyncio.get_running_loop().call_later(SILENT_S, log)
    try:
        yield
    finally:
        timer.cancel()
