"""An innocent client that trades on a node while others attack it."""

import asyncio
import itertools
import re
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec
from attacks import Target

from matchengine import DeadlineError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, ExchangeClient

ATTACKS = Path(__file__).with_name("attacks.py")
PAUSE_S = 0.01
NUMBERS = itertools.count(1)


class Observation(msgspec.Struct):
    """Latencies of orders, in milliseconds, and the most memory that the node has had, in MiB."""

    orders: int
    p50_ms: float
    worst_ms: float
    memory_mib: int


def memory_mib(process_id: int) -> int:
    """The most that a process has had in memory, and the same for its children: an engine may have a process."""
    directory = Path(f"/proc/{process_id}")
    children = []
    for thread in directory.glob("task/*"):
        with suppress(OSError):  # the thread has ended
            children += (thread / "children").read_text().split()
    own = int(re.search(r"^VmHWM:\s+(\d+) kB", (directory / "status").read_text(), re.MULTILINE)[1]) // 1024
    return own + sum(memory_mib(int(child)) for child in children)


async def place(client: ExchangeClient, number: int, *, has_jumping_clock: bool) -> list[pb.Report]:
    """A node whose clock has jumped ahead refuses one order as late, and that refusal tells the client the time."""
    order = partial(client.new_order, "ACME", BUY, "1", price="99", cl_ord_id=number)
    if has_jumping_clock:
        with suppress(DeadlineError):
            return await order()
    return await order()


async def observe(
    client: ExchangeClient, target: Target, during: Awaitable[object], *, has_jumping_clock: bool = False
) -> Observation:
    """Place and cancel an order at a time until ``during`` is over, and time each answer."""
    over, taken = asyncio.ensure_future(during), []
    while not over.done():
        number, began = next(NUMBERS), time.perf_counter()
        (placed,) = await place(client, number, has_jumping_clock=has_jumping_clock)
        between = time.perf_counter()
        (cancelled,) = await client.cancel(number)
        taken += [1000 * (between - began), 1000 * (time.perf_counter() - between)]
        assert (placed.exec_type, cancelled.exec_type) == ("0", "4")
        await asyncio.sleep(PAUSE_S)
    await over
    taken.sort()
    return Observation(len(taken), taken[len(taken) // 2], taken[-1], memory_mib(target.process_id))


@asynccontextmanager
async def attacker(
    target: Target, attacks: Sequence[str], seconds: float, prefix: Sequence[str] = ()
) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    """A process that is ready, started by the command ``prefix``; yields the function that lets it attack."""
    command = (*prefix, sys.executable, str(ATTACKS), msgspec.json.encode(target), str(seconds), *attacks)
    process = await asyncio.create_subprocess_exec(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    async def attack() -> None:
        process.stdin.close()
        assert await process.stdout.readline(), "the attacker has failed"

    try:
        await process.stdout.readline()
        yield attack
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
