"""Single orders through one FIX gateway and through one web gateway.

The clients do little more than write and count, because they share the cores with what they measure.
"""

from __future__ import annotations

import asyncio
import hmac
import json
import re
import subprocess
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

from benchmarks.cluster import NEEDS_GO, Plan, Rows, has_go_programs, running_cluster
from benchmarks.flow import SYMBOL
from benchmarks.single_orders import Caller, closed_loop
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import ChildProcess, free_addresses
from matchengine.gateways.fix.codec import frame, pack
from matchengine.gateways.fix.times import format_time

_COMMAND = (sys.executable, "-m", "matchengine.cli.main")
#: ExecType New, which every accepted order gets once.
_NEW = b"\x01150=0\x01"
_Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@asynccontextmanager
async def _gateway(
    *arguments: str, backend: ClusterEngine = ClusterEngine.MATCHENGINE
) -> AsyncIterator[Callable[[], Awaitable[_Connection]]]:
    """A gateway before new nodes; gives a function that connects to it as soon as it listens."""
    (address,) = free_addresses(1)
    writers = []

    async def connect() -> _Connection:
        while gateway.running:
            try:
                reader, writer = await asyncio.open_connection(*address.split(":"))
            except ConnectionRefusedError:
                await asyncio.sleep(0.05)
            else:
                writers.append(writer)
                return reader, writer
        raise RuntimeError(f"the gateway has ended: {gateway.last_words()}")

    async with running_cluster(backend) as (cluster, _):
        command = [*_COMMAND, *arguments, "--listen", address, "--addresses", ",".join(cluster.addresses)]
        gateway = ChildProcess("gateway", command, cluster.nodes[0].log.with_name("gateway.log"))
        gateway.start()
        try:
            yield connect
        finally:
            gateway.kill()
            for writer in writers:
                writer.close()


class _FixSession(asyncio.Protocol):
    """Takes over a connection, and logs on."""

    def __init__(self, name: str, connection: _Connection) -> None:
        self._transport = connection[1].transport
        self._transport.set_protocol(self)
        self._header = [(49, name), (56, "MATCHENGINE")]
        self._in_flight: deque[asyncio.Future[None]] = deque()
        self._sequence = 0
        self._rest = b""
        self.logged_on = asyncio.Event()
        self._send("A", (98, 0), (108, 30), (141, "Y"))

    def _send(self, kind: str, *fields: tuple[int, object]) -> None:
        self._sequence += 1
        now = format_time(time.time_ns())
        fields += ((60, now),) if kind == "D" else ()
        self._transport.write(frame(kind, pack([*self._header, (34, self._sequence), (52, now), *fields])))

    def order(self, number: int) -> asyncio.Future[None]:
        self._send("D", (11, f"o{number}"), (55, SYMBOL), (54, 2 - number % 2), (38, 1), (40, 2), (44, 100), (59, 1))
        self._in_flight.append(asyncio.get_running_loop().create_future())
        return self._in_flight[-1]

    def data_received(self, data: bytes) -> None:
        self.logged_on.set()
        # A read may end in the middle of the field.
        data = self._rest + data
        self._rest = data[1 - len(_NEW) :]
        for _ in range(data.count(_NEW)):
            self._in_flight.popleft().set_result(None)


@asynccontextmanager
async def _fix_callers(backend: ClusterEngine) -> AsyncIterator[list[Caller]]:
    accounts = range(1, 101)
    options = (f"--session=S{account}={account}" for account in accounts)
    async with _gateway("fix", *options, backend=backend) as connect:
        sessions = [_FixSession(f"S{account}", await connect()) for account in accounts]
        await asyncio.gather(*(session.logged_on.wait() for session in sessions))
        yield [session.order for session in sessions]


async def fix(plan: Plan) -> Rows:
    """From a NewOrderSingle to its first ExecutionReport."""
    async with _fix_callers(ClusterEngine.MATCHENGINE) as callers:
        yield "1 session, 1 order in flight", await closed_loop(plan, callers[:1])
        yield "100 sessions, 1 order in flight each", await closed_loop(plan, callers)
        yield "100 sessions, 32 orders in flight each", await closed_loop(plan, callers * 32)
    result = NEEDS_GO
    if has_go_programs():
        async with _fix_callers(ClusterEngine.HASHICORP) as callers:
            result = await closed_loop(plan, callers * 32)
    yield "the same, HashiCorp backend", result


async def web(plan: Plan) -> Rows:
    """From a signed ``POST /api/v3/order`` to its response."""
    with work_directory(None) as directory:
        keys = f"--keys={directory / 'keys.json'}"
        key = json.loads(
            await asyncio.to_thread(subprocess.check_output, [*_COMMAND, "access", "key", "1", keys, "--json"])
        )
        async with _gateway("web", keys, "--max-client-weight=0") as connect:
            callers = [partial(_post_order, key, await connect()) for _ in range(32)]
            many = await closed_loop(plan, callers)
            yield "1 connection", await closed_loop(plan, callers[:1])
            yield "32 connections", many


async def _post_order(key: dict[str, str], connection: _Connection, number: int) -> None:
    reader, writer = connection
    query = f"symbol={SYMBOL}&side={'BUY' if number % 2 else 'SELL'}&type=LIMIT&timeInForce=GTC&quantity=1&price=100"
    query += f"&timestamp={time.time_ns() // 10**6}&newClientOrderId=o{number}"
    signature = hmac.digest(key["secret"].encode(), query.encode(), "sha256").hex()
    request = f"POST /api/v3/order?{query}&signature={signature} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
    writer.write(f"{request}X-MBX-APIKEY: {key['apiKey']}\r\n\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    body = await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", head)[1]))
    if not head.startswith(b"HTTP/1.1 200"):
        raise RuntimeError(f"order {number} was refused: {body.decode()}")
