"""Lets orders end by time while no commands arrive, which would do it on their way."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.layout import BATCH_HEADER, KIND_ORDERS, VERSION
from matchengine.replication.admission.looks import next_look
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.server.sessions import draw_session_id, sessions_of
from matchengine.replication.sessions import SessionStatus
from matchengine.v1.exchange_pb2 import SubmitRequest
from matchengine.venue.server.node_exchange import engine_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

_INTERVAL_S: Final = 0.25
_NOTHING: Final = BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 0)


async def end_orders(node: RaftNode) -> None:
    """While this node leads, write an empty batch whenever an order should have ended; until cancelled."""
    engine, requests = engine_of(node), SessionRequests(node, sessions_of(node))
    changed = asyncio.Event()
    node.on_leadership(lambda _: changed.set())
    while True:
        await next_look(_INTERVAL_S)
        if not node.is_leader:
            changed.clear()
            await changed.wait()
            continue
        if not (node.machine_is_readable and 0 < engine.next_end() <= time.time_ns()):
            continue
        with contextlib.suppress(MatchEngineError):  # the next turn or the next leader tries again
            opened = await requests.open("matchengine order endings", draw_session_id)
            if opened.status is SessionStatus.OK:
                await (await requests.propose(SubmitRequest(session_id=opened.value, sequence=1), _NOTHING))
                await requests.close(opened.value)
