"""An event loop whose time the test moves."""

import asyncio

import pytest

from grpc_loop import GrpcLoop


class ShiftedLoop(GrpcLoop):
    """Time passes when the test says so."""

    now = 0.0

    def time(self):
        return self.now

    async def passes(self, seconds):
        self.now += seconds
        for _ in range(5):
            await asyncio.sleep(0)

    async def runs(self, work, step_s=0.1):
        """Let time pass in steps until ``work`` has ended, and return its result."""
        task = asyncio.ensure_future(work)
        for _ in range(1000):
            if task.done():
                return task.result()
            await self.passes(step_s)
        task.cancel()
        raise AssertionError(f"the work has not ended within {1000 * step_s:g} s")

    async def takes(self, seconds):
        """For a stand-in: returns when the test has let this much time pass."""
        has_passed = asyncio.Event()
        self.call_later(seconds, has_passed.set)
        await has_passed.wait()


#: Runs an async test on such a loop.
on_shifted_loop = pytest.mark.parametrize(
    "anyio_backend", [pytest.param(("asyncio", {"loop_factory": ShiftedLoop}), id="shifted")]
)
