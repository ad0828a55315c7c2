"""Founds a cluster days ago, and lets its flows trade until now, so that it opens with candles.

The past consists of ordinary entries.  The founder runs in this process, as the only member and with a clock that this
file moves.  Its directory gets its name only when the past is whole, so a start that is interrupted leaves nothing.
Until then nothing in it is synced.
"""

import asyncio
import secrets
import shutil
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server import serve
from matchengine.replication.server.reads import add_local_reads
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.scratch_files import keep_scratch
from matchengine.up.flows.clock import ExchangeTimer, VenueClock
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.flows import InstrumentFlow
from matchengine.up.flows.node_access import NodeAccess, OnlyVoter, ReadFloor
from matchengine.up.venue_file.model import UpSettings
from matchengine.util.scratch import scratch_path
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.journal import MEMORY_BYTES
from matchengine.venue.journal.retention import Retention
from matchengine.venue.server import exchange_services

_PROGRESS_S: Final = 2.0


def exchange_node(
    config: NodeConfig,
    up: UpSettings | None = None,
    *,
    clock: Callable[[], int] | None = None,
    read_floor: ReadFloor | None = None,
) -> RaftNode:
    """A node for this process, whose journal keeps everything unless ``up`` sets limits."""
    retention = Retention.of(up.journal_size or 0, up.journal_days or 0) if up else Retention()
    memory_bytes = up.feed_memory * 2**20 if up and up.feed_memory else MEMORY_BYTES
    machine = SessionMachine(RecordedExchange(secrets.randbits(63), memory_bytes, retention=retention))
    return OnlyVoter(config, machine, [serve(exchange_services, add_local_reads)], clock=clock, read_floor=read_floor)


async def found_in_the_past(
    founder: NodeConfig,
    flows: Iterable[InstrumentFlow],
    declare: Callable[[], Awaitable[object]],
    on_event: OnEvent,
    now_ns: Callable[[], int],
) -> None:
    """Make the data directory of ``founder``, if a flow has a past.  ``declare`` lists the instruments."""
    end_ns = now_ns()
    begins_ns = {flow: begin_ns for flow in flows if (begin_ns := flow.plan_past(end_ns)) < end_ns}
    if not begins_ns:
        return
    unfinished = scratch_path(Path(founder.data_dir))
    shutil.rmtree(unfinished, ignore_errors=True)
    clock = VenueClock(min(begins_ns.values()))
    read_floor = ReadFloor()
    node = exchange_node(replace(founder, data_dir=unfinished), clock=clock.now_ns, read_floor=read_floor)
    async with AsyncExitStack() as stack:
        await node.start()
        stack.push_async_callback(node.stop)
        stack.callback(asyncio.create_task(_tell_progress(clock, end_ns, on_event)).cancel)
        # A session opens only after the entry that founds the cluster, which `declare` must not read earlier.
        async with ExchangeClient(founder.address, name="past", recv_window_s=None):
            await declare()
        clock.add(ExchangeTimer(node))
        access = NodeAccess(node, read_floor)
        stack.push_async_callback(access.close)
        for flow, begin_ns in begins_ns.items():
            flow.follow_past(access, clock, begin_ns)
            clock.add(flow)
        await clock.advance_to(end_ns)
        await clock.advance_to(now_ns())  # the time that this has taken
    keep_scratch(unfinished, Path(founder.data_dir))


async def _tell_progress(clock: VenueClock, end_ns: int, on_event: OnEvent) -> None:
    begin_ns = clock.now_ns()
    while (now_ns := clock.now_ns()) < end_ns:
        on_event(VenueEvent("starting", f"trading the past: {(now_ns - begin_ns) / (end_ns - begin_ns):.0%}"))
        await asyncio.sleep(_PROGRESS_S)
