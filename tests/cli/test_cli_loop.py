"""A command's event loop leaves the signals as it has found them."""

import asyncio
import signal

import pytest

from matchengine.cli.loop import run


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
