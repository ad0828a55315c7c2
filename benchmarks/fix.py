"""Single orders through one FIX gateway.

The clients do little more than write and count, because they share the cores with what they measure.
"""

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from benchmarks.cluster import NEEDS_GO, Plan, Rows, compared_rows, has_go_programs, running_cluster
from benchmarks.flow import SYMBOL
from benchmarks.gateways import running_gateway
from benchmarks.loops import Caller, closed_loop
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.gateways.fix.codec import frame, pack
from matchengine.gateways.fix.times import format_time

#: ExecType New, which every accepted order gets once.
_NEW = b"\x01150=0\x01"


class _Session(asyncio.Protocol):
    """Logs on as soon as it is connected."""

    def __init__(self, name: str) -> None:
        self._header = [(49, name), (56, "MATCHENGINE")]
        self._in_flight: deque[asyncio.Future[None]] = deque()
        self._sequence = 0
        self._rest = b""
        self.logged_on = asyncio.Event()

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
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
async def sessions(
    count: int, backend: ClusterEngine = ClusterEngine.MATCHENGINE, release: Release = THIS
) -> AsyncIterator[list[Caller]]:
    """A caller for each session of a new gateway and new nodes.  A caller can have several orders in flight."""
    async with running_cluster(backend, release=release) as (cluster, client):
        await client.close()  # its keep-alives would be work for the nodes
        async with sessions_at(cluster, count, release) as callers:
            yield callers


@asynccontextmanager
async def sessions_at(cluster: LocalCluster, count: int, release: Release = THIS) -> AsyncIterator[list[Caller]]:
    """As :func:`sessions`, at nodes that are running.  The accounts are numbered from 1."""
    accounts = range(1, count + 1)
    options = (f"--session=S{account}={account}" for account in accounts)
    with running_gateway(cluster, release, "fix", *options) as gateway:
        connected = [await gateway.connect(partial(_Session, f"S{account}")) for account in accounts]
        await asyncio.gather(*(session.logged_on.wait() for session in connected))
        yield [session.order for session in connected]


async def _loads(plan: Plan, release: Release) -> dict[str, Figures]:
    async with sessions(100, release=release) as callers:
        return {
            "1 session, 1 order in flight": await closed_loop(plan, callers[:1]),
            "100 sessions, 1 order in flight each": await closed_loop(plan, callers),
            "100 sessions, 32 orders in flight each": await closed_loop(plan, callers * 32),
        }


async def orders(plan: Plan) -> Rows:
    """From a NewOrderSingle to its first ExecutionReport."""
    for row in (await compared_rows(plan, partial(_loads, plan))).items():
        yield row
    result = NEEDS_GO
    if has_go_programs():
        async with sessions(100, ClusterEngine.HASHICORP) as callers:
            result = await closed_loop(plan, callers)
    yield "100 sessions, 1 order in flight each, HashiCorp backend", result
