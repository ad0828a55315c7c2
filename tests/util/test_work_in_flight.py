"""Stopping the work in flight cancels only the work, and leaves the cancellations of a caller alone."""

import asyncio
import gc
import weakref

import pytest

from matchengine.util.work_in_flight import WorkInFlight, as_completed, wait_until_done


async def test_stopped_work_is_cancelled_in_a_task_that_continues():
    work = WorkInFlight()

    async def call():
        with pytest.raises(asyncio.CancelledError):
            await work.run(work.run(asyncio.Event().wait()))
        return await work.run(asyncio.sleep(0, "later work"))

    caller = asyncio.create_task(call())
    await asyncio.sleep(0)
    await asyncio.gather(work.stop(), work.stop())
    assert await caller == "later work"
    assert not caller.cancelling()


async def test_a_caller_that_is_cancelled_as_well_stays_cancelled():
    work = WorkInFlight()
    caller = asyncio.create_task(work.run(asyncio.Event().wait()))
    await asyncio.sleep(0)
    caller.cancel()
    await work.stop()
    assert (caller.cancelled(), caller.cancelling()) == (True, 1)


@pytest.mark.parametrize("wait", [wait_until_done, lambda futures: next(as_completed(futures))])
async def test_a_task_that_is_cancelled_in_a_wait_is_freed_without_the_collector(wait):
    async def work():
        never = asyncio.get_running_loop().create_future()
        try:
            await wait([never])
        finally:
            never.cancel()

    gc.disable()
    try:
        task = asyncio.create_task(work())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await asyncio.sleep(0)
        freed = weakref.ref(task)
        del task
        assert freed() is None
    finally:
        gc.enable()
