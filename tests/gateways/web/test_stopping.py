"""A gateway that stops answers every request that it has begun, on every transport."""

import asyncio
import json
from contextlib import AsyncExitStack

import pytest
from running_gateway import WebCaller
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import serving as server
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server import connection
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import listen, serving
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.gateway_reader import GatewayReader

REQUESTS = {
    "ws-api/v3": {"id": 1, "method": "exchangeInfo"},
    "ws": {"id": 1, "method": "SUBSCRIBE", "params": ["acme@trade"]},
}


async def rest_of(socket):
    """The messages up to the closing frame, and its code."""
    messages = []
    try:
        while True:
            messages.append(json.loads(await socket.recv()))
    except ConnectionClosed:
        return messages, socket.close_code


@pytest.mark.parametrize("is_in_time", [True, False], ids=["the cluster answers", "the time is up"])
@pytest.mark.ci
async def test_each_request_in_flight_gets_its_result_or_an_error(tmp_path, monkeypatch, is_in_time):
    begun = asyncio.Queue()
    may_answer = asyncio.Event()

    async def markets(_reader, _query):
        begun.put_nowait(None)
        await may_answer.wait()
        return pb.InstrumentsResponse()

    monkeypatch.setattr(GatewayReader, "markets", markets)
    monkeypatch.setattr(WebGateway, "keep_to_cluster", lambda _gateway: asyncio.sleep(0))
    monkeypatch.setattr(server, "_TIMEOUT_S", 60 if is_in_time else 0)
    monkeypatch.setattr(connection, "_LAST_WORDS_S", 60)
    (address,) = free_addresses(1)
    async with asyncio.timeout(60), AsyncExitStack() as running:
        await running.enter_async_context(serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listen(address)))
        idle = await connect(f"ws://{address}/ws-api/v3")
        sockets = [await connect(f"ws://{address}/{path}") for path in REQUESTS]
        for socket, request in zip(sockets, REQUESTS.values(), strict=True):
            await socket.send(json.dumps(request))
        by_rest = asyncio.create_task(asyncio.to_thread(WebCaller(tmp_path, address).get, "/api/v3/exchangeInfo"))
        for _ in range(3):
            await begun.get()
        stopping = asyncio.create_task(running.aclose())
        assert await rest_of(idle) == ([], 1012)
        if is_in_time:
            may_answer.set()
        ((answer,), code), ((confirmation,), code_of_streams) = [await rest_of(socket) for socket in sockets]
        codes = [(await by_rest).get("code"), answer.get("error", {}).get("code"), confirmation["error"]["code"]]
        await stopping
    assert (code, code_of_streams) == (1012, 1012)
    assert codes == ([None, None, -1121] if is_in_time else [-1007] * 3)
