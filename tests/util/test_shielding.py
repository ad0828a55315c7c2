"""Shielded work goes on without its caller, and its late error is not logged."""

import asyncio
import gc

import pytest

from matchengine.errors import BusyError
from matchengine.util.shielding import shield, shielded


async def test_a_waiter_gets_the_result_the_error_or_the_cancellation_of_the_work():
    succeeding, failing, cancelled = works = [asyncio.Future() for _ in range(3)]
    waiters = [shielded(work) for work in works]
    succeeding.set_result(7)
    failing.set_exception(BusyError("later"))
    cancelled.cancel()
    await asyncio.wait(waiters)
    assert waiters[0].result() == 7
    assert waiters[1].exception() is failing.exception()
    assert waiters[2].cancelled()


@pytest.mark.parametrize("protect", [shielded, shield])
@pytest.mark.parametrize("turns_until_error", range(4))
async def test_an_error_after_the_caller_has_given_up_is_not_logged(protect, turns_until_error):
    work = asyncio.Future()
    waiter = asyncio.ensure_future(protect(work))
    await asyncio.sleep(0)
    waiter.cancel()
    for _ in range(turns_until_error):
        await asyncio.sleep(0)
    work.set_exception(BusyError("later"))
    await asyncio.wait([work, waiter])
    assert waiter.cancelled()
    del work, waiter
    gc.collect()  # an error that asyncio would log fails the test
