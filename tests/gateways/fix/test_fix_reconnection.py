"""A gateway that has lost the cluster looks for it again without a pause in which it could miss a leader."""

import asyncio

from matchengine.errors import NoLeaderError
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from shifted_loop import on_shifted_loop


@on_shifted_loop
async def test_the_next_attempt_does_not_wait_until_the_old_session_is_closed(monkeypatch):
    loop = asyncio.get_running_loop()
    opened_s = []
    closed = []
    may_close = asyncio.Event()

    class SlowToClose:
        async def __aenter__(self):
            opened_s.append(loop.time())

        async def __aexit__(self, *_):
            await may_close.wait()
            closed.append(self)

    class WithoutLeader(SlowToClose):
        async def __aenter__(self):
            await asyncio.get_running_loop().takes(10)
            raise NoLeaderError("no leader")

    monkeypatch.setattr(gateway_module, "GatewayClient", lambda *_, **__: SlowToClose())
    monkeypatch.setattr(gateway_module, "ExchangeClient", lambda *_, **__: WithoutLeader())
    running = asyncio.create_task(FixGateway(GatewayConfig("", "X", {}, "")).run())
    for seconds in (0, 10, 0):
        await loop.passes(seconds)
    running.cancel()
    may_close.set()
    await asyncio.wait([running])
    assert opened_s == [0, 10]
    assert len(closed) == 2
