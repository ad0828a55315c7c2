"""Sessions that log on together share their calls to the exchange."""

import asyncio

import pytest

from async_waiting import until
from matchengine.errors import RefusedError
from matchengine.gateways.fix.session_log import SessionLog


class Exchange:
    """Notes the size of each call, and answers while ``may_answer`` is set, by the level at the call's arrival."""

    def __init__(self):
        self.has_level = True
        self.calls = []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self._is_busy = False

    async def change_gateway_sessions(self, changes):
        assert not self._is_busy, "this call would spend its timeout in the client's queue"
        self._is_busy = True
        self.calls.append(len(changes))
        is_refused = not self.has_level and any(change.session.cluster for change in changes)
        await asyncio.sleep(0)
        await self.may_answer.wait()
        self._is_busy = False
        if is_refused:
            raise RefusedError("this needs a higher feature level")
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


@pytest.mark.parametrize("has_level", [True, False])
async def test_200_sessions_share_one_probe_whose_refusal_fails_no_claim(exchange, log, has_level):
    exchange.has_level = has_level
    names = [f"S{number}" for number in range(200)]
    asking = asyncio.gather(*(log.can_name_cluster() for _ in names))
    claiming = asyncio.gather(*map(log.claim, names))
    assert await asking == [has_level] * 200
    assert [session.name for session in await claiming] == names
    assert exchange.calls == [200, 1]


async def test_more_changes_than_fit_one_call_all_go(exchange, log):
    await asyncio.gather(*(log.read(f"S{number}") for number in range(300)))
    assert exchange.calls == [256, 44]


async def test_a_caller_after_an_upgrade_gets_no_older_refusal_and_later_callers_need_no_probe(exchange, log):
    exchange.has_level = False
    exchange.may_answer.clear()
    before = asyncio.create_task(log.can_name_cluster())
    await until(lambda: exchange.calls)
    exchange.has_level = True
    after = asyncio.create_task(log.can_name_cluster())
    await asyncio.sleep(0)
    exchange.may_answer.set()
    assert (await before, await after, await log.can_name_cluster()) == (False, True, True)
    assert exchange.calls == [1, 1]


async def test_a_caller_that_gives_up_does_not_end_the_probe_of_the_others(exchange, log):
    exchange.may_answer.clear()
    leaving = asyncio.create_task(log.can_name_cluster())
    staying = asyncio.create_task(log.can_name_cluster())
    await until(lambda: exchange.calls)
    leaving.cancel()
    exchange.may_answer.set()
    assert await staying
    assert exchange.calls == [1]
