"""The session for orders while the cluster has no leader, and what callers are told of it."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.v1 import exchange_pb2 as pb
from matchengine.web import order_session
from matchengine.web.api_errors import ApiError
from matchengine.web.call import Call
from matchengine.web.order_methods import cancel_all
from matchengine.web.order_session import OrderSession
from matchengine.web.parameters import Parameters


class Client:
    """Opens when there is a leader, and gets no answers."""

    has_leader = asyncio.Event()
    sent = 0

    def __init__(self, *_addresses, **_options):
        pass

    async def __aenter__(self):
        await self.has_leader.wait()

    async def apply(self, _commands):
        Client.sent += 1
        await asyncio.Event().wait()


def test_no_order_is_sent_after_its_caller_has_given_up(monkeypatch):
    monkeypatch.setattr(order_session, "ExchangeClient", Client)
    monkeypatch.setattr(order_session, "TIMEOUT_S", 0)

    async def use():
        session = OrderSession(["a:1"], "")

        async def codes():
            sending = (session.send(pb.Command()) for _ in range(3))
            async with asyncio.timeout(10):
                return [error.code for error in await asyncio.gather(*sending, return_exceptions=True)]

        assert (await codes(), Client.sent) == ([-1001] * 3, 0), "also those that waited for the first one"
        Client.has_leader.set()
        assert (await codes(), Client.sent) == ([-1007] * 3, 3)
        with pytest.raises(ApiError, match="unable to process"):
            await session.send(pb.Command(), asyncio.get_running_loop().time() - 1)
        assert Client.sent == 3, "its caller has given up while something else was awaited"

    asyncio.run(use())


@pytest.mark.parametrize(
    ("reports", "code"), [([pb.Report(exec_type="9", reason="ACCOUNT_NOT_GRANTED")], -2015), ([], -2011)]
)
def test_a_refused_cancellation_of_all_orders_tells_why(reports, code):
    async def market(symbol):
        return SimpleNamespace(symbol=symbol)

    async def open_orders(_symbol, **_options):
        return []

    async def send(_command, _deadline_s):
        return pb.SubmitResponse(reports=reports)

    gateway = SimpleNamespace(
        market=market,
        feed_of=lambda _call: SimpleNamespace(open_orders=open_orders),
        orders=SimpleNamespace(send=send),
    )
    with pytest.raises(ApiError) as caught:
        asyncio.run(cancel_all(gateway, Call(Parameters({"symbol": "ACME"}), 7)))
    assert caught.value.code == code
