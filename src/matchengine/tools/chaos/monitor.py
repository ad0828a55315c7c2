"""Asks for metrics and readiness, as Prometheus and Kubernetes do.  Both make work for the nodes during faults."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from matchengine.tools.chaos.pace import pace

MONITORING_PORT: Final = 9101

_EVERY_S: Final = 10.0
_ANSWER_S: Final = 5.0
#: How a process responds after an exception that it did not expect.
_FAILED: Final = b"HTTP/1.1 500"


class Monitor:
    """Polls the hosts of ``nodes`` and ``gateways``, which may be down or not ready, but must not fail."""

    def __init__(self, nodes: Iterable[str], gateways: Iterable[str]) -> None:
        self.problems: set[str] = set()
        self._targets = [(host, path) for host in nodes for path in ("/metrics", "/readyz")]
        self._targets += [(host, "/readyz") for host in gateways]

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await asyncio.gather(*(self._ask(host, path) for host, path in self._targets))
            await pace(_EVERY_S)

    async def _ask(self, host: str, path: str) -> None:
        with contextlib.suppress(OSError):
            async with asyncio.timeout(_ANSWER_S):
                reader, writer = await asyncio.open_connection(host, MONITORING_PORT)
                with contextlib.closing(writer):
                    if not writer.is_closing():  # uvloop would raise an error
                        writer.write(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                    response = await reader.read()
            if response.startswith(_FAILED):
                self.problems.add(f"{path} of {host} failed with status 500")
