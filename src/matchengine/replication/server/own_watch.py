"""A watch of a program at its own node, which needs neither a connection nor a session."""

import asyncio
import time
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING

from matchengine.errors import StoppedError
from matchengine.replication.ingress.watches import Update, Watches
from matchengine.replication.server.own_reads import RETRY_S, TEMPORARY_ERRORS

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode


class OwnWatch:
    """One watch among the ``watches`` of ``node``.  It outlasts a time without a leader of up to ``timeout_s``."""

    def __init__(self, node: RaftNode, watches: Watches, timeout_s: float) -> None:
        self._node = node
        self._watches = watches
        self._timeout_s = timeout_s
        self._newest: bytes | None = None
        self._updated_s = time.monotonic()
        self._has_news = asyncio.Event()

    async def answers(self, request: bytes) -> AsyncGenerator[bytes]:
        """The answer to a query now and whenever it changes; a slow reader gets only the newest."""
        with self._node.admission.subscriptions.counted():
            following = asyncio.create_task(self._follow(request))
            following.add_done_callback(lambda _: self._has_news.set())
            shown = None
            try:
                while not following.done():
                    await self._has_news.wait()
                    self._has_news.clear()
                    if self._newest is not None and self._newest != shown:
                        shown = self._newest
                        yield shown
                following.result()
            finally:
                following.cancel()

    async def _follow(self, request: bytes) -> None:
        while not self._node.is_stopping:
            try:
                await self._watches.serve(request, self._take)
            except TEMPORARY_ERRORS:
                if time.monotonic() - self._updated_s > self._timeout_s:
                    raise
            await asyncio.sleep(RETRY_S)
        raise StoppedError(f"node {self._node.config.id} is stopping")

    async def _take(self, update: Update) -> None:
        self._updated_s = time.monotonic()
        if update.answer is not None:
            self._newest = update.answer
            self._has_news.set()
