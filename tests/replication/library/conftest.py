"""Runs scenarios on a cluster of the library's own nodes."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
from library_nodes import TIMEOUT_S, Cluster


@pytest.fixture
def play(tmp_path):
    """Runs ``scenario(cluster)`` and stops what still runs."""

    def run(scenario, ids="a"):
        async def playing():
            async with asyncio.timeout(TIMEOUT_S):
                cluster = Cluster(tmp_path, ids)
                try:
                    await scenario(cluster)
                finally:
                    with contextlib.suppress(Exception):
                        await cluster.stop()

        asyncio.run(playing())

    return run
