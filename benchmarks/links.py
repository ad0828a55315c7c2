"""A slow link to each of several servers: python -m benchmarks.links ROUND_TRIP_S TARGET...

It prints the addresses of the links in one line, and runs until its standard input ends.
"""

import asyncio
import sys
from contextlib import AsyncExitStack

from benchmarks.slow_link import SlowLink


async def _serve(round_trip_s: str, *targets: str) -> None:
    async with AsyncExitStack() as stack:
        links = [await stack.enter_async_context(SlowLink(target, float(round_trip_s))) for target in targets]
        print(*(link.address for link in links), flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    # Not on uvloop, whose timers can fire early and would shorten the delay.
    asyncio.run(_serve(*sys.argv[1:]))
