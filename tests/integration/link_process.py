"""Slow links in a process of their own, so that they do not stand still while a test computes."""

import asyncio
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from subprocess import PIPE

from benchmarks.slow_link import SlowLink

ROOT = Path(__file__).resolve().parents[2]


@asynccontextmanager
async def links_to(targets, round_trip_s):
    """The address of a link for each of the ``targets``."""
    command = [sys.executable, "-m", "tests.integration.link_process", str(round_trip_s), *targets]
    process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, stdin=PIPE, stdout=PIPE)
    try:
        yield (await process.stdout.readline()).decode().split()
    finally:
        process.stdin.close()
        await process.wait()


async def serve(round_trip_s, targets):
    """Print the addresses of the links, and carry their data until the input ends."""
    async with AsyncExitStack() as stack:
        links = [await stack.enter_async_context(SlowLink(target, round_trip_s)) for target in targets]
        print(*(link.address for link in links), flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(serve(float(sys.argv[1]), sys.argv[2:]))
