"""A cluster of the library that deletes and replaces its files while it runs: late_member.py ADDRESS ADDRESS.

Windows refuses both for a file that is open.  The program ends when both members have the whole state after a restart.
"""

import asyncio
import sys
from contextlib import suppress
from pathlib import Path
from random import Random

from matchengine import HASHICORP, BusyError, Machine, Node, NodeConfig, SnapshotPolicy

#: Together they fill more than a segment of the log, which cannot compress random text.
COMMANDS = 400
COMMAND_BYTES = 60_000


class Letters(Machine[str, int]):
    total: int = 0

    def execute(self, text: str) -> int:
        self.total += len(text)
        return self.total


def new_node(name, address, *, bootstrap=False):
    config = NodeConfig(
        name,
        address,
        name,
        bootstrap=bootstrap,
        timing=HASHICORP,
        snapshots=SnapshotPolicy(entries=50),
        trailing_entries=2,
    )
    return Node(config, Letters())


async def catch_up(node):
    while True:
        with suppress(BusyError):  # while the node restores a snapshot
            _, total = await node.examine(lambda: node.machine.total)
            if total == COMMANDS * COMMAND_BYTES:
                return
        await asyncio.sleep(0.1)


async def main(first_address, late_address):
    chance = Random(1)
    async with new_node("first", first_address, bootstrap=True) as first:
        [first_segment] = Path("first/log").glob("*.log")  # noqa: ASYNC240 - the program has nothing else to do
        async with first.client() as client:
            for _ in range(COMMANDS):
                await client.apply(chance.randbytes(COMMAND_BYTES // 2).hex())
        while first_segment.exists():  # noqa: ASYNC110 - the node has no event for it
            await asyncio.sleep(0.1)
        async with new_node("late", late_address) as late:
            await first.add_nonvoter("late", late_address)
            await catch_up(late)
    async with new_node("first", first_address) as first, new_node("late", late_address) as late:
        await catch_up(first)
        await catch_up(late)


asyncio.run(main(*sys.argv[1:]))
