"""``examples/job_queue.py`` and its guide: the machine alone, and twenty workers through kills and a pause."""

import asyncio
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, aclosing

import pytest
import queue_programs
from examples.job_queue import LEASE_MS, Enqueue, Finish, Job, JobQueue, Join, Renew, Tick, work
from library_nodes import TIMEOUT_S, Cluster
from queue_programs import CountingQueue
from tests.docs.page_blocks import ROOT, run_by

from async_waiting import until
from examples import job_queue
from matchengine import MachineClient, RejectedError
from matchengine.cluster.processes import free_addresses
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder
from matchengine.testing import CheckedMachine

START_NS = 1_800_000_000 * 10**9
WORKERS = 20
#: Enough that the renewals of the longest possible run stay below one for each job.
JOBS = 1200


@pytest.fixture
def queue():
    return CheckedMachine(JobQueue(), now_ns=START_NS)


def test_a_delay_is_kept_also_if_the_clock_is_set_back(queue):
    queue.apply(Enqueue("late", delay_s=5))
    queue.apply(Join("ann"), appended_at=START_NS - 60 * 10**9)
    assert queue.advance(4.9) == []
    assert queue.advance(0.1) == [Tick()]
    assert queue.query(JobQueue.job_of, "ann") == Job(1, "late", 1)


def test_a_failing_job_is_retried_ever_later_and_then_given_up(queue):
    queue.apply(Join("ann"))
    queue.apply(Enqueue("bad"))
    for attempt, delay_s in enumerate((1, 2, 4, 8), 2):
        queue.apply(Finish("ann", "no"))
        assert queue.apply(Renew("ann")) is True
        assert queue.advance(delay_s - 0.1) == []
        queue.advance(0.1)
        assert queue.query(JobQueue.job_of, "ann") == Job(1, "bad", attempt, "no")
    queue.apply(Finish("ann", "no"))
    assert queue.query(JobQueue.counts) == {"open": 0, "done": 0, "failed": 1}


def test_a_silent_worker_can_neither_finish_nor_get_a_job(queue):
    queue.apply(Join("busy"))
    queue.apply(Join("idle"))
    queue.apply(Enqueue("mail"))
    with pytest.raises(RejectedError, match="'busy' has joined already"):
        queue.apply(Join("busy"))
    queue.advance(LEASE_MS / 1000 + 2)
    with pytest.raises(RejectedError, match="'busy' has no job"):
        queue.apply(Finish("busy"))
    assert queue.apply(Renew("idle")) is False
    queue.apply(Join("new"))
    assert queue.query(JobQueue.job_of, "new").attempt == 2


@pytest.mark.ci
async def test_the_guide_is_true(tmp_path, monkeypatch, capsys):
    start, unit_test = run_by(__file__, "docs/guides/job-queue.md")
    assert start.text == "python examples/job_queue.py\n"
    monkeypatch.chdir(tmp_path)
    await job_queue.main(*free_addresses(1))
    # On a busy machine, the retry may come after the reminder.
    assert sorted(capsys.readouterr().out.splitlines()) == sorted(start.output.splitlines())
    exec(unit_test.changed({"from job_queue": "from examples.job_queue"}).text, {})
    assert capsys.readouterr().out == unit_test.output


@pytest.mark.ci
def test_the_example_is_short_and_strictly_typed(tmp_path):
    assert len((ROOT / "examples/job_queue.py").read_text().splitlines()) < 200
    command = [sys.executable, "-m", "mypy", "--strict", job_queue.__file__]
    environment = os.environ | {"MYPYPATH": str(ROOT / "src")}
    done = subprocess.run([*command, "--follow-imports=silent"], cwd=tmp_path, env=environment, check=False)
    assert done.returncode == 0


class Forgetful(JobQueue):
    """The job ``forget`` finds its worker's lease ended at the first attempt."""

    def execute(self, command):
        if command == Enqueue("forget"):
            (worker,) = self.running
            self.leases.drop(worker)
            self._end_attempt(worker, "forgotten", self.leases.elapsed_ns)
        return super().execute(command)


@pytest.mark.ci
@pytest.mark.parametrize("is_finishing", [False, True])
async def test_a_worker_that_has_lost_its_lease_joins_again(tmp_path, is_finishing):
    attempts = []
    may_finish = asyncio.Event()

    async def handle(job):
        attempts.append((job.id, job.attempt))
        if len(attempts) == 1:
            await may_finish.wait()

    async with Cluster(tmp_path, "a") as cluster, asyncio.TaskGroup() as tasks:
        (node,) = await cluster.start(machine=Forgetful)
        worker = tasks.create_task(work(cluster.addresses[0], handle))
        await node.apply(Enqueue("first"), forward=True)
        await until(lambda: attempts)
        await node.apply(Enqueue("forget"))
        if is_finishing:
            may_finish.set()
        await until(lambda: node.machine.done == 2)
        worker.cancel()
    assert sorted(attempts) == [(1, 1), (1, 2), (2, 1)]


@pytest.fixture
def start(tmp_path):
    """Starts a process of ``queue_programs``, which is killed after the test."""
    environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "src")])}
    with ExitStack() as stack:

        def run(*arguments):
            command = [sys.executable, queue_programs.__file__, *arguments]
            process = subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield run


async def leader_among(members):
    channels = Channels()
    try:
        address = await LeaderFinder(list(members.values()), channels).find(TIMEOUT_S)
    finally:
        await channels.close()
    return next(name for name in members if members[name] == address)


@pytest.mark.ci
async def test_twenty_workers_finish_each_job_once_through_kills_and_a_pause(start):
    members = dict(zip("abc", free_addresses(3), strict=True))
    addresses = ",".join(members.values())
    nodes = {name: start("node", name, addresses) for name in members}
    handled = []
    permits = asyncio.Semaphore(0)

    async def handle(job):
        await permits.acquire()
        handled.append((job.id, job.attempt))

    async def let_run(count):
        """Returns in the middle of these jobs, so that the next fault meets commands in flight."""
        halfway = len(handled) + count // 2
        for _ in range(count):
            permits.release()
        await until(lambda: len(handled) >= halfway)

    client = MachineClient(CountingQueue, addresses, timeout_s=TIMEOUT_S)
    async with asyncio.timeout(2 * TIMEOUT_S), client, asyncio.TaskGroup() as tasks:
        doomed = start("worker", addresses)
        await asyncio.gather(*(client.apply(Enqueue(f"job {number}")) for number in range(JOBS)))
        orphan = int(await asyncio.to_thread(doomed.stdout.readline))
        workers = [tasks.create_task(work(addresses, handle)) for _ in range(WORKERS)]

        await let_run(JOBS // 3)
        leader = await leader_among(members)
        await let_run(JOBS // 6)
        doomed.kill()
        nodes[leader].kill()
        nodes[leader].wait()
        nodes[leader] = start("node", leader, addresses)

        await let_run(JOBS // 3)
        for node in nodes.values():
            node.send_signal(signal.SIGSTOP)
        await asyncio.sleep(LEASE_MS / 1000 + 2)
        for node in nodes.values():
            node.send_signal(signal.SIGCONT)

        await let_run(JOBS // 6)
        async with aclosing(client.watch(CountingQueue.counts)) as all_counts:
            while (counts := await anext(all_counts))["open"]:
                pass
        commands, expired = await client.query(CountingQueue.history)
        for worker in workers:
            worker.cancel()

    assert counts == {"open": 0, "done": JOBS, "failed": 0}
    assert sorted(handled) == [(job_id, 2 if job_id == orphan else 1) for job_id in range(1, JOBS + 1)]
    assert expired == 1, "only the killed worker has lost its lease"
    assert commands["Join"] == WORKERS + 1
    assert sum(commands.values()) <= 3 * JOBS
