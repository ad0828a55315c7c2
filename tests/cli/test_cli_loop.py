"""A command's event loop leaves the signals as it has found them, and logs only errors that matter."""

import asyncio
import signal

import grpc
import pytest

from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP], ids=lambda number: number.name)
def test_no_handler_outlives_its_loop(number):
    async def serve():
        asyncio.get_running_loop().add_signal_handler(number, print)

    def own(*_):
        pass

    before = signal.signal(number, own)
    try:
        run(serve())
        assert signal.getsignal(number) is own
    finally:
        signal.signal(number, before)


def test_a_call_that_outlives_its_loop_is_not_logged_but_other_errors_are(caplog):
    nowhere = free_addresses(1)[0]

    async def leave_a_call():
        channel = grpc.aio.insecure_channel(nowhere)
        waiting = asyncio.ensure_future(channel.wait_for_state_change(grpc.ChannelConnectivity.IDLE))
        await asyncio.sleep(0)
        return channel, waiting

    async def end_that_call(channel):
        async with grpc.aio.insecure_channel(nowhere) as own:
            channel.get_state(try_to_connect=True)
            while (state := own.get_state(try_to_connect=True)) != grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                await own.wait_for_state_change(state)
        asyncio.get_running_loop().call_soon(int, "x")
        await asyncio.sleep(0)

    channel, _ = asyncio.run(leave_a_call())
    run(end_that_call(channel))
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [ValueError]
