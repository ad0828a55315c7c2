"""Sessions that log on together share their calls to the exchange."""

import asyncio

import pytest

from async_waiting import until
from matchengine.gateways.fix.session_log import SessionLog


class Exchange:
    """Notes the size of each call, and answers while ``may_answer`` is set."""

    def __init__(self):
        self.calls = []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self._is_busy = False

    async def change_gateway_sessions(self, changes):
        assert not self._is_busy, "this call would spend its timeout in the client's queue"
        self._is_busy = True
        self.calls.append(len(changes))
        await asyncio.sleep(0)
        await self.may_answer.wait()
        self._is_busy = False
        return [change.session for change in changes]


@pytest.fixture
def exchange():
    return Exchange()


@pytest.fixture
async def log(exchange):
    log = SessionLog(exchange)
    running = asyncio.create_task(log.run())
    yield log
    running.cancel()
    await asyncio.wait([running])


async def test_200_sessions_share_one_call(exchange, log):
    names = [f"S{number}" for number in range(200)]
    claiming = asyncio.gather(*map(log.claim, names))
    assert [session.name for session in await claiming] == names
    assert exchange.calls == [200]


async def test_more_changes_than_fit_one_call_all_go(exchange, log):
    await asyncio.gather(*(log.read(f"S{number}") for number in range(300)))
    assert exchange.calls == [256, 44]


async def test_a_caller_that_gives_up_does_not_end_the_call_of_the_others(exchange, log):
    exchange.may_answer.clear()
    leaving = asyncio.create_task(log.read("A"))
    staying = asyncio.create_task(log.read("B"))
    await until(lambda: exchange.calls)
    leaving.cancel()
    exchange.may_answer.set()
    assert (await staying).name == "B"
    assert exchange.calls == [2]
