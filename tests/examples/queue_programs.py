"""The processes of the job queue's test: ``node NAME ADDRESSES``, and a ``worker ADDRESSES`` that never finishes."""

import asyncio
import sys

from examples.job_queue import JobQueue, work

from matchengine import Node, NodeConfig, query


class CountingQueue(JobQueue):
    """The example's machine, which also counts what the test asserts."""

    commands: dict[str, int] = {}
    expired: int = 0

    def execute(self, command):
        name = type(command).__name__
        self.commands[name] = self.commands.get(name, 0) + 1
        holders = len(self.leases)
        result = super().execute(command)
        self.expired += max(0, holders - len(self.leases))
        return result

    @query
    def history(self) -> tuple[dict[str, int], int]:
        return self.commands, self.expired


async def hang(job):
    print(job.id, flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["node", name, addresses]:
            members = dict(zip("abc", addresses.split(","), strict=True))
            asyncio.run(Node(NodeConfig(name, members[name], name, members=members), CountingQueue()).run())
        case ["worker", addresses]:
            asyncio.run(work(addresses, hang))
