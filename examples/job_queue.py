"""A job queue with delays, retries and leases, whose state is in ./queue-data: python examples/job_queue.py"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from heapq import heappop, heappush
from typing import Annotated
from uuid import uuid4

from msgspec import Meta, Struct, field

from matchengine import Leases, Machine, MachineClient, Node, NodeConfig, RejectedError, Returns, query, timer

LEASE_MS = 20_000
MAX_ATTEMPTS = 5
SECOND_NS = 1_000_000_000


class Job(Struct):
    """``attempt`` tells a watch that the same worker has got the same job again."""

    id: int
    payload: str
    attempt: int = 0
    error: str | None = None


class Enqueue(Struct, Returns[int], tag=True):
    """Add a job that starts after ``delay_s``.  Returns its id."""

    payload: str
    delay_s: Annotated[float, Meta(ge=0, le=365 * 24 * 3600)] = 0


class Renew(Struct, Returns[bool], tag=True):
    """Renew the worker's lease.  Returns False if the lease has ended."""

    worker: str


class Join(Struct, Returns[None], tag=True):
    """Give a new worker a lease, and let it wait for a job."""

    worker: str


class Finish(Struct, Returns[None], tag=True):
    """Report the outcome of the worker's job, and let the worker wait for the next one."""

    worker: str
    error: str | None = None


class Tick(Struct, Returns[None], tag=True):
    """The command of the timers."""


type Command = Enqueue | Renew | Join | Finish | Tick


class JobQueue(Machine[Command, int | bool | None]):
    """Assigns each job that is due to the worker that has waited longest."""

    last_id: int = 0
    #: A heap of the jobs without a worker: when each is due, its id, and the job.
    waiting: list[tuple[int, int, Job]] = field(default_factory=list)
    running: dict[str, Job] = field(default_factory=dict)
    idle: list[str] = field(default_factory=list)
    leases: Leases[str] = field(default_factory=Leases)
    done: int = 0
    failed: list[Job] = field(default_factory=list)

    def execute(self, command: Command) -> int | bool | None:
        now_ns = self.leases.pass_time(self.entry)
        result = None
        match command:
            case Enqueue(payload, delay_s):
                result = self.last_id = self.last_id + 1
                heappush(self.waiting, (now_ns + round(delay_s * SECOND_NS), result, Job(result, payload)))
            case Renew(worker):
                result = self.leases.renew(worker, self.entry)
            case Join(worker):
                if worker in self.leases:
                    raise RejectedError(f"worker: {worker!r} has joined already; choose a new name")
                self.leases.grant(worker, LEASE_MS, self.entry)
                self.idle.append(worker)
            case Finish(worker, error):
                if worker not in self.running:
                    raise RejectedError(f"worker: {worker!r} has no job; if its lease has ended, join again")
                self._end_attempt(worker, error, now_ns)
                self.idle.append(worker)
            case Tick():
                for worker in self.leases.expire(self.entry):
                    if worker in self.running:
                        self._end_attempt(worker, "the worker's lease has ended", now_ns)
                    else:
                        self.idle.remove(worker)
        while self.idle and self.waiting and self.waiting[0][0] <= now_ns:
            _, _, job = heappop(self.waiting)
            job.attempt += 1
            self.running[self.idle.pop(0)] = job
        return result

    def _end_attempt(self, worker: str, error: str | None, now_ns: int) -> None:
        job = self.running.pop(worker)
        job.error = error
        if error is None:
            self.done += 1
        elif job.attempt < MAX_ATTEMPTS:
            heappush(self.waiting, (now_ns + SECOND_NS * 2 ** (job.attempt - 1), job.id, job))
        else:
            self.failed.append(job)

    @timer
    def next_check(self) -> tuple[int, Tick] | None:
        return self.leases.next_check(Tick())

    @timer
    def next_start(self) -> tuple[int, Tick] | None:
        # Without an idle worker, the next Finish or Join starts the job.
        return (self.leases.log_time_ns(self.waiting[0][0]), Tick()) if self.idle and self.waiting else None

    @query
    def job_of(self, worker: str) -> Job | None:
        return self.running.get(worker)

    @query
    def counts(self) -> dict[str, int]:
        return {"open": len(self.waiting) + len(self.running), "done": self.done, "failed": len(self.failed)}


async def work(addresses: str, handle: Callable[[Job], Awaitable[None]]) -> None:
    """Handle one job after the other, until cancelled.  A job is retried if ``handle`` raises."""

    async def take_jobs(worker: str) -> None:
        async for job in client.watch(JobQueue.job_of, worker):
            if job is not None:
                error = None
                try:
                    await handle(job)
                except Exception as failure:  # noqa: BLE001 - the queue decides about a retry
                    error = repr(failure)[:1000]
                await client.apply(Finish(worker, error))

    # With this timeout, calls wait through an outage, and the session makes each command take effect once.
    async with MachineClient(JobQueue, addresses, timeout_s=600) as client:
        while True:
            worker = uuid4().hex
            await client.apply(Join(worker))
            try:
                async with asyncio.TaskGroup() as tasks:
                    taking = tasks.create_task(take_jobs(worker))
                    while await client.apply(Renew(worker)):  # noqa: ASYNC110 - a heartbeat, not a poll
                        await asyncio.sleep(LEASE_MS / 1000 / 3)
                    taking.cancel()
            except* RejectedError:
                pass  # a Finish has found the lease ended before a Renew did


async def main(address: str = "127.0.0.1:7001") -> None:
    async def send_mail(job: Job) -> None:
        print(f"{job.payload}, attempt {job.attempt}")
        if job.payload == "invoice" and job.attempt == 1:
            raise ConnectionError("the mail server is down")

    config = NodeConfig("a", address, "queue-data", bootstrap=True)
    async with Node(config, JobQueue()) as node, node.client() as client, asyncio.TaskGroup() as tasks:
        worker = tasks.create_task(work(address, send_mail))
        await client.apply(Enqueue("welcome"))
        await client.apply(Enqueue("invoice"))
        await client.apply(Enqueue("reminder", delay_s=3))
        async for counts in client.watch(JobQueue.counts):
            if not counts["open"]:
                print(counts)
                break
        worker.cancel()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
