"""What an ``async`` callback of ``on_leadership`` may rely on."""

import asyncio

import pytest
from library_nodes import TIMEOUT_S, Cluster, Words

from async_waiting import until
from matchengine import BusyError, NotLeaderError
from matchengine.replication.host.leadership_callbacks import LeadershipCallbacks
from matchengine.replication.server.metrics import MetricsPage


async def test_a_job_sees_every_acknowledged_command_after_a_restart_and_ends_with_its_node(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start()
        node = await cluster.leader()
        for _ in range(20):
            await node.apply("job")
        await node.stop()
        told = []

        async def job(leading):
            told.append(await node.query(Words.count, "job") if leading else "follows")
            try:
                await asyncio.Event().wait()
            finally:
                told.append("ended")

        node = cluster.make("a")
        node.on_leadership(job)
        await node.start()
        await until(lambda: told)
        await node.stop()
        await until(lambda: len(told) == 4)
        assert told == [20, "ended", "follows", "ended"]


@pytest.mark.ci
async def test_a_job_ends_with_its_leadership(tmp_path):
    jobs = asyncio.Queue()

    async def job(leading):
        if leading:
            jobs.put_nowait(asyncio.current_task())
            await asyncio.Event().wait()

    async with Cluster(tmp_path, "ab") as cluster, asyncio.timeout(TIMEOUT_S):
        first, second = cluster.make("a", bootstrap=True), cluster.make("b", bootstrap=False)
        first.on_leadership(job)
        await asyncio.gather(first.start(), second.start())
        task = await jobs.get()
        await first.add_voter("b", second.config.address)
        assert not task.done()
        await first.transfer_leadership("b")
        await until(task.cancelled)


async def test_a_job_that_fails_is_logged_and_the_node_continues(tmp_path, caplog):
    async def payroll(leading):
        raise RuntimeError("out of ink")

    async with Cluster(tmp_path, "a") as cluster:
        node = cluster.make("a")
        node.on_leadership(payroll)
        await node.start()
        await until(lambda: "out of ink" in caplog.text)
        assert "payroll, which has failed" in caplog.text
        assert await node.apply("a") == 1
        assert b"matchengine_leader_jobs_failed 1.0" in await MetricsPage(node._raft).make()


async def test_on_request_a_job_starts_again_after_growing_pauses(tmp_path, caplog):
    errors = [BusyError("a transfer"), NotLeaderError(), asyncio.CancelledError()]

    async def job(leading):
        if errors:
            raise errors.pop()
        if leading:
            await node.apply("job")

    async with Cluster(tmp_path, "a") as cluster:
        node = cluster.make("a")
        node.on_leadership(job, restart=True)
        await node.start()
        await until(lambda: node.machine.counts == {"job": 1})
        page = await MetricsPage(node._raft).make()
    assert [each.args["pause_s"] for each in caplog.records if "again in" in each.msg] == [0.1, 0.2, 0.4]
    assert b"matchengine_leader_jobs_failed 0.0" in page
    assert b"matchengine_leader_job_restarts_total 3.0" in page


async def test_neither_restarts_nor_failures_outlast_their_leadership():
    tasks = []

    async def fails_at_once(leading):
        raise RuntimeError("out of ink")

    async def fails_when_cancelled(leading):
        if leading:
            tasks.append(asyncio.current_task())
            try:
                await asyncio.Event().wait()
            finally:
                raise RuntimeError("cannot clean up")

    callbacks = LeadershipCallbacks("a")
    callbacks.add(fails_at_once)
    callbacks.add(fails_when_cancelled, restart=True)
    callbacks.open()
    callbacks.call(True)
    await until(lambda: tasks and callbacks.failed_jobs == 1)
    callbacks.call(False)
    await until(tasks[0].done)
    assert (callbacks.failed_jobs, callbacks.job_restarts) == (0, 0)


def test_the_annotations_of_a_callback_are_not_evaluated(tmp_path):
    async def job(leading: OnlyForTypeCheckers) -> OnlyForTypeCheckers:  # noqa: F821
        pass

    async def wrong(leading: OnlyForTypeCheckers, other: int) -> None:  # noqa: F821
        pass

    node = Cluster(tmp_path, "a").make("a")
    node.on_leadership(job)
    with pytest.raises(TypeError, match="wrong cannot be called with one argument"):
        node.on_leadership(wrong)


def test_a_callback_without_its_parameter_is_refused_at_once(tmp_path):
    async def job():
        pass

    with pytest.raises(TypeError, match="job cannot be called with one argument"):
        Cluster(tmp_path, "a").make("a").on_leadership(job)
