"""A web gateway and its clients in processes of their own, which do nothing and follow no node between two pieces."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import multiprocessing
import os
import signal
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from benchmarks import web_clients
from benchmarks.cluster import cpu_s
from matchengine.cli.loop import run
from matchengine.cluster.directories import work_directory
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.limits import WebLimits

#: All clients have one address here.
_LIMITS = WebLimits(max_client_weight=0, max_requests=4096, max_client_connections=1000)
_TIMEOUT_S = 60.0
#: Imported once for all processes.
_PRELOADED = [__name__, "matchengine.gateways.web.server", "uvloop"]


class Child:
    """A process on ``processors``, which runs ``function(*arguments, asking)`` and answers each message there."""

    def __init__(self, processors: Iterable[int], function: Callable[..., object], *arguments: object) -> None:
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload(_PRELOADED)
        self._asking, theirs = context.Pipe()
        self._process = context.Process(target=function, args=(*arguments, theirs))
        with theirs:
            self._process.start()
        assert self._process.pid is not None
        self.pid = self._process.pid
        confine([self.pid], processors)

    async def ask(self, message: object = None) -> Any:
        """The answer to a message."""
        self._asking.send(message)
        if not await asyncio.to_thread(self._asking.poll, _TIMEOUT_S):
            raise SystemExit(f"process {self.pid} does not answer")
        return self._asking.recv()

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        """Stop the process while the block runs."""
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def close(self) -> None:
        """End the process."""
        self._process.kill()
        self._process.join()
        self._asking.close()


class Audience:
    """A gateway at ``nodes`` with ``count`` pages and as many other clients of a market; ``stack`` ends them.

    With a count of 0, a client of each kind comes, and leaves again.
    """

    def __init__(
        self, stack: contextlib.ExitStack, processors: Sequence[int], nodes: Sequence[str], symbol: str, count: int
    ) -> None:
        (address,) = free_addresses(1)
        keys = stack.enter_context(work_directory(None)) / "keys"
        self._count = count
        self.gateway = Child(processors, _gateway, address, nodes, keys, symbol, bool(count))
        stack.callback(self.gateway.close)
        self.clients = Child(processors, web_clients.main, address, symbol, count or 1)
        stack.callback(self.clients.close)
        self.pids = {"gateway": self.gateway.pid, **({"clients": self.clients.pid} if count else {})}

    async def begin(self) -> None:
        """Wait until all clients have their streams."""
        await self.got()
        if not self._count:
            self.clients.close()
        await self._rest()

    async def got(self) -> Counter[str]:
        """The bytes, trades and dropped connections of the clients so far."""
        got: Counter[str] = await self.clients.ask()
        return got

    @contextlib.asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Let the gateway run and follow its nodes while the block runs."""
        os.kill(self.gateway.pid, signal.SIGCONT)
        await self.gateway.ask("follow")
        yield
        await self._rest()

    async def _rest(self) -> None:
        await self.gateway.ask("rest")
        os.kill(self.gateway.pid, signal.SIGSTOP)


def _gateway(address: str, nodes: Sequence[str], keys: Path, symbol: str, has_book: bool, asking: Connection) -> None:
    from matchengine.gateways.web.gateway import Settings
    from matchengine.gateways.web.server import listen, serving

    # A gateway that has hung for long warns of its gap.  The trades of the others are counted.
    logging.getLogger("matchengine.gateways.web.shared_feed").setLevel(logging.ERROR)

    async def serve() -> None:
        async with serving(Settings(nodes, KeyFile(keys), limits=_LIMITS), listen(address)) as gateway:
            await asyncio.to_thread(asking.recv)
            feeds = [gateway.trades.get(symbol), gateway.books.get(symbol)]
            if not has_book:
                # It would end by itself within seconds, but this process does not run for so long at a time.
                await feeds.pop().stop()
            while True:
                for feed in feeds:
                    await feed.catch_up()
                    await feed.stop()
                # A node that has answered a later read knows that the streams have ended.
                for _ in nodes:
                    await gateway.reader.depth(symbol, 1)
                asking.send(None)
                await asyncio.to_thread(asking.recv)
                for feed in feeds:
                    feed.start()
                asking.send(None)
                await asyncio.to_thread(asking.recv)

    run(serve())


def confine(pids: Iterable[int], processors: Iterable[int]) -> None:
    """Let all threads of these processes run on these processors only."""
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), processors)


def used_s(pids: Mapping[str, int]) -> dict[str, float]:
    """The processor time of each process so far."""
    return {name: cpu_s([pid]) for name, pid in pids.items()}


@contextlib.contextmanager
def kept_busy(processors: Sequence[int]) -> Iterator[None]:
    """Run a loop on each of these processors whenever nothing else does.

    Processors of a virtual machine may share a core, so that one is slower while the other does any work.
    """
    with contextlib.ExitStack() as stack:
        for processor in processors:
            stack.callback(Child([processor], _spin).close)
        yield


def _spin(_asking: Connection) -> None:
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    parent = os.getppid()
    while os.getppid() == parent:
        sum(range(100_000))
