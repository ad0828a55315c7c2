"""When a run has to restart the gateway of the clients that resend their orders."""

import json
from random import Random
from types import SimpleNamespace

import pytest

from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.tools.chaos.beliefs import Beliefs
from matchengine.tools.chaos.resenders import Resenders
from matchengine.tools.chaos.web_answers import WebAnswer

FILLED = WebAnswer(200, json.dumps({"orderId": 1, "status": "FILLED", "executedQty": "1"}))
UNAVAILABLE = WebAnswer()


@pytest.fixture
def gateway():
    return SimpleNamespace(pid=1, answer=FILLED)


@pytest.fixture
def resenders(gateway, monkeypatch):
    made = Resenders([ApiKey(key="key", secret="secret", account=7)], gateway, ["A"], Beliefs(), Random(1))
    monkeypatch.setattr(made, "_send_together", lambda orders: [gateway.answer] * len(orders))
    return made


async def test_a_gateway_is_restarted_only_when_it_has_confirmed_an_order(gateway, resenders):
    gateway.answer = UNAVAILABLE
    await resenders._send_burst()
    assert not resenders.needs_restart
    gateway.answer = FILLED
    await resenders._send_burst()
    assert resenders.needs_restart


async def test_a_restarted_gateway_is_left_alone_before_and_after_it_answers_a_resent_order(gateway, resenders):
    await resenders._send_burst()
    gateway.pid += 1
    for gateway.answer in (UNAVAILABLE, FILLED, FILLED):
        await resenders._send_burst()
        assert not resenders.needs_restart
